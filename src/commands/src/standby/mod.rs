//! `rondo standby`: links two clusters, shows how far the standby is, and changes their roles.
//!
//! Each command goes to the cluster whose role changes. `verify` and `rejoin` read both clusters themselves.

mod allow_switch;
mod backups;
mod comparison;
mod reader;
mod rejoin;
mod stall;
mod unsent_files;
mod user_changes;
mod verify;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rondo_command_line::{expand_home, read_text_file};
use rondo_common::admin_api::standby::{
    DETACH, DetachParams, FOLLOW, FORGET, FollowParams, LIMIT, LIMIT_RATE, LimitParams, LimitRateParams, PROMOTE,
    PromoteParams, SITE, SWITCH, SiteReport, SwitchParams,
};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{parse_time, time_text, ttl_word};
use rondo_protocol::standby::limits::{
    CLOCK_WAIT_MAX, HURRIED_INTERVAL, PAUSE_MAX, SWITCH_LAG_MAX, SWITCH_WITHIN, UNDATED_COPY_MILLIS,
};

use super::cluster::quotas::parse_size;
use super::cluster::users::parse_user;
use super::connection::admin_client::{Answered, call};
use super::connection::admin_port::{AdminTarget, NodeParams};
use super::connection::http_client::{AdminAddress, check_private};
use super::transfer::bad_input;
use crate::eprint_line;
use crate::limits::{ADMIN_COMMAND_BYTES_MAX, SITE_CHANGE_WITHIN, TERMS_SHOWN};

/// The subcommands of `rondo standby`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum StandbyCommand {
    /// Make this cluster a standby of another one, or give its link a new address or login
    #[command(after_help = FOLLOW_HELP)]
    Follow(NodeParams<FollowArguments>),
    /// Show the role of this cluster, and how far the standby is
    #[command(after_help = STATUS_HELP)]
    Status(AdminTarget),
    /// Compare this standby with its primary while both serve
    #[command(after_help = verify::HELP)]
    Verify(NodeParams<verify::VerifyArguments>),
    /// Allow one switch to a standby whose user may only copy
    #[command(after_help = allow_switch::HELP)]
    AllowSwitch(NodeParams<allow_switch::AllowSwitchArguments>),
    /// Exchange the roles of this standby and its primary, and lose nothing
    #[command(after_help = SWITCH_HELP)]
    Switch(NodeParams<SwitchArguments>),
    /// Make this standby the primary without the former one, after a disaster
    #[command(after_help = PROMOTE_HELP)]
    Promote(NodeParams<PromoteArguments>),
    /// Make this standby a separate cluster that takes writes, for a drill or as a copy; production goes on
    #[command(after_help = DETACH_HELP)]
    Detach(NodeParams<DetachArguments>),
    /// Save the writes that only this former primary has, and make it a standby of the new one
    #[command(after_help = rejoin::HELP)]
    Rejoin(NodeParams<rejoin::RejoinArguments>),
    /// Stop keeping deletes for a standby that is gone for good
    #[command(
        after_help = "Example, at the primary:\n  rondo standby forget 10.1.0.1:7600\nA standby that still runs stops copying, until `rondo standby follow` is repeated there."
    )]
    Forget(NodeParams<NamedStandby>),
    /// Limit how long a primary keeps deletes for an absent standby, or how fast a standby copies
    #[command(after_help = LIMIT_HELP)]
    Limit(NodeParams<LimitArguments>),
}

const FOLLOW_HELP: &str = "Examples:
  rondo user create link --copy '*' > link.password       (at the primary)
  rondo cluster ca --out primary.pem                      (at the primary)
  rondo standby follow 10.0.0.1 --user link --password-file link.password --ca primary.pem
  rondo standby follow 127.0.0.1:7600 --addr 127.0.0.1:7800 --keyspace carts
The keyspaces, users and quotas of this cluster are replaced by those of the primary, so later commands need a login of the primary.
`rondo cluster ca` here then prints the CA file for both sites. The command ends when the copy has begun.";

const STATUS_HELP: &str = "Examples:
  rondo standby status
  until rondo standby status; do sleep 1; done
