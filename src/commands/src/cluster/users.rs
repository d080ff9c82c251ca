//! `rondo user`: manages the users of the cluster and their rights.

use std::io::{self, Write};

use rondo_common::admin_api::Route;
use rondo_common::admin_api::users::{
    AnonymousCount, CREATE_USER, ListedUser, NeededConfirmation, REMOVE_USER, RemovalParams, RightsParams, SET_USER,
    USERS,
};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::access::{ALL_KEYSPACES, ANONYMOUS};
use rondo_protocol::limits::USER_NAME_BYTES_MAX;
use serde::de::DeserializeOwned;

use super::quotas::suspend;
use crate::Table;
use crate::arguments::parse_address;
use crate::connection::admin_client::{Answered, call, send};
use crate::connection::admin_port::{AdminTarget, find};
use crate::connection::http_client::AdminAddress;
use crate::eprint_line;
use crate::output::table::{cells, or_unknown};

/// The subcommands of `rondo user`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum UserCommand {
    /// Create a user and print the password, which is shown only once
    #[command(after_help = CREATE_HELP)]
    Create(UserArguments),
    /// List the users and what they may do
    #[command(after_help = "Example:\n  rondo user list")]
    List(AdminTarget),
    /// Replace all rights of a user; the password is unchanged
    #[command(after_help = SET_HELP)]
    Set(UserArguments),
    /// Refuse all requests of a user, who keeps password and rights
    #[command(
        after_help = "Example:\n  rondo user suspend shop\nAt a standby this applies to that cluster alone, and needs no link."
    )]
    Suspend(NamedUser),
    /// Serve a suspended user again
    #[command(after_help = "Example:\n  rondo user resume shop")]
    Resume(NamedUser),
    /// Remove a user; `anonymous` stands for all clients without a login
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The name of the user
        #[arg(value_parser = parse_user)]
        name: String,
        /// Confirm the removal, even if it locks out clients that connect without a login
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: AdminTarget,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct NamedUser {
    /// The name of the user; `anonymous` stands for all clients without a login
    #[arg(value_parser = parse_user)]
    name: String,
    #[command(flatten)]
    target: AdminTarget,
}

const CREATE_HELP: &str = "Examples:
  rondo user create shop --write carts,sessions --read prices
  rondo user create prometheus --monitor
  PASSWORD=$(rondo user create ops --all-rights)

The password alone goes to standard output. The cluster keeps only a hash of it, so save it now. Programs log in with it:
  RONDO_USER=shop RONDO_PASSWORD=… RONDO_CACERT=ca.pem rondo get 7 --keyspace carts

To change a password without interruption, create a second user, move the programs to it, and remove the first.";

const SET_HELP: &str = "Examples:
  rondo user set shop --write carts,orders
  rondo user set shop                       (no rights at all)

The user has exactly these rights afterwards; open connections stay.";

const REMOVE_HELP: &str = "Examples:
  rondo user remove shop
  rondo user remove anonymous
  rondo user remove anonymous --yes

The user's connections are closed. Without `anonymous` the cluster is closed: each client needs a user and a password. Because that
stops all programs without one, the command shows the users first, changes nothing, and exits with 3, unless you pass --yes.";

/// The arguments of `rondo user create` and `rondo user set`. In these two commands `--admin` is an alias for
/// `--all-rights`; in all others it is an alias for `--admin-port`.
#[derive(clap::Args, Debug)]
pub(crate) struct UserArguments {
    /// The name: 1 to 64 of the characters A-Z a-z 0-9 . _ @ -
    #[arg(value_parser = parse_user)]
    name: String,
    /// Allow reading the keys of these keyspaces; * means all keyspaces
    #[arg(long, value_name = "KEYSPACE,…", value_delimiter = ',')]
    read: Vec<String>,
    /// Allow reading and writing the keys of these keyspaces; * means all keyspaces
    #[arg(long, value_name = "KEYSPACE,…", value_delimiter = ',')]
    write: Vec<String>,
    /// Allow monitoring the cluster: metrics, status, members
    #[arg(long)]
    monitor: bool,
    /// Allow a standby to copy these keyspaces; * means all keyspaces. A switch needs `rondo standby allow-switch`
    #[arg(long, value_name = "KEYSPACE,…", value_delimiter = ',')]
    copy: Vec<String>,
    /// Trust a standby like an admin: it gets all keys and the key of the certificate authority, and may switch
    #[arg(long)]
    standby: bool,
    /// Grant all rights
    #[arg(long = "all-rights", visible_alias = "admin")]
    admin: bool,
    /// The admin port of the node: HOST:PORT, a URL or the path of its socket [env: RONDO_ADMIN] [default: as reported
    /// by the node at --addr]
    #[arg(long, value_name = "ADDR", value_parser = parse_address)]
    admin_port: Option<AdminAddress>,
    /// The client address of the node, HOST:PORT; of several, the first that answers is used [env: RONDO_ADDR]
    /// [default: 127.0.0.1:7600]
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',')]
    addr: Vec<String>,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

