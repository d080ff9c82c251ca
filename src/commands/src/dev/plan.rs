//! Plans the nodes of `rondo dev`: names, ports, directories and cores.

use rondo_common::config::keys::Keys;
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::counted;
use rondo_storage::Keyring;
use std::fs::{self, DirBuilder, Permissions, TryLockError};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::DevArguments;
use crate::connection::http_client::AdminAddress;
use crate::limits::{CLIENT_PORT, DEV_NODES_MAX, REDIS_PORT};

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) directory: PathBuf,
    pub(super) nodes: Vec<PlannedNode>,
}

#[derive(Clone, Debug)]
pub(super) struct PlannedNode {
    pub(super) name: String,
    pub(super) rack: String,
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) admin: SocketAddr,
    pub(super) http: SocketAddr,
    /// The address for Redis clients; `None` if another process uses the port.
    pub(super) redis: Option<SocketAddr>,
    pub(super) data: PathBuf,
    pub(super) config: PathBuf,
    pub(super) log: PathBuf,
    pub(super) program: PathBuf,
    cores: Vec<usize>,
}

/// The default number of nodes in a new cluster.
const NODES_DEFAULT: u16 = 3;
/// The name of the admin socket in a node's data directory.
const ADMIN_SOCKET: &str = "admin.sock";
/// The difference between the client port numbers of two consecutive nodes of `rondo dev`.
const PORTS_APART: u16 = 10;
/// How many bytes of its log are shown when a node fails to start.
const LOG_TAIL_BYTES: usize = 2000;

impl Plan {
    /// Determines which nodes `rondo dev` runs. If the directory holds data from an earlier run, reuses those nodes,
    /// except any that left the cluster. Otherwise lays out a new cluster.
    pub(super) fn new(arguments: &DevArguments, usable: &[usize]) -> Result<Plan, Failure> {
        let existing = numbers_in(&arguments.data);
        if existing.is_empty() {
            let nodes = arguments.nodes.unwrap_or(NODES_DEFAULT);
            return Plan::lay_out(arguments, &(1..=nodes).collect::<Vec<_>>(), usable);
        }
        let mut plan = Plan::lay_out(arguments, &existing, usable)?;
        plan.nodes.retain(|node| !node.has_left());
        let (found, directory) = (plan.nodes.len(), plan.directory.display());
        let is_meant = |nodes: u16| [found, existing.len()].contains(&nodes.into());
        match arguments.nodes {
            _ if found == 0 => Err(bad(format!(
                "all nodes in {directory} have left their clusters, so there is no node to start; remove that \
                 directory, or choose another --data"
            ))),
            Some(nodes) if !is_meant(nodes) => Err(bad(format!(
                "{directory} holds a cluster of {}; pass --nodes {found}, choose another --data, or remove \
                 that directory",
                counted(found, "node")
            ))),
            Some(_) | None => Ok(plan),
        }
    }

    /// Plans one node of `rondo dev` for each node number in `numbers`, and spreads the nodes over the `usable` CPU
    /// cores.
    fn lay_out(arguments: &DevArguments, numbers: &[u16], usable: &[usize]) -> Result<Plan, Failure> {
        let shards = arguments.shards;
        if usize::from(shards) > usable.len() {
            return Err(bad(format!(
                "--shards {shards}: this process may use {}; use at most that many shards",
                counted(usable.len(), "core")
            )));
        }
        let last = numbers.last().copied().unwrap_or(1);
        let last_port = u32::from(arguments.base_port) + u32::from(last - 1) * u32::from(PORTS_APART) + 3;
        if last_port > u32::from(u16::MAX) {
            return Err(bad(format!(
                "--base-port {}: the last node would need port {last_port}; choose a lower base port",
                arguments.base_port
            )));
        }
        let program = std::env::current_exe().map_err(|error| {
            Failure::new(
                Exit::Failed,
                format!("cannot find the path of the rondo executable to start the nodes: {error}"),
            )
        })?;
        let directory = std::path::absolute(&arguments.data).unwrap_or_else(|_| arguments.data.clone());
        let node = |number: &u16| {
            let (name, index) = (format!("n{number}"), number - 1);
            let port = arguments.base_port + index * PORTS_APART;
            let address = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let core =
                |shard: u16| usable[(usize::from(index) * usize::from(shards) + usize::from(shard)) % usable.len()];
            PlannedNode {
                rack: format!("r{number}"),
                client: address(port),
                peer: address(port + 1),
                admin: address(port + 2),
                http: address(port + 3),
                redis: redis_port(arguments.base_port, index).map(address),
                data: directory.join(&name),
                config: directory.join(format!("{name}.toml")),
                log: directory.join(format!("{name}.log")),
                program: program.clone(),
                cores: (0..shards).map(core).collect(),
                name,
            }
        };
        let nodes = numbers.iter().map(node).collect();
        Ok(Plan { directory, nodes })
    }

