//! `rondo status`, `ring` and `ping`: the cluster as its clients see it, in tables or as JSON.

use std::io::Write;
use std::net::IpAddr;

use rondo_client::blocking::Client;
use rondo_common::admin_api::status::{NodeReport, STATUS};
use rondo_common::backups::{age_line, last_backup};
use rondo_common::behind::{behind, sync_report};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::quorums::can_lose;
use rondo_common::summary::Summary;
use rondo_protocol::ring::RingShare;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::TopologyNode;
use serde_json::{Value, json};

use super::node_status::print_details;
use super::survey::{Answer, Survey};
use crate::Table;
use crate::arguments::parse_address;
use crate::cluster::users::lets_anonymous_in;
use crate::connection::admin_client::{Answered, call};
use crate::connection::admin_port::{find, find_all, socket_instead};
use crate::connection::http_client;
use crate::connection::http_client::{AdminAddress, HttpAnswer};
use crate::connection::target::{Target, node_addresses};
use crate::output::table::{cells, or_unknown, percent};
use crate::show;

/// The arguments of `rondo status`.
#[derive(clap::Args, Debug)]
pub(crate) struct StatusArguments {
    /// Show the details of one node, read from its admin port, instead of the cluster
    #[arg(long, visible_alias = "admin-port", value_name = "ADDR", env = "RONDO_ADMIN", value_parser = parse_address)]
    admin: Option<AdminAddress>,
    #[command(flatten)]
    target: Target,
}

/// The warning shown when other machines can reach the nodes and clients need no login.
const OPEN: &str = "Anyone who can reach these nodes has full access. To require a login: `rondo user create` for \
    each program, then `rondo user remove anonymous`.";

/// The replication factor that `rondo ring` uses to compute each node's share. It matches the default keyspace in a
/// cluster of three or more nodes.
const COPIES: usize = 3;

/// Prints the reachability and sync state of every node, or the details of one node.
pub(crate) fn status(arguments: &StatusArguments) -> Outcome {
    let target = &arguments.target;
    if let Some(admin) = &arguments.admin {
        return status_of_node(admin, target.json);
    }
    let client = match target.connect() {
        Ok(client) => client,
        Err(failure) => return starting(target).map_or_else(|| status_without_login(target, failure), Err),
    };
    let routing = client.routing();
    let login = http_client::login()?;
    let is_exposed = routing.nodes().iter().filter_map(|node| node.client_addr.as_deref()).any(is_beyond_loopback);
    let anonymous = match login.user() {
        // This command has just connected without a login, so anonymous access must be enabled.
        None => Some(true),
        Some(_) if is_exposed => find(None, &target.addr).ok().and_then(|admin| lets_anonymous_in(&admin)),
        Some(_) => None,
    };
    let survey = Survey::take(&client, &login);
    let (summary, availability) = survey.judge();
    let below_quorum = availability.vnodes_below_quorum;
    let nodes: Vec<Value> = survey.members().map(|(node, answer)| node_json(node, answer)).collect();
    let (epoch, backup) = (routing.epoch(), routing.extras().map(|extras| extras.backup).unwrap_or_default());
    let site = routing.extras().map(|extras| extras.site.clone()).unwrap_or_default();
    let summary = summary.with_site(!site.is_unwell, &site.sentences);
    let object = json!({
        "site": { "is_well": !site.is_unwell, "sentences": site.sentences },
        "summary": summary, "epoch": epoch, "vnodes_below_quorum": below_quorum, "nodes": &nodes,
        "spare_nodes": availability.spare_nodes, "has_spare_rack": availability.has_spare_rack,
        "anonymous": anonymous, "backup": last_backup(backup),
    });
    show(target.json, &object, |out| {
        print(out, &summary)?;
        if below_quorum == 0 && 1 < nodes.len() && survey.keeps_quorum() {
            writeln!(out, "{}", can_lose(&availability))?;
        }
        site.sentences.iter().try_for_each(|sentence| writeln!(out, "{sentence}"))?;
        if is_exposed && anonymous == Some(true) {
            writeln!(out, "{OPEN}")?;
        }
        let mut table = Table::new(["name", "rack", "address", "version", "shards", "answers", "in sync"]);
        for (node, answer) in survey.members() {
            let unknown = || "not known".to_owned();
            let version = match answer {
                Answer::Direct { version, .. } => version.clone(),
                Answer::ByGossip { .. } | Answer::None { .. } => unknown(),
            };
            let (answer, sync) = match answer {
                Answer::Direct { time, report, .. } => {
                    (format!("in {time:.1?}"), behind(report.sync).unwrap_or_else(|| "yes".to_owned()))
                }
                Answer::ByGossip { reason, .. } => (format!("only to members: {reason}"), unknown()),
                Answer::None { reason } => (format!("no: {reason}"), unknown()),
            };
            let (address, shards) = (or_unknown(node.client_addr.as_deref()), or_unknown(node.shards));
            table.add_row(cells![node.name, node.rack, address, version, shards, answer, sync]);
        }
        writeln!(out, "{table}")?;
        age_line(backup).map_or(Ok(()), |line| writeln!(out, "{line}"))
    })?;
    Ok(if summary.is_well { Exit::Done } else { Exit::Unwell })
}

