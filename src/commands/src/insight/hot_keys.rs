//! `rondo hotkeys`: the keys with most requests and with most bytes.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rondo_common::admin_api::insight::{CLUSTER_HOT_KEYS, ClusterHotKeys, KeyRate, ShownKey};
use rondo_common::admin_api::keys::{HOT_KEYS, HotKeyRate, HotKeysReport};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::counted;
use serde_json::{Value, json};

use crate::arguments::parse_address;
use crate::connection::admin_client::{call, send};
use crate::connection::admin_port::find_all;
use crate::connection::http_client::AdminAddress;
use crate::eprint_line;
use crate::output::report::{bytes_cell, completeness, key_cell, name_cell};
use crate::output::table::{Table, cells, percent};
use crate::show;

pub(crate) const HELP: &str = "Examples:
  rondo hotkeys
  rondo hotkeys --top 5 --json
  rondo hotkeys --admin n1:7602,n2:7602        # only the requests that these two nodes have received

The numbers cover the last minute. A key is listed if it has about a hundredth of the requests or bytes of its core; under uniform
load, none is. A key that is not plain text is shown as 0x and hexadecimal digits, as `rondo get --key-hex` takes it.
To relieve a hot key, cache its value briefly in clients (`max_staleness` of the Rust client), or spread it over several keys.";

/// The arguments of `rondo hotkeys`.
#[derive(clap::Args, Debug)]
pub(crate) struct HotKeysArguments {
    /// The admin port of any node, or those of the only nodes to count [env: RONDO_ADMIN] [default: as reported by the nodes at --addr]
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

/// Runs `rondo hotkeys`. The exit code is `Refused` if a node does not answer.
pub(crate) fn hot_keys(arguments: &HotKeysArguments) -> Outcome {
    let nodes = find_all(&arguments.admin, &arguments.addr)?;
    let asked = nodes.iter().flatten().next().filter(|_| arguments.admin.len() < 2);
    // If that node does not answer, each of the others reports on itself.
    let of_cluster =
        asked.and_then(|admin| send(admin, &CLUSTER_HOT_KEYS, ()).ok()).map(|reply| reply.answer()).transpose()?;
    let (mut keys, exit) = match of_cluster {
        Some(answer) => {
            let exit = completeness(&answer.value.unanswered).max(failures_of(nodes).1);
            (answer.value, exit)
        }
        None => {
            let (answers, exit) = failures_of(nodes.into_iter().map(|admin| Ok(call(&admin?, &HOT_KEYS, ())?.value)));
            let Some(keys) = merge(&answers) else { return Ok(exit) };
            (keys, exit)
        }
    };
    keys.by_requests.truncate(arguments.top);
    keys.by_bytes.truncate(arguments.top);
    let object = json!({
        "window_seconds": keys.window_seconds,
        "nodes": keys.nodes,
        "requests_per_second": keys.requests_per_second,
        "keys": keys.by_requests.iter().map(|key| key_json(key, "requests_per_second")).collect::<Vec<_>>(),
        "by_bytes": keys.by_bytes.iter().map(|key| key_json(key, "bytes_per_second")).collect::<Vec<_>>(),
    });
    show(arguments.json, &object, |out| print(out, &keys))?;
    Ok(exit)
}

/// Prints the failures among `results`, and returns the others with the exit code.
fn failures_of<T>(results: impl IntoIterator<Item = Result<T, Failure>>) -> (Vec<T>, Exit) {
    let (answers, failures): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    let exit = if failures.is_empty() { Exit::Done } else { Exit::Refused };
    failures.into_iter().filter_map(Result::err).for_each(|failure| eprint_line(format!("rondo: {}", failure.message)));
    (answers.into_iter().flatten().collect(), exit)
}

fn print(out: &mut dyn Write, keys: &ClusterHotKeys) -> io::Result<()> {
    let (all, nodes) = (keys.requests_per_second, keys.nodes.len());
    writeln!(out, "{all:.1} requests per second in the last minute, on {}", counted(nodes, "node"))?;
    let table = |heading, keys: &[KeyRate], rate: fn(f64) -> String| {
        Table::of(["key", "keyspace", heading, "share", "node/core"], keys, |hot| {
            cells![
                key_cell(&hot.key),
                name_cell(&hot.key.keyspace),
                rate(hot.per_second),
                percent(hot.share),
                hot.owners.join(", ")
            ]
        })
    };
    match keys.by_requests.is_empty() {
        true => writeln!(out, "no key is hot")?,
        false => writeln!(out, "{}", table("requests a second", &keys.by_requests, |rate| format!("{rate:.1}")))?,
    }
    match keys.by_bytes.is_empty() {
        true => Ok(()),
        false => writeln!(out, "\n{}", table("bytes a second", &keys.by_bytes, bytes_cell)),
    }
}

/// Adds up the reports of single nodes, which have no bytes. Returns `None` if there are none.
fn merge(answers: &[HotKeysReport]) -> Option<ClusterHotKeys> {
    let mut owners = BTreeMap::<ShownKey, Vec<(f64, String)>>::new();
    for answer in answers {
        for HotKeyRate { keyspace, key, key_base64, requests_per_second, shard, .. } in answer.keys.iter().cloned() {
            let key = ShownKey { keyspace, text: key, base64: Some(key_base64), is_cut: false };
            owners.entry(key).or_default().push((requests_per_second, format!("{}/{shard}", answer.node)));
        }
    }
    let requests_per_second = answers.iter().map(|answer| answer.requests_per_second).sum();
    Some(ClusterHotKeys {
        window_seconds: answers.first()?.window_seconds,
        nodes: answers.iter().map(|answer| answer.node.clone()).collect(),
        requests_per_second,
        bytes_per_second: 0.0,
        by_requests: rondo_common::admin_api::insight::ranked(owners, requests_per_second),
        by_bytes: Vec::new(),
        unanswered: Vec::new(),
    })
}

fn key_json(hot: &KeyRate, rate: &str) -> Value {
    let ShownKey { keyspace, text, base64, is_cut } = &hot.key;
    let mut object =
        json!({ "keyspace": keyspace, "key": text, "key_base64": base64, "share": hot.share, "owners": hot.owners });
    object[rate] = hot.per_second.into();
    if *is_cut {
        object["is_cut"] = true.into();
    }
    object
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
        let ClusterHotKeys { requests_per_second: all, by_requests: keys, .. } =
            merge(&answers).expect("there are answers");
        assert_eq!((all, keys.len()), (160.0, 2));
        assert_eq!(keys[0].per_second, 60.0);
        assert_eq!(keys[0].owners, ["n2/3", "n1/1"]);
    }
}
