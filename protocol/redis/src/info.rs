//! Introspection commands: `INFO`, `CONFIG GET` and `COMMAND`.

use core::cmp::Reverse;

use crate::arguments::Arguments;
use crate::commands::{COMMANDS, CommandInfo, CommandKind, SLOWLOG_ENTRIES_MAX, SLOWLOG_FROM_MICROS, find};
use crate::error::CommandError;
use crate::facts::{NodeFacts, NodeSnapshot};
use crate::glob::GlobMatcher;
use crate::limits::UNSUPPORTED_LISTED_MAX;
use crate::reply::Reply;
use crate::slots::SLOTS;
use crate::unsupported::UnsupportedCount;

/// The Redis version that rondo reports and emulates. Clients use it to decide which commands to send.
pub(crate) const REDIS_VERSION: &str = "7.2.0";

/// An `INFO` command.
#[derive(Debug)]
pub struct InfoRequest {
    /// If empty, all sections but `commandstats` are included.
    pub(crate) sections: Vec<String>,
    /// Unix time in milliseconds.
    pub(crate) now: u64,
}

impl InfoRequest {
    /// Returns the text of the reply. `only_user` hides the unsupported commands of all other users.
    pub fn text(&self, node: &NodeFacts, only_user: Option<&str>) -> String {
        info(node, self.now, &self.sections, only_user)
    }
}

fn info(node: &NodeFacts, now: u64, sections: &[String], only_user: Option<&str>) -> String {
    let uptime = now.saturating_sub(node.started_at) / 1000;
    let server = format!(
        "redis_version:{REDIS_VERSION}\r\nrondo_version:{}\r\nredis_mode:{}\r\nos:{}\r\narch_bits:{}\r\nprocess_id:{}\r\n\
         run_id:{:08x}{:032x}\r\ntcp_port:{}\r\nserver_time_usec:{}\r\nuptime_in_seconds:{uptime}\r\nuptime_in_days:{}\r\n",
        node.version,
        node.rules.mode(),
        std::env::consts::OS,
        usize::BITS,
        node.process_id,
        node.process_id,
        node.started_at,
        node.port,
        now * 1000,
        uptime / 86_400,
    );
    let cluster = format!("cluster_enabled:{}\r\n", u8::from(node.rules.is_cluster));
    let NodeSnapshot {
        connected_clients,
        resident_bytes,
        connections_opened,
        connections_refused,
        commands,
        bytes_in,
        bytes_out,
        ..
    } = *node.state;
    let clients =
        format!("connected_clients:{connected_clients}\r\nmaxclients:{}\r\nblocked_clients:0\r\n", node.clients_max);
    let memory = format!(
        "used_memory:{resident_bytes}\r\nused_memory_human:{:.2}M\r\nused_memory_rss:{resident_bytes}\r\nmaxmemory:0\r\n\
         maxmemory_policy:noeviction\r\n",
        resident_bytes as f64 / f64::from(1 << 20),
    );
    let stats = format!(
        "total_connections_received:{connections_opened}\r\ntotal_commands_processed:{commands}\r\ntotal_net_input_bytes:{bytes_in}\r\n\
         total_net_output_bytes:{bytes_out}\r\nrejected_connections:{connections_refused}\r\nevicted_keys:0\r\n"
    );
    let keyspace = keyspace_lines(node);
    let command_stats = node.state.command_stats.lines();
    let replication = match node.is_standby {
        true => "role:slave\r\nslave_read_only:1\r\nconnected_slaves:0\r\n",
        false => "role:master\r\nconnected_slaves:0\r\n",
    };
    let all: [(&str, &str); 10] = [
        ("Server", &server),
        ("Clients", &clients),
        ("Memory", &memory),
        ("Persistence", "loading:0\r\naof_enabled:1\r\n"),
        ("Stats", &stats),
        ("Replication", replication),
        ("Commandstats", &command_stats),
        ("Unsupported", &unsupported_lines(node, only_user)),
        ("Cluster", &cluster),
        ("Keyspace", &keyspace),
    ];
    let is_wanted = |name: &str| {
        let is_default = name != "Commandstats";
        let matches = |section: &String| match section.as_str() {
            "all" | "everything" => true,
            "default" => is_default,
            section => name.eq_ignore_ascii_case(section),
        };
        sections.is_empty() && is_default || sections.iter().any(matches)
    };
    let wanted = all.iter().filter(|(name, _)| is_wanted(name));
    wanted.map(|(name, text)| format!("# {name}\r\n{text}")).collect::<Vec<_>>().join("\r\n")
}