fn node_json(node: &TopologyNode, answer: &Answer) -> Value {
    let (direct, reason) = match answer {
        Answer::Direct { time, version, report, .. } => (Some((time, version, report)), None),
        Answer::ByGossip { reason, .. } | Answer::None { reason } => (None, Some(reason)),
    };
    json!({
        "name": node.name,
        "id": node.id.to_string(),
        "rack": node.rack,
        "address": node.client_addr.as_deref(),
        "version": direct.map(|(_, version, _)| version),
        "shards": node.shards,
        "round_trip_us": direct.map(|(time, ..)| time.as_micros() as u64),
        "sync": direct.map(|(.., report)| sync_report(report.sync)),
        "troubles": direct.map(|(.., report)| report.troubles.iter().map(Trouble::word).collect::<Vec<_>>()),
        "reason": reason,
    })
}

/// Prints the status of the cluster as one node sees it.
fn status_of_node(admin: &AdminAddress, is_json: bool) -> Outcome {
    let Answered { value: node, mut json } = call(admin, &STATUS, ())?;
    let anonymous = lets_anonymous_in(admin);
    json["anonymous"] = anonymous.into();
    show(is_json, &json, |out| describe_node(out, &node, anonymous))?;
    Ok(if node.summary.is_well { Exit::Done } else { Exit::Unwell })
}

/// Fallback for `rondo status` after the client connection has failed with `failure`. Queries the locally installed
/// node over its Unix admin socket, which needs no login. If the user named another node or gave a login, returns
/// `failure` instead.
fn status_without_login(target: &Target, failure: Failure) -> Outcome {
    let is_named = node_addresses(&target.addr)? != node_addresses(&[])?;
    if is_named || http_client::login()?.user().is_some() {
        return Err(failure);
    }
    status_of_node(&socket_instead(failure)?, target.json)
}

/// True if other machines may be able to reach this node address (HOST:PORT).
fn is_beyond_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(address) => !address.is_loopback(),
        Err(_) => !host.eq_ignore_ascii_case("localhost"),
    }
}

/// Explains why the cluster is not serving yet. Asks the target nodes' admin ports, and returns the reason from the
/// first node that is not ready.
fn starting(target: &Target) -> Option<Failure> {
    let ports = find_all(&[], &target.addr).ok()?;
    let not_ready = |admin: AdminAddress| {
        let HttpAnswer { status, body } = http_client::get(&admin, "/health/ready").ok()?;
        (status == 503).then(|| Failure::new(Exit::Unwell, format!("{admin}: {}", body.trim())))
    };
    ports.into_iter().flatten().find_map(not_ready)
}

/// Prints the sentence that summarises the cluster's health, its remedy, and the other problems.
fn print(out: &mut dyn Write, summary: &Summary) -> std::io::Result<()> {
    writeln!(out, "{}", summary.text)?;
    summary.moving.iter().try_for_each(|moving| writeln!(out, "{} {} %", moving.bar(), moving.done_percent))?;
    summary.remedy.iter().try_for_each(|remedy| writeln!(out, "{remedy}"))?;
    summary.others.iter().try_for_each(|other| writeln!(out, "Also: {} {}", other.text, other.remedy))
}

