//! `HRANDFIELD`: fields of a hash, drawn at random.

use bytes::Bytes;

use crate::error::CommandError;
use crate::limits::COMMAND_BYTES_MAX;
use crate::reply::Reply;

/// The number and form of the fields that `HRANDFIELD` returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RandomFields {
    /// The number of fields to return. `None` means a single field, not wrapped in an array. A negative count allows
    /// fields to repeat.
    pub(crate) count: Option<i64>,
    pub(crate) has_values: bool,
    /// The random seed. The same command with the same seed draws the same fields.
    pub(crate) seed: u64,
}

impl RandomFields {
    /// Estimates the steps for drawing fields that may repeat. The limit of the reply ends the drawing.
    pub(crate) fn steps(self) -> usize {
        let draws = self.count.map_or(0, |count| count.min(0).unsigned_abs());
        draws.saturating_mul(size_of::<&Bytes>() as u64).min(COMMAND_BYTES_MAX as u64) as usize
    }

    pub(crate) fn apply(self, mut fields: Vec<&(Bytes, Bytes)>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
        let RandomFields { count, has_values, mut seed } = self;
        let Some(count) = count else {
            match fields.get(draw(&mut seed, fields.len())) {
                Some((name, _)) => reply.bulk(name),
                None => reply.null(),
            }
            return Ok(());
        };
        let drawn: Vec<&(Bytes, Bytes)> = match usize::try_from(count) {
            _ if fields.is_empty() => Vec::new(),
            Ok(count) => {
                let count = count.min(fields.len());
                (0..count).map(|_| fields.swap_remove(draw(&mut seed, fields.len()))).collect()
            }
            Err(_) => {
                let (mut drawn, mut bytes) = (Vec::new(), 0);
                for _ in 0..count.unsigned_abs() {
                    let field = fields[draw(&mut seed, fields.len())];
                    bytes += field.0.len() + if has_values { field.1.len() } else { 0 } + size_of::<&Bytes>();
                    if COMMAND_BYTES_MAX < bytes {
                        return Err(CommandError::REPLY_TOO_LONG);
                    }
                    drawn.push(field);
                }
                drawn
            }
        };
        if has_values {
            reply.pairs(drawn.len())
        } else {
            reply.array(drawn.len())
        }
        for (name, value) in drawn {
            has_values.then(|| reply.pair());
            reply.bulk(name);
            has_values.then(|| reply.bulk(value));
        }
        Ok(())
    }
}

/// A random number below `end`, or 0 if `end` is 0. Uses SplitMix64, whose only state is the seed.
fn draw(seed: &mut u64, end: usize) -> usize {
    *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*seed ^ (*seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let number = mixed ^ (mixed >> 31);
    ((u128::from(number) * end as u128) >> 64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::Protocol;

    fn told(count: Option<i64>, has_values: bool, seed: u64, protocol: Protocol) -> Result<String, CommandError> {
        let fields: Vec<(Bytes, Bytes)> = (0..10_u8).map(|name| (vec![b'0' + name].into(), "v".into())).collect();
        let mut out = Vec::new();
        RandomFields { count, has_values, seed }.apply(fields.iter().collect(), &mut Reply::new(&mut out, protocol))?;
        Ok(String::from_utf8(out).expect("text").replace("\r\n", " "))
    }

    #[test]
    fn each_field_is_drawn_about_equally_often() {
        let mut counts = [0; 10];
        for seed in 0..10_000 {
            let reply = told(None, false, seed, Protocol::Resp2).expect("short");
            counts[usize::from(reply.as_bytes()[3] - b'0')] += 1;
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }

    #[test]
    fn a_negative_count_may_repeat_fields_and_others_do_not() {
        let count = |reply: &str| reply.split(' ').filter(|word| word.len() == 1).count();
        for seed in 0..100 {
            let reply = told(Some(20), false, seed, Protocol::Resp2).expect("short");
            let mut names: Vec<&str> = reply.split(' ').filter(|word| word.len() == 1).collect();
            names.sort_unstable();
            names.dedup();
            assert_eq!((names.len(), count(&reply)), (10, 10));
            assert_eq!(count(&told(Some(-20), false, seed, Protocol::Resp2).expect("short")), 20);
        }
        assert_eq!(told(Some(i64::MIN), false, 1, Protocol::Resp2), Err(CommandError::REPLY_TOO_LONG));
    }

    #[test]
    fn values_come_in_pairs_in_the_newer_protocol() {
        assert!(told(Some(1), true, 1, Protocol::Resp2).is_ok_and(|reply| reply.starts_with("*2 $1 ")));
        assert!(told(Some(1), true, 1, Protocol::Resp3).is_ok_and(|reply| reply.starts_with("*1 *2 $1 ")));
    }
}