impl UserArguments {
    fn has_rights(&self) -> bool {
        self.admin
            || self.monitor
            || self.standby
            || [&self.read, &self.write, &self.copy].iter().any(|names| !names.is_empty())
    }

    /// Sends the command that creates or changes the user.
    fn send_command<A: DeserializeOwned>(&self, route: &Route<RightsParams, A>) -> Result<Answered<A>, Failure> {
        let (name, read, write, copy) = (self.name.clone(), self.read.clone(), self.write.clone(), self.copy.clone());
        let params =
            RightsParams { name, admin: self.admin, monitor: self.monitor, standby: self.standby, copy, read, write };
        call(&find(self.admin_port.as_ref(), &self.addr)?, route, params)
    }
}

/// Runs `rondo user`.
pub(crate) fn user(command: UserCommand) -> Outcome {
    match command {
        UserCommand::Create(arguments) => create(&arguments),
        UserCommand::List(target) => list(&target),
        UserCommand::Set(arguments) => arguments.send_command(&SET_USER)?.show(arguments.json, |out, changed| {
            match arguments.has_rights() {
                true => writeln!(out, "{} has these rights and no others", arguments.name)?,
                false => writeln!(out, "{} has no rights any more", arguments.name)?,
            }
            changed.warning.iter().try_for_each(|warning| writeln!(out, "{warning}"))
        }),
        UserCommand::Suspend(NamedUser { name, target }) => suspend(&name, true, &target),
        UserCommand::Resume(NamedUser { name, target }) => suspend(&name, false, &target),
        UserCommand::Remove { name, yes, target } => remove(&name, yes, &target),
    }
}

fn create(arguments: &UserArguments) -> Outcome {
    let name = &arguments.name;
    let created = arguments.send_command(&CREATE_USER).map_err(|Failure { exit, message }| match exit {
        // The outcome is unknown. The user may have been created, but the response with its generated password never
        // arrived.
        Exit::Unknown => Failure::new(
            exit,
            format!(
                "{message}\n  if `rondo user list` shows {name}, its password was not received: remove the user and \
                 create it again"
            ),
        ),
        _ => Failure { exit, message },
    })?;
    created.show(arguments.json, |out, created| writeln!(out, "{}", created.password))?;
    if !arguments.json {
        let hint = format!(", and {name} has no rights yet: `rondo user set` grants them");
        eprint_line(format!(
            "this is the password of {name}; it is not shown again{}",
            if arguments.has_rights() { "" } else { &hint }
        ));
    }
    Ok(Exit::Done)
}

fn list(target: &AdminTarget) -> Outcome {
    target.send_command(&USERS, (), |out, access| {
        if access.anonymous {
            writeln!(
                out,
                "Clients without a login may do everything. `rondo user remove anonymous` requires a login."
            )?;
        }
        print_users(out, &access.users)
    })
}

fn remove(name: &str, yes: bool, target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    let reply = send(&admin, &REMOVE_USER, RemovalParams { name: name.to_owned(), yes })?;
    // Any other conflict is a line of text.
    if reply.http.status == 409 && reply.http.body.starts_with('{') {
        reply.body_as::<NeededConfirmation>()?.show(target.json, |out, needed| {
            writeln!(out, "{}", needed.error)?;
            print_users(out, &needed.users)?;
            print_anonymous(out, &needed.clients_without_login)?;
            writeln!(out, "Nothing has changed yet; pass --yes to apply it.")
        })?;
        return Ok(Exit::Refused);
    }
    reply.answer()?.show(target.json, |out, removed| match name {
        ANONYMOUS => writeln!(out, "The cluster is closed: each client needs a user and a password."),
        name => {
            writeln!(out, "{name} is removed")?;
            removed.warning.iter().try_for_each(|warning| writeln!(out, "{warning}"))
        }
    })
}