/// Prints each node's share of the ring.
pub(crate) fn ring(target: &Target) -> Outcome {
    let routing = target.connect()?.routing();
    let (vnodes, shares) = (routing.ring().bits().count(), routing.ring().shares(COPIES));
    let mean = vnodes as f64 / routing.nodes().len().max(1) as f64;
    let off = |owned: usize| owned as f64 / mean - 1.0;
    let imbalance = off(shares.iter().map(|share| share.owned).max().unwrap_or(0));
    let node_json = |(node, share): (&TopologyNode, &RingShare)| {
        json!({
            "name": node.name, "id": node.id.to_string(), "rack": node.rack,
            "owned_vnodes": share.owned, "kept_vnodes": share.held,
            "owned_share": share.owned as f64 / vnodes as f64, "imbalance": off(share.owned),
        })
    };
    // `zip` pairs each node with its own share of the ring, because both lists are sorted by node name.
    let nodes: Vec<Value> = routing.nodes().iter().zip(&shares).map(node_json).collect();
    let epoch = routing.epoch();
    let object = json!({ "epoch": epoch, "vnodes": vnodes, "imbalance": imbalance, "nodes": &nodes });
    show(target.json, &object, |out| {
        let heading = ["name", "rack", "id", "owned vnodes", "owned share", "imbalance", "kept vnodes"];
        let table = Table::of(heading, routing.nodes().iter().zip(&shares), |(node, share)| {
            let (owned, imbalance) = (share.owned, format!("{:+.1} %", off(share.owned) * 100.0));
            cells![node.name, node.rack, node.id, owned, percent(owned as f64 / vnodes as f64), imbalance, share.held]
        });
        writeln!(out, "{table}")?;
        let off = imbalance * 100.0;
        writeln!(
            out,
            "{vnodes} vnodes, epoch {epoch}, replicated with N = {COPIES}; the fullest node owns {off:+.1} % \
             off the mean"
        )
    })
}

/// Pings each address given; all must answer.
pub(crate) fn ping(target: &Target) -> Outcome {
    let login = http_client::login()?;
    let mut exit = Exit::Done;
    for address in &node_addresses(&target.addr)? {
        let answer = Client::connect_as(login.clone(), &[address]).and_then(|client| client.ping(Some(address)));
        let object = match &answer {
            Ok(time) => json!({ "address": address, "round_trip_us": time.as_micros() as u64 }),
            Err(error) => json!({ "address": address, "reason": error.to_string() }),
        };
        show(target.json, &object, |out| match &answer {
            Ok(time) => writeln!(out, "{address} responded in {time:.1?}"),
            Err(error) => writeln!(out, "{address} did not respond: {error}"),
        })?;
        exit = exit.max(answer.map_or_else(|error| Failure::of_read(&error).exit, |_| Exit::Done));
    }
    Ok(exit)
}

/// `anonymous` is true if the node lets clients in without a login.
fn describe_node(out: &mut dyn Write, node: &NodeReport, anonymous: Option<bool>) -> std::io::Result<()> {
    print(out, &node.summary)?;
    node.site.sentences.iter().try_for_each(|sentence| writeln!(out, "{sentence}"))?;
    if anonymous == Some(true) && is_beyond_loopback(&node.listen) {
        writeln!(out, "{OPEN}")?;
    }
    print_details(out, node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_others_reach_without_a_login_is_said_to_be_open() {
        let told = |listen: &str, anonymous: Option<bool>| {
            let mut text = Vec::new();
            let node = NodeReport {
                listen: listen.to_owned(),
                ..rondo_common::admin_api::samples::released_answer("GET /status")
            };
            describe_node(&mut text, &node, anonymous).expect("memory takes it");
            String::from_utf8_lossy(&text).contains("rondo user remove anonymous")
        };
        assert!(told("0.0.0.0:7600", Some(true)) && told("[2001:db8::1]:7600", Some(true)));
        assert!(!told("127.0.0.1:7600", Some(true)) && !told("[::1]:7600", Some(true)));
        assert!(!told("0.0.0.0:7600", Some(false)) && !told("0.0.0.0:7600", None));
    }
}
