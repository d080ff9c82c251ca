//! The text of `rondo --help`, which lists the commands in groups.

use clap::builder::{StyledStr, Styles};

/// Each heading, and its commands in their order.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run", &["serve", "dev", "config"]),
    ("Keys", &["put", "get", "add", "delete", "keys", "watch", "lock", "batch", "import", "export"]),
    ("Look", &["status", "top", "slow", "clients", "hotkeys", "bigkeys", "ring", "audit", "ping", "health"]),
    ("Manage", &["cluster", "keyspace", "user", "quota", "log-level"]),
    ("Protect", &["backup", "standby", "scrub", "repair", "damage", "engine"]),
    ("Shell", &["completions"]),
];

/// A template for clap that has the subcommands of `command` in [`GROUPS`].
pub(super) fn template(command: &clap::Command) -> String {
    let styles = Styles::default();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in names {
            let about = command.find_subcommand(name).and_then(clap::Command::get_about).map(StyledStr::to_string);
            template += &format!("  {literal}{name:<11}{literal:#}  {}\n", about.unwrap_or_default());
        }
    }
    template + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}