/// Asks a node whether the cluster accepts clients without a login, which then have all rights. Returns `None` if the
/// node does not report this.
pub(crate) fn lets_anonymous_in(admin: &AdminAddress) -> Option<bool> {
    Some(call(admin, &USERS, ()).ok()?.value.anonymous)
}

fn print_users(out: &mut dyn Write, users: &[ListedUser]) -> io::Result<()> {
    if users.is_empty() {
        return writeln!(out, "There are no users; `rondo user create` creates one.");
    }
    writeln!(out, "{}", Table::of(["user", "may"], users, |user| cells![user.name, rights_of(user)]))
}

/// Prints how many clients will be refused once the cluster requires a login.
fn print_anonymous(out: &mut dyn Write, nodes: &[AnonymousCount]) -> io::Result<()> {
    if nodes.iter().all(|node| node.clients == Some(0)) {
        return writeln!(out, "No client has connected without a login in the last hour.");
    }
    writeln!(out, "Clients without a login in the last hour (`rondo status --admin ADDR` lists those of one node):")?;
    writeln!(out, "{}", Table::of(["node", "clients"], nodes, |node| cells![node.node, or_unknown(node.clients)]))
}

/// The rights of a user in words.
pub(crate) fn rights_of(user: &ListedUser) -> String {
    if user.admin {
        return "do everything".to_owned();
    }
    let keyspaces = |verb: &str, names: &[String]| match names {
        [] => None,
        names if names.iter().any(|name| name == ALL_KEYSPACES) => Some(format!("{verb} all keyspaces")),
        names => Some(format!("{verb} {}", names.join(", "))),
    };
    let monitors = user.monitor.then(|| "monitor the cluster".to_owned());
    let standby = user.standby.then(|| "copy the cluster to a standby, with full trust".to_owned());
    let (copies, switches) = (keyspaces("copy", &user.copy), user.may_switch.then(|| "switch once".to_owned()));
    let rights = [keyspaces("write", &user.write), keyspaces("read", &user.read), monitors, standby, copies, switches];
    match rights.into_iter().flatten().collect::<Vec<_>>().as_slice() {
        [] => "do nothing".to_owned(),
        rights => rights.join("; "),
    }
}

/// Validates a user name by the same rules as the nodes.
pub(crate) fn parse_user(typed: &str) -> Result<String, String> {
    let allowed = format!("a name must have 1 to {USER_NAME_BYTES_MAX} of the characters A-Z a-z 0-9 . _ @ -");
    match typed.chars().find(|c| !c.is_ascii_alphanumeric() && !"._@-".contains(*c)) {
        Some(':') => Err(format!("a user name cannot contain a colon: {allowed}")),
        Some(other) => Err(format!("{other:?} is not allowed: {allowed}")),
        None if typed.is_empty() || USER_NAME_BYTES_MAX < typed.len() => Err(allowed),
        None => Ok(typed.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_cannot_log_in_is_refused_with_the_reason() {
        assert_eq!(parse_user("ada.l@shop-1_x").as_deref(), Ok("ada.l@shop-1_x"));
        for (typed, reason) in
            [("a:b", "colon"), ("josé", "'é'"), ("a b", "' '"), ("", "1 to 64"), (&"x".repeat(65), "1 to 64")]
        {
            let refused = parse_user(typed).expect_err(typed);
            assert!(refused.contains(reason) && refused.contains("A-Z a-z 0-9"), "{typed:?}: {refused}");
        }
    }

    #[test]
    fn rights_are_told_in_words() {
        let told = |admin, monitor, read: &[&str], write: &[&str]| {
            let [read, write] = [read, write].map(|names| names.iter().map(|name| (*name).to_owned()).collect());
            rights_of(&ListedUser { name: "x".to_owned(), admin, monitor, read, write, ..ListedUser::default() })
        };
        assert_eq!(told(true, false, &["a"], &[]), "do everything");
        assert_eq!(told(false, true, &["a", "b"], &["*"]), "write all keyspaces; read a, b; monitor the cluster");
        assert_eq!(told(false, false, &[], &[]), "do nothing");
    }
}
