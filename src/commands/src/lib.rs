//! The command line: all subcommands, and the modules that run them.
//!
//! `rondo dev` runs several nodes as processes. `serve`, `config check` and `metrics` call the server through
//! [`ServerFunctions`]. All other commands are clients of a node, or work on its files.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod arguments;
mod backup;
mod cluster;
mod cluster_key;
mod connection;
mod data;
mod dev;
mod export;
mod help;
mod import;
mod insight;
mod limits;
mod lock;
mod node;
mod output;
mod restore;
mod standby;
mod status;
mod transfer;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use rondo_common::config::ServeFlags;
use rondo_common::exit::{Exit, Outcome};

use cluster::{audit, keyspaces, quotas, reload, users};
use connection::admin_port::AdminTarget;
use connection::target::Target;
use data::{batch, keys, single_key, watch};
use dev::DevArguments;
use insight::{big_keys, clients, hot_keys, slow, top};
use node::engine::{self, EngineCommand};
use node::{damage, jobs, log_level};
use output::bar_of;
pub(crate) use output::table::Table;
pub(crate) use output::{eprint_line, show};
use status::health;

/// The server's part of the commands. `main` passes it in, so that this crate builds beside the server.
#[derive(Clone, Copy, Debug)]
pub struct ServerFunctions {
    /// Runs a node, or prints its settings.
    pub serve: fn(&ServeFlags) -> Outcome,
    /// Returns the text of `docs/metrics.md`.
    pub metrics_page: fn() -> String,
}

/// A leaderless, thread-per-core key-value store.
#[derive(Parser, Debug)]
#[command(name = "rondo", version = rondo_common::version::WITH_COMMIT, max_term_width = 110, after_help = EXIT_CODES)]
#[command(help_template = help::template(&Command::augment_subcommands(clap::Command::new("rondo"))))]
pub(crate) struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "Exit codes: 0 done · 1 not found · 2 bad usage or input · 3 refused, nothing happened · \
    4 unknown, it may have happened · 5 done, and damage was found · 6 the check found a problem · \
    69 not started, try again · 75 stopped before all requests were answered · 78 bad configuration or unsuitable \
    machine";

const SERVE_HELP: &str = "Examples:
  rondo serve --data ./data
  rondo serve --config /etc/rondo/rondo.toml --log debug
  rondo serve --data ./n4 --name n4 --rack d --join 127.0.0.1:7601 --peer-listen 127.0.0.1:7631

A new data directory starts a new cluster, unless --join names other nodes (or `join` in the file, the same on each): then it
keeps trying to join them. To create a cluster from nodes that are all waiting to join, run `rondo cluster init` once.

On SIGTERM or SIGINT the node reports that it is not ready, serves for --unready-seconds more, and drains: nothing acknowledged is
lost, requests in flight are answered. A second signal exits immediately.";

const PUT_HELP: &str = "Examples:
  rondo put greeting 'hello'
  rondo put photo @cat.jpg --w all --strict
  date | rondo put now -
  rondo put carts:7 'milk, bread' --keyspace carts --context AQ…
  rondo put leader n2 --keyspace registers --if-absent

