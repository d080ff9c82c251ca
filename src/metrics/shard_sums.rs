//! Adds up the series of all shards, so that a large node has few of them.

use std::collections::HashMap;
use std::fmt::Write;

/// Takes the sample lines of one family whose first label is `shard`, and appends their sums without that label to
/// `text`, in the order of first appearance.
pub(super) fn write_sums(samples: &str, text: &mut String) {
    let (mut sums, mut indexes) = (Vec::<(String, f64)>::new(), HashMap::new());
    for line in samples.lines() {
        let (series, value) = without_shard(line).expect("a sample has a shard and a number");
        let index = *indexes.entry(series).or_insert_with_key(|series| {
            sums.push((series.clone(), 0.0));
            sums.len() - 1
        });
        sums[index].1 += value;
    }
    sums.iter().for_each(|(series, sum)| writeln!(text, "{series} {sum}").expect("a String takes all that is written"));
}

fn without_shard(line: &str) -> Option<(String, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, labels) = series.split_once("{shard=\"")?;
    let series = match labels.split_once('"')?.1.strip_prefix(',') {
        Some(others) => format!("{name}{{{others}"),
        None => name.to_owned(),
    };
    Some((series, value.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_that_differ_only_in_their_shard_are_added() {
        let samples = r#"a_bucket{shard="0",user="x y",le="0.1"} 1
a_sum{shard="0"} 0.25
a_bucket{shard="11",user="x y",le="0.1"} 2
a_bucket{shard="11",user="{shard=\"7\"} 3",le="0.1"} 5
a_sum{shard="11"} 0.5
"#;
        let mut text = String::new();
        write_sums(samples, &mut text);
        let sums = r#"a_bucket{user="x y",le="0.1"} 3
a_sum 0.75
a_bucket{user="{shard=\"7\"} 3",le="0.1"} 5
"#;
        assert_eq!(text, sums);
    }
}