/// Returns the section of `INFO` with the unsupported commands, the most frequent first.
fn unsupported_lines(node: &NodeFacts, only_user: Option<&str>) -> String {
    let is_shown = |count: &UnsupportedCount<'_>| only_user.is_none_or(|user| user == count.user);
    let mut counts: Vec<_> = node.state.unsupported.iter().filter(is_shown).collect();
    counts.sort_by_key(|count| Reverse(count.calls));
    let mut lines = format!("unsupported_calls:{}\r\n", counts.iter().map(|count| count.calls).sum::<u64>());
    for (index, UnsupportedCount { name, user, calls, .. }) in counts.iter().take(UNSUPPORTED_LISTED_MAX).enumerate() {
        lines += &format!("unsupported{index}:command={name},user={user},calls={calls}\r\n");
    }
    lines
}

/// Returns the keyspace section of `INFO`, with a line of key counts for each existing database. Unlike Redis, it also
/// lists databases whose count is zero, because the counts are a few seconds old. Otherwise a tool that copies the
/// listed databases could miss newly written keys.
fn keyspace_lines(node: &NodeFacts) -> String {
    // In cluster mode, report only this node's share of the keys, because cluster clients add up the counts of all
    // nodes, as with `DBSIZE`.
    let slots = if node.rules.is_cluster { node.cluster.own_slots().len() as u64 } else { SLOTS.into() };
    let line = |database: &u8| {
        let counts = node.state.databases[usize::from(*database)];
        let [keys, expires] =
            [counts.keys, counts.expiring].map(|count| count.saturating_mul(slots).div_ceil(SLOTS.into()));
        format!("db{database}:keys={keys},expires={expires},avg_ttl=0\r\n")
    };
    node.databases.iter().map(line).collect()
}

/// Answers `TIME`: seconds of Unix time, and microseconds.
pub(crate) fn time(now: u64, reply: &mut Reply<'_>) {
    reply.array(2);
    reply.bulk((now / 1000).to_string().as_bytes());
    reply.bulk((now % 1000 * 1000).to_string().as_bytes());
}

/// Answers `CONFIG GET`. Knows only the settings that clients query at startup, with values that describe rondo.
pub(crate) fn config<'a>(node: &NodeFacts, patterns: impl Iterator<Item = &'a [u8]>, reply: &mut Reply<'_>) {
    let port = node.port.to_string();
    let (slow_from, slow_entries) = (SLOWLOG_FROM_MICROS.to_string(), SLOWLOG_ENTRIES_MAX.to_string());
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
        ("slowlog-log-slower-than", &slow_from),
        ("slowlog-max-len", &slow_entries),
        ("timeout", "0"),
    ];
    let patterns: Vec<_> = patterns.map(<[u8]>::to_ascii_lowercase).collect();
    let mut matchers: Vec<_> = patterns.iter().map(|pattern| GlobMatcher::new(pattern)).collect();
    let mut is_wanted = |name: &str| matchers.iter_mut().any(|matcher| matcher.matches(name.as_bytes()));
    let wanted: Vec<_> = settings.iter().filter(|(name, _)| is_wanted(name)).collect();
    reply.map(wanted.len());
    for (name, value) in wanted {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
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
