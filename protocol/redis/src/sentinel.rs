//! Sentinel emulation: answers clients that ask for the address of the master.
//!
//! Every node of a primary accepts writes, so each names itself as the master, unless it refuses them. A standby names a
//! node of its primary. A client that lists several nodes as Sentinels asks the next one if a node names no master.

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::facts::{ClientFacts, NodeFacts};
use crate::reply::Reply;

/// Answers `SENTINEL`. Any master name is accepted.
pub(crate) fn sentinel(
    arguments: &Arguments,
    client: &ClientFacts,
    node: &NodeFacts,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let other = node.master.clone().filter(|_| node.is_standby);
    let is_down = other.is_none() && (node.is_standby || node.state.refuses_writes);
    let (ip, port) = other.unwrap_or_else(|| own_address(client, node));
    let (port, flags) = (port.to_string(), if is_down { "s_down,master" } else { "master" });
    match (&arguments[1].to_ascii_uppercase()[..], arguments.len()) {
        (b"GET-MASTER-ADDR-BY-NAME", 3) if is_down => reply.null_array(),
        (b"GET-MASTER-ADDR-BY-NAME", 3) => {
            reply.array(2);
            reply.bulk(ip.as_bytes());
            reply.bulk(port.as_bytes());
        }
        (b"MASTER", 3) => describe(&arguments[2], (&ip, &port), flags, reply),
        (b"MASTERS", 2) => {
            reply.array(node.master_names.len());
            node.master_names.iter().for_each(|name| describe(name.as_bytes(), (&ip, &port), flags, reply));
        }
        (b"SENTINELS" | b"REPLICAS" | b"SLAVES", 3) => reply.array(0),
        _ => return Err(CommandError::subcommand("SENTINEL", &arguments[1])),
    }
    Ok(())
}

pub(crate) fn own_address(client: &ClientFacts, node: &NodeFacts) -> (String, u16) {
    node.advertised.clone().unwrap_or_else(|| (client.to.ip().to_canonical().to_string(), node.port))
}

fn describe(name: &[u8], (ip, port): (&str, &str), flags: &str, reply: &mut Reply<'_>) {
    let facts: [(&str, &[u8]); 8] = [
        ("name", name),
        ("ip", ip.as_bytes()),
        ("port", port.as_bytes()),
        ("flags", flags.as_bytes()),
        ("role-reported", b"master"),
        ("num-slaves", b"0"),
        ("num-other-sentinels", b"0"),
        ("quorum", b"1"),
    ];
    reply.map(facts.len());
    for (fact, value) in facts {
        reply.bulk(fact.as_bytes());
        reply.bulk(value);
    }
}
