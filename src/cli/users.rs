//! `rondo user`: manages the users of the cluster and their rights.

use std::io::{self, Write};

use rondo_protocol::access::{ALL_KEYSPACES, ANONYMOUS};
use rondo_protocol::limits::USER_NAME_BYTES_MAX;
use serde_json::{Value, json};

use super::admin_port::find;
use super::text::parse_address;
use super::{AdminTarget, Exit, Failure, Fields, Outcome, Table, eprint_line, show};
use crate::cli::http_client::{self, AdminAddress, HttpAnswer};
use crate::http_server::USERS_PATH;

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
        self.admin || self.monitor || !self.read.is_empty() || !self.write.is_empty()
    }

    /// Sends the command that creates or changes the user.
    fn order(&self, what: &str) -> Result<Value, Failure> {
        let order = json!({
            "do": what, "name": self.name, "admin": self.admin, "monitor": self.monitor, "read": self.read, "write": self.write,
        });
        let admin = find(self.admin_port.as_ref(), &self.addr)?;
        known(&admin, http_client::post(&admin, USERS_PATH, &order)?)
            .and_then(|answer| http_client::outcome_of(&admin, &answer))
    }
}

/// Runs `rondo user`.
pub(crate) fn user(command: UserCommand) -> Outcome {
    match command {
        UserCommand::Create(arguments) => create(&arguments),
        UserCommand::List(target) => list(&target),
        UserCommand::Set(arguments) => {
            let done = arguments.order("set")?;
            show(arguments.json, &done, |out| match arguments.has_rights() {
                true => writeln!(out, "{} has these rights and no others", arguments.name),
                false => writeln!(out, "{} has no rights any more", arguments.name),
            })
        }
        UserCommand::Remove { name, yes, target } => remove(&name, yes, &target),
    }
}

fn create(arguments: &UserArguments) -> Outcome {
    let name = &arguments.name;
    let created = arguments.order("create").map_err(|Failure { exit, message }| match exit {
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
    show(arguments.json, &created, |out| writeln!(out, "{}", created.text("password")))?;
    if !arguments.json {
        let hint = format!(", and {name} has no rights yet: `rondo user set` grants them");
        eprint_line(format!(
            "this is the password of {name}; it is not shown again{}",
            if arguments.has_rights() { "" } else { &hint }
        ));
        if created["is_first"] == true {
            eprint_line("this is the first user: from now on no node can be downgraded to a version without users");
        }
    }
    Ok(Exit::Done)
}

fn list(target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    let access = http_client::json_of(&admin, known(&admin, http_client::get(&admin, USERS_PATH)?)?)?;
    show(target.json, &access, |out| {
        if access["anonymous"] == true {
            writeln!(
                out,
                "Clients without a login may do everything. `rondo user remove anonymous` requires a login."
            )?;
        }
        print_users(out, access.list("users"))
    })
}

fn remove(name: &str, yes: bool, target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    let order = json!({ "do": "remove", "name": name, "yes": yes });
    let answer = known(&admin, http_client::post(&admin, USERS_PATH, &order)?)?;
    let refusal: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    if answer.status == 409 && refusal["needs"] == "yes" {
        show(target.json, &refusal, |out| {
            writeln!(out, "{}", refusal.text("error"))?;
            print_users(out, refusal.list("users"))?;
            print_anonymous(out, refusal.list("clients_without_login"))?;
            writeln!(out, "Nothing has changed yet; pass --yes to apply it.")
        })?;
        return Ok(Exit::Refused);
    }
    let done = http_client::outcome_of(&admin, &answer)?;
    show(target.json, &done, |out| match name {
        ANONYMOUS => writeln!(out, "The cluster is closed: each client needs a user and a password."),
        name => writeln!(out, "{name} is removed"),
    })
}

/// Asks a node whether the cluster accepts clients without a login, which then have all rights. Returns `None` if the
/// node does not report this.
pub(super) fn lets_anonymous_in(admin: &AdminAddress) -> Option<bool> {
    http_client::get_json(admin, USERS_PATH).ok()?["anonymous"].as_bool()
}

/// Fails if the answer comes from a version of rondo that does not support users.
pub(super) fn known(admin: &AdminAddress, answer: HttpAnswer) -> Result<HttpAnswer, Failure> {
    // An older version returns its generic 404 page. A version that supports users returns JSON, or a 404 that names
    // what was not found.
    if answer.status == 404 && answer.body.starts_with("rondo\n") {
        let what = format!("{admin} runs a version that does not support users: upgrade all nodes first");
        return Err(Failure::new(Exit::Refused, what));
    }
    Ok(answer)
}

fn print_users(out: &mut dyn Write, users: &[Value]) -> io::Result<()> {
    if users.is_empty() {
        return writeln!(out, "There are no users; `rondo user create` creates one.");
    }
    let mut table = Table::new(["user", "may"]);
    for user in users {
        table.add_row([user.text("name").to_owned(), rights_of(user)]);
    }
    writeln!(out, "{table}")
}

/// Prints how many clients will be refused once the cluster requires a login.
fn print_anonymous(out: &mut dyn Write, nodes: &[Value]) -> io::Result<()> {
    if nodes.iter().all(|node| node["clients"] == 0) {
        return writeln!(out, "No client has connected without a login in the last hour.");
    }
    writeln!(out, "Clients without a login in the last hour (`rondo status --admin ADDR` lists those of one node):")?;
    let mut table = Table::new(["node", "clients"]);
    for node in nodes {
        // Older nodes do not report the number of clients.
        let clients = node["clients"].as_u64().map_or_else(|| "not known".to_owned(), |clients| clients.to_string());
        table.add_row([node.text("node").to_owned(), clients]);
    }
    writeln!(out, "{table}")
}

/// The rights of a user in words.
fn rights_of(user: &Value) -> String {
    if user["admin"] == true {
        return "do everything".to_owned();
    }
    let keyspaces = |verb: &str, names: Vec<&str>| match names.as_slice() {
        [] => None,
        names if names.contains(&ALL_KEYSPACES) => Some(format!("{verb} all keyspaces")),
        names => Some(format!("{verb} {}", names.join(", "))),
    };
    let monitors = (user["monitor"] == true).then(|| "monitor the cluster".to_owned());
    let rights = [keyspaces("write", user.words("write")), keyspaces("read", user.words("read")), monitors];
    match rights.into_iter().flatten().collect::<Vec<_>>().as_slice() {
        [] => "do nothing".to_owned(),
        rights => rights.join("; "),
    }
}

/// Validates a user name by the same rules as the nodes.
fn parse_user(typed: &str) -> Result<String, String> {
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
        let told = |user: Value| rights_of(&user);
        assert_eq!(told(json!({ "admin": true, "read": ["a"] })), "do everything");
        assert_eq!(
            told(json!({ "read": ["a", "b"], "write": ["*"], "monitor": true })),
            "write all keyspaces; read a, b; monitor the cluster"
        );
        assert_eq!(told(json!({ "name": "x", "read": [], "write": [] })), "do nothing");
    }
}
