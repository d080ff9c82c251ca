use super::*;
use crate::insight::evidence::ClientEvidence;

type Members = Vec<(String, Evidence)>;

/// Three members with 1,000 requests a second each, of which `late` in a hundred are late.
fn cluster(late: u64) -> Members {
    let evidence = Evidence {
        requests: 10_000,
        late: 100 * late,
        cores: vec![CoreEvidence { running: 0.1, waiting: 0.02, ..CoreEvidence::default() }],
        commit_micros: Some(900),
        users: [("shop".to_owned(), 9000), ("mail".to_owned(), 1000)].into(),
        admitted: 10_000,
        ..Evidence::default()
    };
    ["n1", "n2", "n3"].map(|name| (name.to_owned(), evidence.clone())).into()
}

fn cause_of(mut nodes: Members, change: impl FnOnce(&mut Evidence)) -> LikeliestCause {
    change(&mut nodes[1].1);
    diagnose(&Findings {
        nodes: &nodes,
        unanswered: &[],
        period: Period { ago: 0, seconds: 10, objective_micros: 10_000 },
    })
    .0
}

fn kind_of(late: u64, change: impl FnOnce(&mut Evidence)) -> String {
    let cause = cause_of(cluster(late), change);
    [cause.kind].into_iter().chain(cause.nodes).chain(cause.user).collect::<Vec<_>>().join(" ")
}

fn saturate(node: &mut Evidence) {
    node.cores[0].running = 0.95;
}

#[test]
fn nothing_is_blamed_while_the_objective_holds() {
    assert_eq!(cause_of(cluster(1), |_| ()).text, "Nothing is slow. The P99 is within 10ms.");
    assert_eq!(kind_of(0, |node| node.jobs = vec!["a scrub (job 1)".to_owned()]), "none");
    assert_eq!(kind_of(0, |node| node.commit_micros = Some(4000)), "none", "slower than the others, and fast enough");
    assert_eq!(kind_of(0, |node| node.stalled_peers = [("n1".to_owned(), 0.2)].into()), "none", "one hiccup");
}

#[test]
fn a_disk_or_a_link_is_named_before_it_costs_the_objective() {
    let cause = cause_of(cluster(0), |node| node.commit_micros = Some(40_000));
    assert_eq!(
        cause.text,
        "The P99 is within 10ms, but the disk of n2 takes 40.0ms for a write, and the others take 900.0µs."
    );
    assert_eq!(kind_of(0, |node| node.stalled_peers = [("n3".to_owned(), 0.6)].into()), "link n2 n3");
    assert_eq!(
        kind_of(5, |node| node.stalled_peers = ["n1", "n3"].map(|peer| (peer.to_owned(), 0.6)).into()),
        "link n2"
    );
}

#[test]
fn the_symptoms_of_a_saturated_core_are_not_taken_for_its_cause() {
    let mut nodes = cluster(5);
    nodes.iter_mut().for_each(|(_, node)| node.users = [("shop".to_owned(), 10_000)].into());
    nodes.iter_mut().for_each(|(_, node)| node.read_micros = Some(100));
    nodes[0].1.stalled_peers = [("n2".to_owned(), 1.0)].into();
    let cause = cause_of(nodes, |node| {
        saturate(node);
        node.read_micros = Some(40_000);
    });
    assert_eq!((&*cause.kind, &cause.nodes[..]), ("core", &["n2".to_owned()][..]));
}

#[test]
fn the_largest_user_is_blamed_only_if_the_cores_are_busy_with_requests() {
    assert_eq!(kind_of(5, saturate), "user shop");
    assert_eq!(kind_of(5, |node| node.cores[0].waiting = 0.7), "core n2");
    assert_eq!(kind_of(5, |node| node.jobs = vec!["a backup (job 2)".to_owned()]), "job n2");
    assert_eq!(kind_of(5, |_| ()), "unclear n3");
}

#[test]
fn a_hot_key_is_named_before_the_user_who_reads_it_and_only_to_its_readers() {
    let heat = |node: &mut Evidence| {
        saturate(node);
        node.cores[0].hottest = Some((ShownKey::new(b"carts", b"cart:7", false), 900.0, 0.9));
    };
    assert_eq!(kind_of(5, heat), "key n2 shop");
    assert!(cause_of(cluster(5), heat).text.contains("the key cart:7 of keyspace carts is hot"));
    let hidden = cause_of(cluster(5), |node| {
        heat(node);
        node.hide_keys(&|_| false);
    });
    assert!(hidden.text.contains("a key of keyspace carts is hot"), "{hidden:?}");
}