Outside registers a context is not a condition: the put is applied whatever the key holds. For a conditional write, use a keyspace
of registers (policy \"register\"), and --if-version with what `rondo get` printed, or --if-absent. If the condition fails,
nothing changes, and the command exits with 3.";

const GET_HELP: &str = "Examples:
  rondo get greeting
  rondo get photo --r one > cat.jpg
  rondo get carts:7 --keyspace carts --json

The value goes to standard output as it is. Several siblings are separated by lines `--- sibling 1 of 2, 5 bytes`.";

const ADD_HELP: &str = "Examples:
  rondo add visits 1 --keyspace registers
  rondo add seats -2 --keyspace registers

The keyspace must have the policy \"register\". A missing key counts as 0.";

const DELETE_HELP: &str = "Examples:
  rondo delete greeting
  rondo delete 00ff --key-hex --w quorum
  rondo delete lock --keyspace registers --if-version AQ…

--if-version takes what `rondo put` or `rondo get` printed. If the register has changed since, nothing happens, and the command exits with 3.";

const BATCH_HELP: &str = r#"Examples:
  rondo batch operations.jsonl > results.jsonl
  printf '%s\n' '{"op":"put","key":"a","value":"1"}' '{"op":"get","key":"a"}' | rondo batch -

Input: {"op":"put"|"get"|"delete", "key"|"key_base64":…, "value"|"value_base64":…, "context":…, "keyspace":…}, one object a line.
Output: one object a line in the same order, with "result": stored, deleted, found, not_found, refused, unknown or
bad_input. A file means the same as its lines one after the other. The exit code is the largest of its lines'."#;

const STATUS_HELP: &str = "Examples:
  rondo status
  rondo status --admin 127.0.0.1:7602 --json
  until rondo status; do sleep 1; done

The first lines say whether all is well, and if not, what to do. Exits with 0 if it is, with 6 if not, and with 3 if no node responds.";

const RING_HELP: &str = "Example:
  rondo ring --addr 127.0.0.1:7610";

const PING_HELP: &str = "Example:
  rondo ping --addr 127.0.0.1:7600,127.0.0.1:7610";

const COMPLETIONS_HELP: &str = "Example:
  rondo completions bash > ~/.local/share/bash-completion/completions/rondo";

/// The subcommands of `rondo`.
#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node
    #[command(after_help = SERVE_HELP)]
    Serve(Box<ServeFlags>),
    /// Run a cluster on this machine to try things out
    #[command(after_help = dev::HELP)]
    Dev(DevArguments),
    /// Store a value
    #[command(after_help = PUT_HELP)]
    Put(single_key::PutArguments),
    /// Read a value
    #[command(after_help = GET_HELP)]
    Get(single_key::GetArguments),
    /// Add to a number in a keyspace of registers, and print the sum
    #[command(after_help = ADD_HELP)]
    Add(single_key::AddArguments),
    /// Delete a key
    #[command(after_help = DELETE_HELP)]
    Delete(single_key::DeleteArguments),
    /// List the keys of a keyspace
    #[command(after_help = keys::HELP)]
    Keys(keys::KeysArguments),
    /// Print the current state of keys and every later change, or follow a prefix
    #[command(after_help = watch::HELP)]
    Watch(watch::WatchArguments),
    /// Hold a lock while a command runs
    #[command(after_help = lock::HELP)]
    Lock(lock::LockArguments),
    /// End the processes of a command if `rondo lock` is killed
    #[command(hide = true)]
    LockGuard(lock::GuardArguments),
    /// Run a command on behalf of `rondo lock`
    #[command(hide = true)]
    LockExec(lock::GuardArguments),
    /// Run many operations, reading and writing JSON lines
    #[command(after_help = BATCH_HELP)]
    Batch(batch::BatchArguments),
    /// Import the rows of a CSV or JSON file, or the keys of a Redis server
    #[command(after_help = import::HELP)]
    Import(Box<import::ImportArguments>),
    /// Export a keyspace as JSON lines, or to a Redis server
    #[command(after_help = export::HELP)]
    Export(export::ExportArguments),
    /// Report the cluster's health and how to fix problems; show all nodes, or one in detail
    #[command(after_help = STATUS_HELP)]
    Status(status::cluster::StatusArguments),
    /// Show a live view of the members' load, and of a node's latencies and cores
    #[command(after_help = top::HELP)]
    Top(top::TopArguments),
    /// Show how much of the ring each node owns
    #[command(after_help = RING_HELP)]
    Ring(Target),
    /// List the slowest requests of all nodes, and name their likeliest cause
    #[command(after_help = slow::HELP)]
    Slow(slow::SlowArguments),
    /// List the users and connections of all nodes by their load, or close a connection
    #[command(after_help = clients::HELP)]
    Clients(clients::ClientsArguments),
    /// Find the largest keys, and those with most siblings
    #[command(name = "bigkeys", after_help = big_keys::HELP)]
    BigKeys(big_keys::BigKeysArguments),
    /// Show the keys with most requests and with most bytes
    #[command(name = "hotkeys", after_help = hot_keys::HELP)]
    HotKeys(hot_keys::HotKeysArguments),
    /// Measure the round-trip time to nodes
    #[command(after_help = PING_HELP)]
    Ping(Target),
    /// Check that the node on this machine answers clients, whatever its address; for health checks
    #[command(after_help = health::HELP)]
    Health(health::HealthArguments),
    /// Show the members of the cluster, move keys to new members, let members leave, or restart them
    #[command(subcommand)]
    Cluster(cluster::ClusterSubcommand),
    /// List, create and change keyspaces
    #[command(subcommand)]
    Keyspace(keyspaces::KeyspaceCommand),
    /// Create users, set their rights, and require clients to log in
    #[command(subcommand)]
    User(users::UserCommand),
    /// Limit the load of a user, or the size of a keyspace
    #[command(subcommand)]
    Quota(quotas::QuotaCommand),
    /// List the commands that have changed the cluster, with their senders
    #[command(after_help = audit::HELP)]
    Audit(audit::AuditArguments),
    /// Create, list, verify and restore backups
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Copy the cluster to another site, switch between the sites, or take over after a disaster
    #[command(subcommand)]
    Standby(standby::StandbyCommand),
    /// Verify all data that a running node stores
    #[command(after_help = jobs::SCRUB_HELP)]
    Scrub(jobs::ScrubArguments),
    /// Compare a running node's keys with the other replicas, and fetch missing data
    #[command(after_help = jobs::REPAIR_HELP)]
    Repair(jobs::RepairArguments),
    /// Show or change the log levels of a running node
    #[command(after_help = log_level::HELP)]
    LogLevel(log_level::LogLevelArguments),
    /// Inspect a data directory
    #[command(subcommand)]
    Engine(EngineCommand),
    /// List the data that a node has lost, or accept the loss
    #[command(subcommand)]
    Damage(damage::DamageCommand),
    /// Check a configuration file, or make the nodes read theirs again
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print docs/metrics.md, generated from the metrics catalogue
    #[command(hide = true)]
    Metrics,
    /// Print shell completions
    #[command(after_help = COMPLETIONS_HELP)]
    Completions {
        /// The shell
        shell: Shell,
    },
}

