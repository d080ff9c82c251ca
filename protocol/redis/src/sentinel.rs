//! Answers clients that ask a Sentinel where the master is.
//!
//! Each node takes writes, so the master is the node that is asked, at the address that the client has reached. Clients that know several
//! nodes as Sentinels go on with another one when theirs is gone.

use crate::arguments::Arguments;
use crate::commands::CommandError;
use crate::info::{ClientFacts, NodeFacts};
use crate::reply::Reply;

/// The name of the master for clients that list all of them.
const MASTER_NAME: &[u8] = b"mymaster";

/// Answers `SENTINEL` with its arguments. Any name of a master is right.
pub(crate) fn sentinel(
    arguments: &Arguments,
    client: &ClientFacts,
    node: &NodeFacts,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (ip, port) = (client.to.ip().to_canonical().to_string(), node.port.to_string());
    match (&arguments[1].to_ascii_uppercase()[..], arguments.len()) {
        (b"GET-MASTER-ADDR-BY-NAME", 3) => {
            reply.array(2);
            reply.bulk(ip.as_bytes());
            reply.bulk(port.as_bytes());
        }
        (b"MASTER", 3) => describe(&arguments[2], &ip, &port, reply),
        (b"MASTERS", 2) => {
            reply.array(1);
            describe(MASTER_NAME, &ip, &port, reply);
        }
        (b"SENTINELS" | b"REPLICAS" | b"SLAVES", 3) => reply.array(0),
        _ => return Err(CommandError::subcommand("SENTINEL", &arguments[1])),
    }
    Ok(())
}

fn describe(name: &[u8], ip: &str, port: &str, reply: &mut Reply<'_>) {
    let facts: [(&str, &[u8]); 8] = [
        ("name", name),
        ("ip", ip.as_bytes()),
        ("port", port.as_bytes()),
        ("flags", b"master"),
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