    /// Builds the plan for `rondo dev add`: the nodes already running in `directory`, followed by the node to start.
    /// That is a previously added node if one is stopped, and otherwise a new node.
    pub(super) fn of_running(directory: &Path, usable: &[usize]) -> Result<Plan, Failure> {
        let existing = numbers_in(directory);
        let settings_of = |number: &u16| {
            let text = fs::read_to_string(directory.join(format!("n{number}.toml"))).ok()?;
            Some((*number, toml::from_str::<Keys>(&text).ok()?))
        };
        let is_running = |number: &u16| is_locked(&directory.join(format!("n{number}")));
        let place = directory.display();
        let Some((first, settings)) = existing.iter().filter(|number| is_running(number)).find_map(settings_of) else {
            let start = format!("rondo dev --data {}", shell_word(&place.to_string()));
            return Err(bad(format!("no cluster runs in {place}: start one with `{start}`, or pass another --data")));
        };
        let port_of = |address: &String| address.parse().ok().map(|address: SocketAddr| address.port());
        let port = port_of(&settings.listen).unwrap_or(CLIENT_PORT);
        // The `join` setting lists the cluster's original nodes, which `rondo dev` started. `rondo dev add` never
        // restarts these; the user does that by hand.
        let founders: Vec<u16> = settings.join.iter().filter_map(port_of).collect();
        let arguments = DevArguments {
            command: None,
            nodes: None,
            standby: false,
            shards: settings.cores.map_or(1, |cores| cores.len().max(1) as u16),
            data: directory.to_owned(),
            base_port: port.saturating_sub((first - 1) * PORTS_APART),
        };
        let mut plan = Plan::lay_out(&arguments, &existing, usable)?;
        let is_stopped = |node: &&PlannedNode| !founders.contains(&node.peer.port()) && !is_locked(&node.data);
        plan.nodes.retain(|node| !node.has_left());
        let next = match plan.nodes.iter().find(is_stopped) {
            Some(stopped) => stopped.clone(),
            None => {
                let free = (1..=DEV_NODES_MAX).find(|number| !existing.contains(number));
                let free = free.ok_or_else(|| {
                    bad(format!("cannot add a node: the limit of {} nodes is reached", existing.len()))
                })?;
                Plan::lay_out(&arguments, &[free], usable)?.nodes.remove(0)
            }
        };
        plan.nodes.retain(|node| is_locked(&node.data));
        plan.nodes.push(next);
        Ok(plan)
    }

    /// Fails if a running node already uses one of the planned data directories.
    pub(super) fn check_directory(&self) -> Result<(), Failure> {
        let Some(node) = self.nodes.iter().find(|node| is_locked(&node.data)) else { return Ok(()) };
        let (name, directory) = (&node.name, self.directory.display());
        Err(bad(format!(
            "{directory} is in use: {name} runs there, perhaps started by another `rondo dev`; stop that node, or \
             choose another --data"
        )))
    }

