//! Explains why the cluster refused a request, and lists the valid alternatives.

use rondo_client::{Error, Level, Refusal, Routing};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

/// Returns a more detailed message for a refused request, or `None` if there is nothing to add. `keyspace` and `level`
/// are the request's keyspace and consistency level.
pub(crate) fn explain(error: &Error, routing: &Routing, keyspace: &[u8], level: Option<Level>) -> Option<String> {
    let Error::Refused { refusal, .. } = error else { return None };
    describe(*refusal, routing.keyspaces(), routing.nodes().len(), keyspace, level)
}

fn describe(
    refusal: Refusal,
    keyspaces: &[Keyspace],
    nodes: usize,
    keyspace: &[u8],
    level: Option<Level>,
) -> Option<String> {
    let asked = String::from_utf8_lossy(keyspace);
    let known = keyspaces.iter().find(|known| known.name.as_bytes() == keyspace);
    match (refusal, known) {
        (Refusal::UnknownKeyspace, None) => {
            let names: Vec<&str> = keyspaces.iter().map(|known| known.name.as_str()).collect();
            Some(format!("there is no keyspace {asked:?}; there are: {}", names.join(", ")))
        }
        // Nodes also return `UnknownKeyspace` when the user lacks permission. This keyspace exists, so that must be the
        // cause.
        (Refusal::UnknownKeyspace, Some(_)) => Some(format!(
            "this user has no permission to do that in keyspace {asked:?}: an admin grants it with `rondo user set`"
        )),
        (Refusal::BadQuorum, Some(Keyspace { policy: ConflictPolicy::Register, .. })) => Some(format!(
            "{asked} is a register keyspace, which always uses a majority quorum: omit the consistency level"
        )),
        (Refusal::BadQuorum, Some(Keyspace { replicas, .. })) => {
            let Some(Level::Count(count)) = level else { return None };
            let copies = usize::from(*replicas).min(nodes);
            let few = match nodes {
                _ if copies == usize::from(*replicas) => String::new(),
                1 => ", and there is one node".to_owned(),
                nodes => format!(", and there are {nodes} nodes"),
            };
            let most = if copies > 1 { format!("1 to {copies}") } else { "1".to_owned() };
            Some(format!(
                "the consistency level is too high: {count} replicas are too many, as {asked} keeps each key on \
                 {replicas} nodes (N = {replicas}){few}; use {most}, one, quorum or all"
            ))
        }
        (Refusal::Unreadable, Some(Keyspace { replicas, .. })) if usize::from(*replicas).min(nodes) == 1 => {
            Some(format!("the only copy of some keys of {asked} is lost or unreadable: `rondo status` names the node"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(refusal: Refusal, nodes: usize, keyspace: &str, count: u8) -> String {
        let keyspaces =
            [Keyspace::new("default", 3, ConflictPolicy::Lww), Keyspace::new("registers", 3, ConflictPolicy::Register)];
        describe(refusal, &keyspaces, nodes, keyspace.as_bytes(), Some(Level::Count(count)))
            .expect("there is more to say")
    }

    #[test]
    fn a_refusal_names_what_there_is() {
        let unknown = told(Refusal::UnknownKeyspace, 3, "cart", 1);
        assert!(unknown.contains("no keyspace \"cart\"; there are: default, registers"), "{unknown}");
        let forbidden = told(Refusal::UnknownKeyspace, 3, "default", 1);
        assert!(forbidden.contains("no permission") && forbidden.contains("rondo user set"), "{forbidden}");
        let many = told(Refusal::BadQuorum, 5, "default", 5);
        assert!(many.contains("5 replicas are too many") && many.contains("N = 3); use 1 to 3"), "{many}");
        let few = told(Refusal::BadQuorum, 2, "default", 3);
        assert!(few.contains("there are 2 nodes; use 1 to 2"), "{few}");
        assert!(told(Refusal::BadQuorum, 3, "registers", 2).contains("uses a majority quorum"));
    }
}
