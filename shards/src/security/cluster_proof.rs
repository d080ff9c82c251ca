//! How two nodes prove to each other that they know the cluster key.
//!
//! Each side sends a MAC of the TLS channel binding (RFC 9266), a value that only the two ends of one connection share.
//! A proof is therefore valid on that connection only, and a man in the middle cannot relay it.

use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use rondo_protocol::wire::PeerProof;
use rondo_storage::ClusterKeys;

/// A TLS channel binding: a value that only the two ends of one connection know.
pub(crate) type Binding = [u8; 32];
/// The label under which TLS exports the channel binding.
pub(crate) const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The HMAC keys with which a node proves that it knows a cluster key. There is one HMAC key for each cluster key, in
/// the same order. The list is empty if no cluster key is set.
#[derive(Debug)]
pub(crate) struct ClusterProof(Vec<Key>);

#[derive(Clone, Copy)]
enum Side {
    Caller,
    Called,
}

impl ClusterProof {
    pub(crate) fn new(keys: Option<&ClusterKeys>) -> ClusterProof {
        let keys = keys.into_iter().flat_map(ClusterKeys::all);
        ClusterProof(keys.map(|key| Key::new(HMAC_SHA256, &key.derive("rondo join"))).collect())
    }

    /// True if this node has a cluster key. In that case, any node that the cluster does not know yet must prove that
    /// it has the same key.
    pub(crate) fn is_needed(&self) -> bool {
        !self.0.is_empty()
    }

    /// The number of connection attempts needed to try every cluster key; at least one.
    pub(crate) fn attempts(&self) -> usize {
        self.0.len().max(1)
    }

    /// Builds the proof that this node knows the cluster key, for an outgoing connection. A connection can carry only
    /// one proof, so a node with several keys tries them in turn: `attempt` selects the key.
    pub(crate) fn call(&self, binding: &Binding, attempt: usize) -> Option<PeerProof> {
        self.0.get(attempt % self.attempts()).map(|key| prove(key, Side::Caller, binding))
    }

    /// Verifies the cluster key proof of a connecting node, and returns this node's own proof, made with the same key.
    /// Returns `None` if none of this node's keys matches.
    pub(crate) fn answer(&self, binding: &Binding, proof: &PeerProof) -> Option<PeerProof> {
        let key = self.0.iter().find(|key| is_right(key, Side::Caller, binding, proof))?;
        Some(prove(key, Side::Called, binding))
    }

    /// True if `answer`, the peer's reply to the proof from [`ClusterProof::call`], proves that the peer knows a
    /// cluster key.
    pub(crate) fn accepts(&self, binding: &Binding, answer: &PeerProof) -> bool {
        self.0.iter().any(|key| is_right(key, Side::Called, binding, answer))
    }
}

fn prove(key: &Key, side: Side, binding: &Binding) -> PeerProof {
    let tag = hmac::sign(key, &message(side, binding));
    PeerProof { proof: tag.as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes") }
}

fn is_right(key: &Key, side: Side, binding: &Binding, proof: &PeerProof) -> bool {
    hmac::verify(key, &message(side, binding), &proof.proof).is_ok()
}

fn message(side: Side, binding: &Binding) -> Vec<u8> {
    let side: &[u8] = match side {
        Side::Caller => b"caller",
        Side::Called => b"called",
    };
    [side, binding].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proof(keys: &[u8]) -> ClusterProof {
        ClusterProof(keys.iter().map(|key| Key::new(HMAC_SHA256, &[*key; 32])).collect())
    }

    #[test]
    fn a_proof_holds_for_its_key_its_side_and_its_connection() {
        let (one, other) = ([1; 32], [2; 32]);
        let (caller, called) = (proof(&[7]), proof(&[8, 7]));
        let call = caller.call(&one, 0).expect("it has a key");
        let answer = called.answer(&one, &call).expect("it has the same key, too");
        assert!(caller.accepts(&one, &answer));
        assert!(called.answer(&other, &call).is_none() && !caller.accepts(&other, &answer), "another connection");
        assert!(!caller.accepts(&one, &call), "its own words");
        assert!(proof(&[8]).answer(&one, &call).is_none(), "another key");
        assert!(proof(&[]).call(&one, 0).is_none() && proof(&[]).answer(&one, &call).is_none());
    }

    #[test]
    fn a_caller_with_two_keys_reaches_a_node_that_has_the_second() {
        let (binding, caller, called) = ([1; 32], proof(&[8, 7]), proof(&[7]));
        let answer = |attempt| called.answer(&binding, &caller.call(&binding, attempt)?);
        assert_eq!([0, 1, 2].map(|attempt| answer(attempt).is_some()), [false, true, false]);
        assert!(caller.accepts(&binding, &answer(1).expect("it has the key")));
    }
}
