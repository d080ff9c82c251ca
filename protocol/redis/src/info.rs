//! What a node tells of itself: `INFO`, `CONFIG GET`, `COMMAND` and `CLIENT INFO`.

use core::fmt::Write;
use core::net::SocketAddr;
use std::sync::Arc;

use crate::arguments::Arguments;
use crate::cluster::ClusterNodes;
use crate::commands::{COMMANDS, CommandError, CommandInfo, CommandKind, find};
use crate::glob::matches;
use crate::reply::Reply;

/// The version of Redis whose commands are imitated. Clients choose commands by it.
pub(crate) const REDIS_VERSION: &str = "7.2.0";
/// Databases that can be chosen by number.
pub(crate) const DATABASES: u8 = 16;

/// Facts about the node.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    pub version: &'static str,
    pub port: u16,
    pub process_id: u32,
    /// Milliseconds of Unix time.
    pub started_at: u64,
    pub rules: RedisRules,
    /// The nodes that cluster clients are told, if the rules have any told.
    pub cluster: Arc<ClusterNodes>,
}

/// The operator's settings for Redis clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RedisRules {
    /// They may empty databases.
    pub may_flush: bool,
    /// A transaction may name one key only, so that all are atomic in registers.
    pub has_atomic_multi: bool,
    /// Cluster clients are served.
    pub is_cluster: bool,
}

impl RedisRules {
    /// The mode in which clients take the node to run.
    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster { "cluster" } else { "standalone" }
    }
}

/// Facts about a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientFacts {
    /// Unique among the connections of the node.
    pub id: i64,
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// Milliseconds of Unix time.
    pub since: u64,
}

/// The text of `INFO`. No `sections`: all of them.
pub(crate) fn info(node: &NodeFacts, now: u64, sections: &[String]) -> String {
    let uptime = now.saturating_sub(node.started_at) / 1000;
    let server = format!(
        "redis_version:{REDIS_VERSION}\r\nrondo_version:{}\r\nredis_mode:{}\r\nos:{}\r\narch_bits:{}\r\nprocess_id:{}\r\n\
         tcp_port:{}\r\nserver_time_usec:{}\r\nuptime_in_seconds:{uptime}\r\nuptime_in_days:{}\r\n",
        node.version,
        node.rules.mode(),
        std::env::consts::OS,
        usize::BITS,
        node.process_id,
        node.port,
        now * 1000,
        uptime / 86_400,
    );
    let cluster = format!("cluster_enabled:{}\r\n", u8::from(node.rules.is_cluster));
    let all: [(&str, &str); 5] = [
        ("Server", &server),
        ("Memory", "maxmemory:0\r\nmaxmemory_policy:noeviction\r\n"),
        ("Persistence", "loading:0\r\naof_enabled:1\r\n"),
        ("Replication", "role:master\r\nconnected_slaves:0\r\n"),
        ("Cluster", &cluster),
    ];
    let is_wanted = |name: &str| {
        let matches = |section: &String| {
            name.eq_ignore_ascii_case(section) || ["all", "default", "everything"].contains(&section.as_str())
        };
        sections.is_empty() || sections.iter().any(matches)
    };
    let wanted = all.iter().filter(|(name, _)| is_wanted(name));
    wanted.map(|(name, text)| format!("# {name}\r\n{text}")).collect::<Vec<_>>().join("\r\n")
}

/// Answers `TIME`: seconds of Unix time, and microseconds.
pub(crate) fn time(now: u64, reply: &mut Reply<'_>) {
    reply.array(2);
    reply.bulk((now / 1000).to_string().as_bytes());
    reply.bulk((now % 1000 * 1000).to_string().as_bytes());
}

