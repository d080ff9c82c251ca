//! `rondo hotkeys`: the keys with most requests, over all given nodes.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::admin_client::call;
use super::admin_port::find_all;
use super::text::{key_text, parse_address, parse_base64};
use super::{Exit, Outcome, Table, eprint_line, show};
use crate::admin_api::keys::{HOT_KEYS, HotKeyRate, HotKeysReport};
use crate::cli::http_client::AdminAddress;

pub(super) const HELP: &str = "Examples:
  rondo hotkeys                                                    # one node, on this machine
  rondo hotkeys --admin n1:7602,n2:7602,n3:7602 --top 5            # the whole cluster
  rondo hotkeys --admin 127.0.0.1:7602,127.0.0.1:7612,127.0.0.1:7622 --json    # that of `rondo dev`

Each node counts only the requests it received: list the admin ports of all nodes to see the cluster. The numbers cover the last
minute. A key is listed if it has about a hundredth of the requests of its core; under uniform load, none is. A key that is
not plain text is shown as 0x and hexadecimal digits, as `rondo get --key-hex` takes it.
To relieve a hot key, cache its value briefly in clients (`max_staleness` of the Rust client), or spread it over several keys.";

/// The arguments of `rondo hotkeys`.
#[derive(clap::Args, Debug)]
pub(crate) struct HotKeysArguments {
    /// The admin ports of the nodes [env: RONDO_ADMIN] [default: as reported by the nodes at --addr]
    #[arg(long, visible_alias = "admin-port", value_name = "ADDR,…", value_delimiter = ',', value_parser = parse_address)]
    admin: Vec<AdminAddress>,
    /// The client addresses of the nodes, HOST:PORT [env: RONDO_ADDR] [default: 127.0.0.1:7600]
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',')]
    addr: Vec<String>,
    /// How many keys to show
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    top: usize,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

/// The request statistics of one hot key, summed over all nodes.
#[derive(Debug)]
struct Told<'a> {
    requests_per_second: f64,
    /// The shards that reported the hot key, busiest first. Each entry holds the requests per second, and the shard's
    /// name as `NODE/SHARD`.
    owners: Vec<(f64, String)>,
    key: &'a HotKeyRate,
}

/// Runs `rondo hotkeys`: asks every given node for its most requested keys, and sums their request rates. The exit code
/// is `Refused` if a node does not answer.
pub(crate) fn hot_keys(arguments: &HotKeysArguments) -> Outcome {
    let nodes = find_all(&arguments.admin, &arguments.addr)?;
    let asked = nodes.into_iter().map(|admin| call(&admin?, &HOT_KEYS, ()).map(|answer| answer.value));
    let (answers, failures): (Vec<_>, Vec<_>) = asked.partition(Result::is_ok);
    let answers: Vec<HotKeysReport> = answers.into_iter().flatten().collect();
    let exit = if failures.is_empty() { Exit::Done } else { Exit::Refused };
    failures.into_iter().filter_map(Result::err).for_each(|failure| eprint_line(format!("rondo: {}", failure.message)));
    if answers.is_empty() {
        return Ok(exit);
    }
    let (all, mut keys) = merge(&answers);
    keys.truncate(arguments.top);
    let object = json!({
        "window_seconds": answers[0].window_seconds,
        "nodes": answers.iter().map(|answer| &answer.node).collect::<Vec<_>>(),
        "requests_per_second": all,
        "keys": keys.iter().map(|told| key_json(told, all)).collect::<Vec<_>>(),
    });
    show(arguments.json, &object, |out| {
        let nodes = answers.len();
        writeln!(
            out,
            "{all:.1} requests per second in the last minute, on {nodes} node{}",
            if nodes == 1 { "" } else { "s" }
        )?;
        if keys.is_empty() {
            return writeln!(out, "no key is hot");
        }
        let mut table = Table::new(["key", "keyspace", "requests a second", "share", "node/core"]);
        for told in &keys {
            let owners: Vec<&str> = told.owners.iter().map(|(_, owner)| owner.as_str()).collect();
            let (rate, share) = (told.requests_per_second, told.requests_per_second / all * 100.0);
            table.add_row([
                key_text(&parse_base64(&told.key.key_base64).unwrap_or_default()),
                key_text(told.key.keyspace.as_bytes()),
                format!("{rate:.1}"),
                format!("{share:.1} %"),
                owners.join(", "),
            ]);
        }
        writeln!(out, "{table}")
    })?;
    Ok(exit)
}

/// Merges the hot-key reports of several nodes. Returns the total request rate of those nodes, and each key with its
/// summed rate, hottest first.
fn merge(answers: &[HotKeysReport]) -> (f64, Vec<Told<'_>>) {
    let mut all = BTreeMap::new();
    for answer in answers {
        for key in &answer.keys {
            let unseen = Told { requests_per_second: 0.0, owners: Vec::new(), key };
            let told = all.entry((&key.keyspace, &key.key_base64)).or_insert(unseen);
            told.owners.push((key.requests_per_second, format!("{}/{}", answer.node, key.shard)));
            told.requests_per_second += key.requests_per_second;
        }
    }
    let mut keys: Vec<Told<'_>> = all.into_values().collect();
    keys.iter_mut().for_each(|told| told.owners.sort_by(|(one, _), (other, _)| other.total_cmp(one)));
    keys.sort_by(|one, other| other.requests_per_second.total_cmp(&one.requests_per_second));
    (answers.iter().map(|answer| answer.requests_per_second).sum(), keys)
}

fn key_json(told: &Told<'_>, all: f64) -> Value {
    json!({
        "keyspace": told.key.keyspace,
        "key": told.key.key,
        "key_base64": told.key.key_base64,
        "requests_per_second": told.requests_per_second,
        "share": told.requests_per_second / all,
        "owners": told.owners.iter().map(|(_, owner)| owner).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_several_nodes_say_of_a_key_is_added_up_and_the_busiest_owner_comes_first() {
        let key = |base64: &str, requests_per_second, shard| {
            let (keyspace, key_base64) = ("default".to_owned(), base64.to_owned());
            HotKeyRate { keyspace, key: None, key_base64, requests_per_second, share: 0.0, shard }
        };
        let answer = |node: &str, requests_per_second, keys| HotKeysReport {
            node: node.to_owned(),
            window_seconds: 60,
            requests_per_second,
            keys,
        };
        let answers = [
            answer("n1", 100.0, vec![key("YQ==", 30.0, 0), key("Yg==", 20.0, 1)]),
            answer("n2", 60.0, vec![key("Yg==", 40.0, 3)]),
        ];
        let (all, keys) = merge(&answers);
        assert_eq!((all, keys.len()), (160.0, 2));
        assert_eq!(keys[0].requests_per_second, 60.0);
        assert_eq!(keys[0].owners, [(40.0, "n2/3".to_owned()), (20.0, "n1/1".to_owned())]);
    }
}
