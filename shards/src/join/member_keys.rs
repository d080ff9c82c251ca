//! Discovers the members' TLS keys in a cluster that an older version created without them.
//!
//! Each key is taken from a TLS handshake with the member's peer address. This trusts the network, but the cluster
//! already does that while it runs without TLS.

use std::thread;

use rondo_protocol::access::NodeKey;
use rondo_protocol::topology::{Member, Topology};
use rustls::StreamOwned;

use super::newcomer::{connect, speaks_no_tls};
use crate::limits::ASKED_AT_ONCE;
use crate::node::Node;
use crate::security::tls::{NodeTls, peer_key};

impl Node {
    /// Returns the data directory ID and TLS key of each member that has no key in `topology`. The keys are fetched
    /// from the members.
    ///
    /// # Errors
    /// A member cannot present a TLS key. The message names the first such member, and the remedy.
    pub fn member_keys(&self, topology: &Topology) -> Result<Vec<(u64, NodeKey)>, String> {
        let unknown: Vec<&Member> = topology.members.iter().filter(|member| member.key.is_none()).collect();
        let ask = |member: &Member| match member.id() == self.local.node {
            true => Ok((member.disk, self.local.tls.key)),
            false => ask_key(&self.local.tls, member).map(|key| (member.disk, key)),
        };
        let ask_some = |members: &[&Member]| -> Vec<Result<(u64, NodeKey), String>> {
            thread::scope(|scope| {
                let asked: Vec<_> = members.iter().map(|member| scope.spawn(|| ask(member))).collect();
                asked
                    .into_iter()
                    .map(|asked| {
                        asked.join().unwrap_or_else(|_| {
                            Err("internal error: the request for a member's TLS key panicked".into())
                        })
                    })
                    .collect()
            })
        };
        unknown.chunks(ASKED_AT_ONCE).flat_map(ask_some).collect()
    }
}

fn ask_key(own: &NodeTls, Member { name, peer_addr, .. }: &Member) -> Result<NodeKey, String> {
    let silent = |error| {
        format!("{name} does not answer at {peer_addr} ({error}): start that node, or remove it from the cluster")
    };
    let connection = own.connect(None).map_err(|error| error.to_string())?;
    let mut stream = StreamOwned::new(connection, connect(peer_addr).map_err(silent)?);
    match stream.conn.complete_io(&mut stream.sock) {
        Ok(_) => peer_key(&stream.conn).ok_or_else(|| format!("{name} presented no TLS key")),
        Err(error) if speaks_no_tls(&error) => {
            Err(format!("{name} does not support TLS: upgrade it first, or try again if it is still starting"))
        }
        Err(error) => Err(silent(error)),
    }
}