Exits with 6 during the first copy, and if a standby is a minute behind or does not advance.";

const SWITCH_HELP: &str = "Example, at the standby:
  rondo standby switch
The primary pauses its writes, this cluster catches up and takes over, and the primary follows it. All members of the primary must
run. If the switch fails, the primary goes on. A link whose user may only copy needs `rondo standby allow-switch` at the primary.";

const PROMOTE_HELP: &str = "Example, at the standby:
  rondo standby promote
The former primary stops taking writes as soon as it reaches this cluster. What programs write there until then is not copied, and
`rondo standby rejoin` saves it.";

const DETACH_HELP: &str = "Examples, at the standby:
  rondo standby detach
  rondo standby follow 10.0.0.1 --discard --even-if-promoted      (ends the drill, and drops its writes)
The primary forgets this standby, and goes on. Programs that list both sites stay with it. To use this cluster, list only it.";

const LIMIT_HELP: &str = "Examples:
  rondo standby limit --hold 12h      (at the primary)
  rondo standby limit --rate 50MB     (at the standby)
  rondo standby limit --rate none
The hold also applies to the standbys that follow already, whatever hold they have asked for. A standby that is away for longer is
given up, and needs a new copy. Each site keeps its own limits through a switch.";

/// How to reach the primary.
#[derive(clap::Args, Debug)]
pub(crate) struct PrimaryArguments {
    /// Client addresses of the primary, HOST or HOST:PORT: nodes, a name with several addresses, or a TCP load balancer
    #[arg(value_name = "PRIMARY,…", value_delimiter = ',', required = true)]
    addresses: Vec<String>,
    /// A user of the primary with the right --copy or --standby
    #[arg(long, value_name = "NAME", value_parser = parse_user, requires = "password_file")]
    user: Option<String>,
    /// The file with the password of that user
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// The file that `rondo cluster ca` prints at the primary, or the CA file of its tls-cert; needed unless the primary runs on the same machine
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// How long the primary keeps deletes while this standby is away; a longer absence needs a new copy [default: 3d]
    #[arg(long, value_name = "TIME", value_parser = parse_hold)]
    hold: Option<u32>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct FollowArguments {
    #[command(flatten)]
    primary: PrimaryArguments,
    /// Follow only these keyspaces; such a standby cannot switch [default: all]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    keyspace: Vec<String>,
    /// Drop all keys that this cluster has
    #[arg(long)]
    discard: bool,
    /// Drop them although this cluster was promoted, and may be the only one with its writes
    #[arg(long, requires = "discard")]
    even_if_promoted: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct SwitchArguments {
    /// The client addresses at which the former primary will reach this cluster [default: the advertised ones]
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',')]
    reached_at: Vec<String>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct PromoteArguments {
    /// Take over although the primary answers
    #[arg(long)]
    even_if_alive: bool,
    /// Take over although the first copy has not ended, or copies were lost
    #[arg(long)]
    even_if_incomplete: bool,
    /// Take over although the primary's clocks were far ahead, so that fencing numbers may fall
    #[arg(long)]
    even_if_clocks_differ: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct DetachArguments {
    /// Detach although the first copy has not ended, or copies were lost
    #[arg(long)]
    even_if_incomplete: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct NamedStandby {
    /// The address or the cluster ID that `rondo standby status` shows
    #[arg(value_name = "STANDBY")]
    name: String,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct LimitArguments {
    /// The longest hold that a standby gets, or `none`
    #[arg(long, value_name = "TIME", value_parser = parse_limit)]
    hold: Option<LimitParams>,
    /// The most bytes a second that all nodes of this cluster take from their primary, after compression, or `none`
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<LimitRateParams>,
}

pub(crate) fn run(command: StandbyCommand) -> Outcome {
    let warning = backups::warning_for(&command);
    perform(command).inspect(|_| warning.into_iter().for_each(crate::eprint_line))
}

fn perform(command: StandbyCommand) -> Outcome {
    match command {
        StandbyCommand::AllowSwitch(NodeParams { params, target }) => allow_switch::allow_switch(params, &target),
        StandbyCommand::Follow(NodeParams { params, target }) => follow(params, &target),
        StandbyCommand::Status(target) => {
            let site = target.call(&SITE, ())?;
            site.show(target.json, print_site)?;
            Ok(if site.value.is_well { Exit::Done } else { Exit::Unwell })
        }
        StandbyCommand::Verify(NodeParams { params, target }) => verify::verify(&params, &target),
        StandbyCommand::Switch(NodeParams { params, target }) => switch(params, &target),
        StandbyCommand::Promote(NodeParams { params, target }) => promote(&params, &target),
        StandbyCommand::Detach(NodeParams { params, target }) => detach(&params, &target),
        StandbyCommand::Rejoin(NodeParams { params, target }) => rejoin::rejoin(&params, &target),
        StandbyCommand::Forget(NodeParams { params, target }) => target.send_command(&FORGET, params.name, print_site),
        StandbyCommand::Limit(NodeParams { params, target }) => match (params.hold, params.rate) {
            (Some(hold), _) => target.send_command(&LIMIT, hold, print_site),
            (None, rate) => target.send_command(&LIMIT_RATE, rate.expect("one of the flags is required"), print_site),
        },
    }
}

impl PrimaryArguments {
    /// The request for the node at `admin`, unless its password would travel there in plain.
    fn params(&self, admin: &AdminAddress) -> Result<FollowParams, Failure> {
        let password = self.password_file.as_deref().map(read_text).transpose()?;
        if password.is_some() {
            check_private(admin)?;
        }
        Ok(FollowParams {
            addresses: self.addresses.clone(),
            login: self.user.as_ref().zip(password).map(|(user, password)| format!("{user}:{password}")),
            ca: self.ca.as_deref().map(read_text).transpose()?,
            hold_seconds: self.hold,
            ..FollowParams::default()
        })
    }
}

/// Reads a small text file, without the whitespace around it.
fn read_text(path: &Path) -> Result<String, Failure> {
    let unusable = |why: &dyn std::fmt::Display| bad_input(format!("cannot use {}: {why}", path.display()));
    let file = expand_home(path).map_err(bad_input)?;
    let text = read_text_file(&file, ADMIN_COMMAND_BYTES_MAX / 2).map_err(|error| unusable(&error))?;
    match text.trim() {
        "" => Err(unusable(&"it is empty")),
        text => Ok(text.to_owned()),
    }
}

fn parse_hold(typed: &str) -> Result<u32, String> {
    let seconds = u32::try_from(parse_time(typed)?.as_secs()).ok().filter(|seconds| *seconds != 0);
    seconds.ok_or_else(|| "the hold must be between 1s and 49710d".to_owned())
}

fn parse_limit(typed: &str) -> Result<LimitParams, String> {
    let hold_seconds = if typed == "none" { None } else { Some(parse_hold(typed)?) };
    Ok(LimitParams { hold_seconds })
}

fn parse_rate(typed: &str) -> Result<LimitRateParams, String> {
    let bytes_per_second = if typed == "none" { None } else { Some(parse_size(typed.trim_end_matches("/s"))?) };
    Ok(LimitRateParams { bytes_per_second })
}

fn print_site(out: &mut dyn Write, site: &SiteReport) -> io::Result<()> {
    if site.role == "primary" {
        writeln!(
            out,
            "This cluster is the primary{}.",
            if site.links.is_empty() { ", and has no standby" } else { "" }
        )?;
    }
    site.sentences.iter().chain(&site.notes).try_for_each(|sentence| writeln!(out, "{sentence}"))?;
    if let Some(seconds) = site.hold_max_seconds {
        let limit = ttl_word(Some(Duration::from_secs(seconds.into())));
        writeln!(out, "As a primary, this cluster keeps deletes for an absent standby for at most {limit}.")?;
    }
    if let Some(rate) = site.copy_bytes_per_second_max {
        writeln!(out, "As a standby, this cluster copies at most {} a second.", indicatif::DecimalBytes(rate))?;
    }
    let dated = site.terms.iter().filter_map(|term| Some((term, time_text(term.began_unix_ms?))));
    for (term, began) in dated.rev().take(TERMS_SHOWN).collect::<Vec<_>>().into_iter().rev() {
        let primary = if term.primary == site.cluster_id { "this cluster" } else { &term.primary };
        writeln!(out, "Term {}: {primary} since {began}, by a {}.", term.number, term.cause)?;
    }
    match site.missing_from_unix_ms {
        Some(0) => writeln!(out, "It was promoted with an incomplete copy: keys of any age may be missing."),
        Some(UNDATED_COPY_MILLIS) => {
            writeln!(out, "It was promoted with a copy that no trusted clock has dated: any write may be missing.")
        }
        Some(time) => writeln!(
            out,
            "It was promoted: writes that the former primary acknowledged from {} on may be missing, and so may earlier \
             ones that no majority of their replicas held.",
            time_text(time)
        ),
        None => Ok(()),
    }
}

fn follow(
    FollowArguments { primary, keyspace, discard, even_if_promoted }: FollowArguments,
    target: &AdminTarget,
) -> Outcome {
    let admin = target.admin.find()?;
    let params = FollowParams { keyspaces: keyspace, discard, even_if_promoted, ..primary.params(&admin)? };
    call(&admin, &FOLLOW, params)?.show(target.json, print_site)
}

fn switch(SwitchArguments { reached_at }: SwitchArguments, target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    let begun = call(&admin, &SWITCH, SwitchParams { addresses: reached_at })?;
    begun.value.notes.iter().for_each(|note| eprint_line(format!("rondo: {note}")));
    let site = await_role(&admin, SWITCH_WITHIN + PAUSE_MAX + SITE_CHANGE_WITHIN)?;
    if site.value.takes_writes {
        return site.show(target.json, |out, site| {
            let former = site.links.iter().flat_map(|link| &link.addresses).next().map_or("", String::as_str);
            writeln!(
                out,
                "This cluster is the primary, and has every write. The former one at {former} is its standby."
            )
        });
    }
    Err(Failure::new(
        Exit::Refused,
        format!(
            "no switch has happened, and the primary goes on: it needs all members of the primary, and a standby that is \
             less than {SWITCH_LAG_MAX:?} behind. A clock that has left timestamps in the future prevents it too: \
             `rondo status` at the primary names that node\n  {}",
            site.value.sentences.join("\n  ")
        ),
    ))
}

fn promote(arguments: &PromoteArguments, target: &AdminTarget) -> Outcome {
    let PromoteArguments { even_if_alive, even_if_incomplete, even_if_clocks_differ } = *arguments;
    let admin = target.admin.find()?;
    let begun = call(&admin, &PROMOTE, PromoteParams { even_if_alive, even_if_incomplete, even_if_clocks_differ })?;
    begun.value.notes.iter().for_each(|note| eprint_line(format!("rondo: {note}")));
    await_role(&admin, CLOCK_WAIT_MAX + SITE_CHANGE_WITHIN)?.show(target.json, print_site)
}

fn detach(arguments: &DetachArguments, target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    call(&admin, &DETACH, DetachParams { even_if_incomplete: arguments.even_if_incomplete })?;
    await_role(&admin, CLOCK_WAIT_MAX + SITE_CHANGE_WITHIN)?.show(target.json, print_site)
}

/// Waits until the cluster takes writes, or is a mere standby again.
fn await_role(admin: &AdminAddress, within: Duration) -> Result<Answered<SiteReport>, Failure> {
    let began = Instant::now();
    loop {
        let state = match call(admin, &SITE, ()) {
            Ok(site) if site.value.takes_writes || site.value.role == "standby" => return Ok(site),
            Ok(site) => site.value.sentences.join(" "),
            Err(failure) => failure.message,
        };
        if within <= began.elapsed() {
            let what = format!(
                "this cluster takes no writes yet, and may still take over: watch `rondo standby status`\n  {state}"
            );
            return Err(Failure::new(Exit::Unknown, what));
        }
        std::thread::sleep(HURRIED_INTERVAL);
    }
}
