//! The commands that administer the whole cluster: members, keyspaces, users and settings.

mod advice;
pub(super) mod audit;
mod authorities;
pub(super) mod keyspaces;
pub(super) mod members;
pub(super) mod quotas;
mod recovery;
pub(super) mod reload;
mod restart;
mod retime;
pub(super) mod users;

use rondo_common::exit::Outcome;

/// The subcommands of `rondo cluster`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum ClusterSubcommand {
    #[command(flatten)]
    Members(members::ClusterCommand),
    /// Restart all members in turn with their installed programs, while the cluster serves
    #[command(after_help = restart::HELP)]
    Restart(restart::RestartArguments),
    /// List the keys that a wrong clock has put into the future, or give them the current time
    #[command(after_help = retime::HELP)]
    Retime(retime::RetimeArguments),
}

pub(super) fn run(command: ClusterSubcommand) -> Outcome {
    match command {
        ClusterSubcommand::Members(command) => members::cluster(command),
        ClusterSubcommand::Restart(arguments) => restart::restart(&arguments),
        ClusterSubcommand::Retime(arguments) => retime::retime(&arguments),
    }
}