/// Answers `CONFIG GET`. Only settings that programs ask for before they begin, with the values that describe rondo.
pub(crate) fn config<'a>(node: &NodeFacts, patterns: impl Iterator<Item = &'a [u8]> + Clone, reply: &mut Reply<'_>) {
    let port = node.port.to_string();
    let settings = [
        ("appendfsync", "always"),
        ("appendonly", "yes"),
        ("cluster-enabled", if node.rules.is_cluster { "yes" } else { "no" }),
        ("databases", "16"),
        ("maxmemory", "0"),
        ("maxmemory-policy", "noeviction"),
        ("notify-keyspace-events", ""),
        ("port", &port),
        ("proto-max-bulk-len", "1048576"),
        ("save", ""),
        ("timeout", "0"),
    ];
    let is_wanted =
        |name: &str| patterns.clone().any(|pattern| matches(&pattern.to_ascii_lowercase(), name.as_bytes()));
    let wanted: Vec<_> = settings.iter().filter(|(name, _)| is_wanted(name)).collect();
    reply.map(wanted.len());
    for (name, value) in wanted {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

/// The line of `CLIENT INFO` and `CLIENT LIST`.
pub(crate) fn client(
    facts: &ClientFacts,
    now: u64,
    names: [&[u8]; 3],
    (database, [channels, patterns]): (&str, [usize; 2]),
    protocol: u8,
) -> String {
    let ClientFacts { id, from, to, since } = facts;
    let age = now.saturating_sub(*since) / 1000;
    let mut line = format!("id={id} addr={from} laddr={to} fd=-1 name={} age={age} idle=0 flags=N ", text(names[0]));
    let (library, version) = (text(names[1]), text(names[2]));
    // A string takes everything.
    let _ = write!(line, "db={database} sub={channels} psub={patterns} multi=-1 cmd=client user=default ");
    let _ = write!(line, "lib-name={library} lib-ver={version} resp={protocol}");
    line
}

fn text(name: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(name)
}

/// Answers `COMMAND` and its subcommands.
pub(crate) fn command(arguments: &Arguments, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if arguments.len() == 1 {
        reply.array(COMMANDS.len());
        COMMANDS.iter().for_each(|info| describe(info, reply));
        return Ok(());
    }
    let names = || arguments.from(2);
    match &arguments[1].to_ascii_uppercase()[..] {
        b"COUNT" => reply.integer(COMMANDS.len() as i64),
        b"LIST" => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|info| reply.bulk(info.name.as_bytes()));
        }
        b"INFO" if names().len() == 0 => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|info| describe(info, reply));
        }
        b"INFO" => {
            reply.array(names().len());
            names().for_each(|name| match find(name) {
                Some(info) => describe(info, reply),
                None => reply.null_array(),
            });
        }
        b"DOCS" => {
            let named: Vec<_> = names().filter_map(find).collect();
            let documented = if names().len() == 0 { COMMANDS.iter().collect() } else { named };
            reply.map(documented.len());
            documented.into_iter().for_each(|info| document(info, reply));
        }
        b"GETKEYS" if 2 < arguments.len() => return keys_of(arguments, reply),
        _ => return Err(CommandError::subcommand("COMMAND", &arguments[1])),
    }
    Ok(())
}

fn describe(info: &CommandInfo, reply: &mut Reply<'_>) {
    let (flags, categories): (&[&str], &[&str]) = match info.kind {
        CommandKind::Read => (&["readonly", "fast"], &["@read", "@fast"]),
        CommandKind::Write => (&["write", "denyoom"], &["@write", "@slow"]),
        CommandKind::Connection => (&["loading", "stale", "fast"], &["@connection", "@fast"]),
    };
    reply.array(10);
    reply.bulk(info.name.as_bytes());
    reply.integer(info.arity.into());
    reply.set(flags.len());
    flags.iter().for_each(|word| reply.simple(word));
    let (first, last, step) = info.keys;
    [first, last, step].iter().for_each(|place| reply.integer((*place).into()));
    reply.set(categories.len());
    categories.iter().for_each(|word| reply.simple(word));
    (0..3).for_each(|_| reply.array(0)); // Tips, key specifications and subcommands.
}

fn document(info: &CommandInfo, reply: &mut Reply<'_>) {
    let group = if info.kind == CommandKind::Connection { "connection" } else { "string" };
    reply.bulk(info.name.as_bytes());
    reply.map(3);
    for (name, value) in [("summary", info.summary), ("since", "1.0.0"), ("group", group)] {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

fn keys_of(arguments: &Arguments, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let asked: Arguments = arguments.from(2).collect();
    let info = find(&asked[0]).ok_or_else(|| CommandError::new("ERR Invalid command specified".to_owned()))?;
    info.check_arity(&asked)
        .map_err(|_| CommandError::new("ERR Invalid number of arguments specified for command".to_owned()))?;
    let (first, last, step) = info.keys;
    if first == 0 {
        return Err(CommandError::new("ERR The command has no key arguments".to_owned()));
    }
    let last = if last < 0 { asked.len() as i32 + last } else { last };
    let places: Vec<_> = (first..=last).step_by(step as usize).collect();
    reply.array(places.len());
    places.into_iter().for_each(|place| reply.bulk(&asked[place as usize]));
    Ok(())
}