#[test]
fn one_connection_among_those_of_a_single_user_is_named() {
    let mut nodes = cluster(5);
    nodes.iter_mut().for_each(|(_, node)| node.users.clear());
    let cause = cause_of(nodes, |node| {
        saturate(node);
        let (user, address) = ("shop".to_owned(), "10.0.0.9:4711".to_owned());
        (node.admitted, node.client) =
            (90_000, Some(ClientEvidence { connection: 7, user, address, requests: 89_000 }));
    });
    assert!(cause.text.contains("10.0.0.9:4711") && cause.remedy.is_some_and(|it| it.contains("clients close n2/7")));
}

#[test]
fn a_disk_that_a_job_slows_down_is_the_fault_of_the_job() {
    assert_eq!(
        kind_of(5, |node| (node.commit_micros, node.jobs) = (Some(40_000), vec!["a scrub (job 1)".to_owned()])),
        "job n2"
    );
}

#[test]
fn a_member_that_hangs_is_named_first_and_one_that_is_known_to_be_down_last() {
    let kind = |why: &str, running| {
        let (mut nodes, unanswered) = (cluster(5), [Unanswered { node: "n4".to_owned(), why: why.to_owned() }]);
        nodes[0].1.cores[0].running = running;
        let period = Period { ago: 0, seconds: 10, objective_micros: 10_000 };
        diagnose(&Findings { nodes: &nodes, unanswered: &unanswered, period }).0.kind
    };
    assert_eq!(
        [kind("no answer", 0.95), kind(Unanswered::UNREACHABLE, 0.95), kind(Unanswered::UNREACHABLE, 0.1)],
        ["node", "user", "node"]
    );
}

#[test]
fn beside_busy_cores_all_causes_are_named_and_the_core_is_not_taken_for_the_disk() {
    let kinds = |change: fn(&mut Evidence)| {
        let mut nodes = cluster(5);
        for (_, node) in &mut nodes {
            (node.cores[0].running, node.cores[0].waiting, node.read_micros) = (0.02, 0.1, Some(9000));
        }
        change(&mut nodes[1].1);
        let period = Period { ago: 0, seconds: 10, objective_micros: 10_000 };
        let (first, others) = diagnose(&Findings { nodes: &nodes, unanswered: &[], period });
        [first].into_iter().chain(others).map(|cause| cause.kind).collect::<Vec<_>>()
    };
    assert_eq!(kinds(|_| ()), ["core"]);
    assert_eq!(kinds(|node| (node.commit_micros, node.failed) = (Some(40_000), 900)), ["disk", "core", "failures"]);
    assert_eq!(kinds(|node| node.stalled_peers = [("n1".to_owned(), 0.6)].into()), ["link", "core"]);
}

#[test]
fn refused_and_delayed_requests_are_named_while_the_objective_holds() {
    assert_eq!(kind_of(0, |node| node.throttled_users = [("mail".to_owned(), 7)].into()), "quota mail");
    assert_eq!(kind_of(0, |node| node.failed = 400), "failures n2");
    assert_eq!(kind_of(0, |node| node.failed = 100), "none");
    let cause = cause_of(cluster(0), |node| node.full_keyspaces = [("carts".to_owned(), 1200)].into());
    assert_eq!(
        cause.text,
        "The P99 is within 10ms, but keyspace carts has reached its quota, and has refused 1,200 writes."
    );
}

#[test]
fn an_overloaded_shard_is_named_with_its_largest_sender_and_blames_neither_disk_nor_network() {
    let cause = cause_of(cluster(50), |node| {
        node.cores[0] = CoreEvidence { running: 0.05, waiting: 0.9, is_overloaded: true, ..CoreEvidence::default() };
        node.commit_micros = Some(40_000);
        node.stalled_peers = ["n1", "n3"].map(|peer| (peer.to_owned(), 1.0)).into();
    });
    let named = "shard 0 of n2 is overloaded; user shop sends 2,700 requests a second, 90 % of all.";
    assert!(cause.text.ends_with(named), "{}", cause.text);
}