    /// The client addresses of up to three nodes, for `--addr`, so that commands still work when one is down.
    pub(super) fn addresses(&self) -> String {
        self.nodes.iter().take(3).map(|node| node.client.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Fails if a planned admin or REST port is in use, because another process would answer in place of the node.
    pub(super) fn check_ports(&self) -> Result<(), Failure> {
        let is_taken = |address: &SocketAddr| {
            TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        };
        let mut addresses = self.nodes.iter().flat_map(|node| [node.admin, node.http]);
        addresses.find(is_taken).map_or(Ok(()), |address| Err(taken(address)))
    }

    /// Disables the Redis ports that are in use, perhaps by a Redis server, and returns their addresses.
    pub(super) fn give_up_redis_ports(&mut self) -> Vec<SocketAddr> {
        let is_taken = |address: &mut SocketAddr| {
            TcpListener::bind(*address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        };
        self.nodes.iter_mut().filter_map(|node| node.redis.take_if(is_taken)).collect()
    }

    /// Creates the directories and writes the configuration files of these nodes.
    pub(super) fn write(&self, nodes: &[PlannedNode]) -> Result<(), Failure> {
        let failed = |path: &Path, error: io::Error| {
            Failure::new(Exit::Config, format!("cannot write {}: {error}", path.display()))
        };
        self.make_directories().map_err(|error| failed(&self.directory, error))?;
        for node in nodes {
            fs::write(&node.config, self.config_of(node)).map_err(|error| failed(&node.config, error))?;
        }
        Ok(())
    }

    /// Creates the `rondo dev` directory and the nodes' data directories inside it, with mode 0700. An existing
    /// `rondo dev` directory keeps its mode if it contains unrelated files.
    fn make_directories(&self) -> io::Result<()> {
        let mut private = DirBuilder::new();
        private.recursive(true).mode(0o700);
        private.create(&self.directory)?;
        let is_of_a_node = |name: &[u8]| matches!(name, [b'n', digit, ..] if digit.is_ascii_digit());
        if fs::read_dir(&self.directory)?.flatten().all(|file| is_of_a_node(file.file_name().as_bytes())) {
            fs::set_permissions(&self.directory, Permissions::from_mode(0o700))?;
        }
        self.nodes.iter().try_for_each(|node| private.create(&node.data))
    }

    fn config_of(&self, node: &PlannedNode) -> String {
        let join: Vec<SocketAddr> = self.nodes.iter().map(|node| node.peer).collect();
        let settings = json!({
            "cluster": "dev", "name": node.name, "rack": node.rack, "data": node.data.display().to_string(),
            "listen": node.client, "peer-listen": node.peer, "admin-listen": node.admin,
            "http-listen": node.http,
            "redis-listen": node.redis.map(|address| address.to_string()).unwrap_or_default(),
            "redis-flush": true, "cores": node.cores, "join": join, "cache-mib": 64, "filter-mib": 64,
            "keyspace": [{ "name": "carts", "policy": "siblings" }, { "name": "registers", "policy": "register" }],
        });
        let settings = toml::to_string(&settings).expect("they are plain values");
        format!("# Written by `rondo dev`, and written anew when it starts again.\n{settings}")
    }
}

impl PlannedNode {
    /// True if the node has handed over its keys and left the cluster.
    pub(super) fn has_left(&self) -> bool {
        rondo_shards::has_left(&self.data, &Keyring::PLAIN, &self.name)
    }

    /// The node's admin address. Prefers the socket, which needs no login even if the cluster has users.
    pub(super) fn admin_address(&self) -> AdminAddress {
        let socket = self.data.join(ADMIN_SOCKET);
        if socket.exists() { AdminAddress::Socket(socket) } else { self.admin.into() }
    }

    /// The shell command that starts the node by hand.
    pub(super) fn restart_command(&self) -> String {
        let word = |path: &Path| shell_word(&path.display().to_string());
        format!("{} serve --config {}", word(&self.program), word(&self.config))
    }

    /// Returns the last part of the node's log file.
    pub(super) fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let start = log.ceil_char_boundary(log.len().saturating_sub(LOG_TAIL_BYTES));
        log[start..].trim_end().to_owned()
    }
}

/// Returns the Redis port of the `rondo dev` node at `index`. With the default base port, it is the standard Redis port
/// plus `index`. Otherwise it is the node's REST port plus one, or `None` if that exceeds 65535.
fn redis_port(base_port: u16, index: u16) -> Option<u16> {
    if base_port == CLIENT_PORT {
        Some(REDIS_PORT + index)
    } else {
        (base_port + index * PORTS_APART + 3).checked_add(1)
    }
}

fn bad(message: String) -> Failure {
    Failure::new(Exit::BadInput, message)
}

/// The numbers of the nodes that have data in `directory`.
fn numbers_in(directory: &Path) -> Vec<u16> {
    (1..=DEV_NODES_MAX).filter(|number| directory.join(format!("n{number}")).is_dir()).collect()
}

/// True if a running node holds the lock of this data directory.
fn is_locked(data: &Path) -> bool {
    let lock = fs::File::open(data.join("LOCK"));
    lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// The failure for an address that another process uses.
pub(super) fn taken(address: SocketAddr) -> Failure {
    let remedy = "stop that process, or choose another --base-port and --data";
    let message = format!("{address} is in use by another process, perhaps another `rondo dev`: {remedy}");
    Failure::new(Exit::BadInput, message)
}

/// Quotes `text` as one word of a shell command.
pub(super) fn shell_word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+=:@%".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_common::config::{ServeFlags, machine, resolve};

    fn plan(nodes: u16, shards: u16, base_port: u16) -> Result<Plan, Failure> {
        let data = PathBuf::from("/nowhere/rondo dev");
        Plan::new(&DevArguments { standby: false, command: None, nodes: Some(nodes), shards, data, base_port }, &[0, 1])
    }

    #[test]
    fn node_i_has_the_default_ports_plus_ten_i() {
        let plan = plan(3, 1, 7600).expect("fits");
        let addresses = plan.nodes.iter().flat_map(|node| [node.client, node.peer, node.admin, node.http]);
        let ports: Vec<u16> = addresses.map(|address| address.port()).collect();
        assert_eq!(ports, [7600, 7601, 7602, 7603, 7610, 7611, 7612, 7613, 7620, 7621, 7622, 7623]);
        assert_eq!(plan.nodes[2].rack, "r3");
        let redis = |plan: Plan| plan.nodes.iter().filter_map(|node| Some(node.redis?.port())).collect::<Vec<_>>();
        assert_eq!(redis(plan), [6379, 6380, 6381]);
        assert_eq!(redis(self::plan(2, 1, 9000).expect("fits")), [9004, 9014]);
    }

    #[test]
    fn a_node_takes_the_configuration_that_is_written_for_it() {
        let plan = plan(3, 2, 7600).expect("fits");
        let machine = machine::Machine { cores: rondo_shards::Processors::uniform(0..2), quota: None, memory: None };
        let (flags, text) = (ServeFlags::default(), plan.config_of(&plan.nodes[1]));
        let settings = resolve::resolve(&flags, "n2.toml".into(), text, &machine).expect("is valid");
        assert_eq!(settings.node.name, "n2");
        assert_eq!(settings.node.listen, plan.nodes[1].client);
        assert_eq!(settings.node.join, ["127.0.0.1:7601", "127.0.0.1:7611", "127.0.0.1:7621"]);
        assert_eq!(settings.node.keyspaces.len(), 3);
    }

    #[test]
    fn what_does_not_fit_the_machine_is_refused() {
        assert!(plan(3, 3, 7600).is_err(), "more shards than cores");
        assert!(plan(16, 1, 65_500).is_err(), "ports beyond the last");
    }

    #[test]
    fn a_directory_that_was_open_is_closed_unless_it_is_not_ours_alone() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let mode = |path: &Path| fs::metadata(path).expect("it is there").permissions().mode() & 0o777;
        for (name, others, expected) in [("old", "n1", 0o700), ("shared", "photos", 0o755)] {
            let data = place.path().join(name);
            fs::create_dir_all(data.join(others)).expect("made");
            fs::set_permissions(&data, Permissions::from_mode(0o755)).expect("ours");
            let plan = Plan::new(
                &DevArguments {
                    standby: false,
                    nodes: None,
                    shards: 1,
                    data: data.clone(),
                    base_port: 1,
                    command: None,
                },
                &[0],
            );
            plan.and_then(|plan| plan.write(&plan.nodes)).expect("written");
            assert_eq!(mode(&data), expected, "{name}");
        }
        assert_eq!(mode(&place.path().join("shared/n1")), 0o700);
    }

    #[test]
    fn words_are_quoted_for_the_shell() {
        assert_eq!(shell_word("/tmp/a"), "/tmp/a");
        assert_eq!(shell_word("it's"), r"'it'\''s'");
    }
}
