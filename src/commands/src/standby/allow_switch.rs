//! `rondo standby allow-switch`: the consent of the primary's admin to one switch.

use std::path::PathBuf;

use rondo_common::admin_api::users::{ALLOW_SWITCH, SwitchConsent};
use rondo_common::exit::Outcome;

use super::read_text;
use crate::cluster::users::parse_user;
use crate::connection::admin_port::AdminTarget;

pub(super) const HELP: &str = "Example:
  rondo cluster ca --out ca.pem                    (at the standby)
  rondo standby allow-switch link --ca ca.pem      (at the primary)
  rondo standby switch                             (at the standby)
After the switch, the admins of the other cluster decide on the users and keys of this one. The consent ends with the switch, with
`rondo user set`, or with a consent for another user.";

#[derive(clap::Args, Debug)]
pub(crate) struct AllowSwitchArguments {
    /// The user of the standby's link, with the right --copy '*'
    #[arg(value_name = "USER", value_parser = parse_user)]
    name: String,
    /// The file that `rondo cluster ca` prints at the standby
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
}

pub(super) fn allow_switch(AllowSwitchArguments { name, ca }: AllowSwitchArguments, target: &AdminTarget) -> Outcome {
    target.send_command(&ALLOW_SWITCH, SwitchConsent { name, ca: read_text(&ca)? }, |out, user| {
        writeln!(out, "A standby that logs in as {} may take over once: run `rondo standby switch` there.", user.name)
    })
}