/// The subcommands of `rondo config`.
#[derive(Subcommand, Debug)]
enum ConfigCommand {
    /// Report the errors in a configuration file, or print the resulting settings
    #[command(after_help = "Example:\n  rondo config check /etc/rondo/rondo.toml")]
    Check {
        /// The configuration file to check
        file: PathBuf,
    },
    /// Make all nodes read their configuration files again
    #[command(after_help = reload::HELP)]
    Reload(AdminTarget),
}

/// Parses the command line, runs the command, and returns its exit code.
pub fn run(server: ServerFunctions) -> ExitCode {
    let outcome = perform(rondo_command_line::parse::<CommandLine>().command, server);
    let exit = match outcome {
        Ok(exit) => exit,
        Err(failure) => {
            if !failure.message.is_empty() {
                output::eprint_line(format!("rondo: {}", failure.message));
            }
            failure.exit
        }
    };
    rondo_common::logging::flush();
    ExitCode::from(exit as u8)
}

fn perform(command: Command, server: ServerFunctions) -> Outcome {
    match command {
        Command::Serve(flags) => (server.serve)(&flags),
        Command::Dev(arguments) => dev::run(&arguments),
        Command::Put(arguments) => single_key::put(arguments),
        Command::Get(arguments) => single_key::get(arguments),
        Command::Add(arguments) => single_key::add(arguments),
        Command::Delete(arguments) => single_key::delete(arguments),
        Command::Watch(arguments) => watch::watch(&arguments),
        Command::Lock(arguments) => lock::lock(&arguments),
        Command::LockGuard(arguments) => lock::guard(&arguments),
        Command::LockExec(arguments) => lock::exec(&arguments),
        Command::Batch(arguments) => batch::batch(arguments),
        Command::Import(arguments) => import::import(&arguments),
        Command::Export(arguments) => export::export(&arguments),
        Command::Status(arguments) => status::cluster::status(&arguments),
        Command::Cluster(command) => cluster::run(command),
        Command::Keyspace(command) => keyspaces::keyspace(command),
        Command::User(command) => users::user(command),
        Command::Top(arguments) => top::top(&arguments),
        Command::Ring(target) => status::cluster::ring(&target),
        Command::Keys(arguments) => keys::keys(&arguments),
        Command::HotKeys(arguments) => hot_keys::hot_keys(&arguments),
        Command::Slow(arguments) => slow::slow(&arguments),
        Command::Clients(arguments) => clients::clients(arguments),
        Command::BigKeys(arguments) => big_keys::big_keys(&arguments),
        Command::Quota(command) => quotas::quota(command),
        Command::Audit(arguments) => audit::audit(&arguments),
        Command::Config(ConfigCommand::Reload(target)) => reload::reload(&target),
        Command::Ping(target) => status::cluster::ping(&target),
        Command::Health(arguments) => health::health(&arguments),
        Command::Backup(command) => backup::run(command),
        Command::Standby(command) => standby::run(command),
        Command::Scrub(arguments) => jobs::scrub(&arguments),
        Command::Repair(arguments) => jobs::repair(&arguments),
        Command::LogLevel(arguments) => log_level::log_level(&arguments),
        Command::Engine(EngineCommand::Show { data, json }) => engine::show(&data, json),
        Command::Damage(command) => damage::run(command),
        Command::Config(ConfigCommand::Check { file }) => {
            let flags = ServeFlags { config: Some(file), print_config: true, ..ServeFlags::default() };
            (server.serve)(&flags)
        }
        Command::Metrics => {
            std::io::stdout().write_all((server.metrics_page)().as_bytes())?;
            Ok(Exit::Done)
        }
        Command::Completions { shell } => {
            // Generate into memory first, because the generator panics if its output is closed.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut CommandLine::command(), "rondo", &mut script);
            std::io::stdout().write_all(&script)?;
            Ok(Exit::Done)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_contradicts_itself_nowhere() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn the_help_lists_each_command_once() {
        let mut command = CommandLine::command();
        let listed = command.get_subcommands().filter(|command| !command.is_hide_set());
        let lines: Vec<String> = listed.map(|command| format!("\n  {} ", command.get_name())).collect();
        let help = command.render_help().to_string();
        for line in lines {
            assert_eq!(help.matches(&line).count(), 1, "{line:?} in {help}");
        }
        assert!(help.contains("\nKeys:\n  put          Store a value\n") && help.contains("Exit codes"), "{help}");
    }

    #[test]
    fn each_meaning_of_admin_has_a_flag_that_means_nothing_else() {
        let mut commands = vec![<CommandLine as clap::CommandFactory>::command()];
        let mut seen = [0, 0];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            for flag in command.get_arguments() {
                let names = flag.get_long_and_visible_aliases().unwrap_or_default();
                let is_address = flag.get_action().takes_values();
                if names.contains(&"admin") {
                    let plain = if is_address { "admin-port" } else { "all-rights" };
                    assert!(names.contains(&plain), "{} lacks --{plain}", command.get_name());
                    seen[usize::from(is_address)] += 1;
                }
            }
        }
        assert!(seen[0] == 2 && 20 < seen[1], "{seen:?}");
    }
}
