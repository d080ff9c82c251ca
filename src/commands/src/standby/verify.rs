//! `rondo standby verify`: compares a standby with its primary while programs write.
//!
//! A key that differs is read at the primary, then at the standby once that claims to have come so far, and then at
//! the primary again. The standby's object must lie between the two.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use indicatif::HumanCount;
use rondo_common::admin_api::standby::SITE;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{counted, key_text, set_bytes};
use rondo_protocol::causality::Hlc;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::standby::compare::lacks;
use rondo_protocol::standby::limits::REPORT_INTERVAL;
use rondo_protocol::topology::site::SiteError;
use rondo_protocol::view::ConflictPolicy;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::comparison::{ComparisonProgress, KeyJudge, block_on};
use super::reader::{HeldObjects, SiteReader, connections_via};
use super::stall::StallTimer;
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client;
use crate::eprint_line;
use crate::limits::{COMPARISON_STALL_MAX, DIFFERENCES_SHOWN_MAX};
use crate::show;
use crate::transfer::ProgressFile;

pub(super) const HELP: &str = "Example, at the standby:
  RONDO_USER=link RONDO_PASSWORD=… RONDO_CACERT=ca.pem rondo standby verify
Reads a digest of every key from every member of both clusters, so the user needs the rights --copy (or --standby) and --monitor.
Exits with 6 if a key differs.";

#[derive(clap::Args, Debug)]
pub(crate) struct VerifyArguments {
    /// Continue an interrupted comparison, from its progress file in the current directory
    #[arg(long)]
    resume: bool,
}

struct Verification {
    primary: SiteReader,
    standby: SiteReader,
    found: Mutex<Differences>,
}

#[derive(Serialize, Deserialize, Default)]
struct Differences {
    count: u64,
    /// The first ones.
    shown: Vec<DifferingKey>,
}

#[derive(Serialize, Deserialize)]
struct DifferingKey {
    keyspace: String,
    key: Vec<u8>,
    /// The site that lacks a write.
    lacking: String,
}

/// The objects of some tokens, in the order in which they were read.
struct Readings<'a> {
    primary_before: &'a HeldObjects,
    standby: &'a HeldObjects,
    primary_after: &'a HeldObjects,
}

pub(super) fn verify(arguments: &VerifyArguments, target: &AdminTarget) -> Outcome {
    let site = target.call(&SITE, ())?.value;
    let connections = connections_via(&target.admin.find()?, http_client::login()?)?;
    let outcome = block_on(async {
        let mut standby = SiteReader::open(&connections, &[site.address]).await?;
        let own = standby.layout();
        let link =
            own.topology.site.link().ok_or_else(|| format!("{}: run this at the standby", SiteError::NoStandby))?;
        if link.has_lost_copies {
            return Err(SiteError::LostCopies.to_string());
        }
        if own.topology.site.is_copying() {
            return Err(SiteError::Copying.to_string());
        }
        let mut primary = SiteReader::open(&connections, &[&link.addresses[..], &link.learnt].concat()).await?;
        if primary.layout().topology.cluster_id != link.cluster_id {
            return Err(format!("another cluster answers at {}", link.name()));
        }
        primary.keyspaces.clone_from(&link.keyspaces);
        standby.keyspaces.clone_from(&link.keyspaces);
        // A new link begins a new copy.
        let name = format!("verify-{:016x}.progress", own.topology.cluster_id);
        let job = format!("{} {} {}", link.since, primary.layout().identity(), own.identity());
        let file = ProgressFile::new(name, job);
        Ok(compare(Verification { primary, standby, found: Mutex::default() }, &file, arguments.resume).await)
    });
    let (keys, earlier, Differences { count, shown }) = outcome??;
    let json_of = |DifferingKey { keyspace, key, lacking }: &DifferingKey| {
        set_bytes(json!({ "keyspace": keyspace, "lacking": lacking }), "key", key)
    };
    let first: Vec<Value> = shown.iter().map(json_of).collect();
    let object = json!({ "keys": keys, "differing": count, "first": first, "compared_earlier": earlier });
    show(target.json, &object, |out| {
        for DifferingKey { keyspace, key, lacking } in &shown {
            writeln!(out, "the {lacking} lacks a write of {} in {keyspace}", key_text(key))?;
        }
        if 0 < earlier {
            let earlier = counted(HumanCount(earlier), "key");
            writeln!(
                out,
                "For {earlier} the result is from before the interruption. Omit --resume to compare all again."
            )?;
        }
        match count {
            0 => writeln!(out, "The clusters agree. Keys compared, including deleted ones: {}.", HumanCount(keys)),
            _ => writeln!(
                out,
                "{} of {} keys differ. `rondo standby follow --discard` copies all again.",
                HumanCount(count),
                HumanCount(keys)
            ),
        }
    })?;
    Ok(if count == 0 { Exit::Done } else { Exit::Unwell })
}

/// Returns the number of the primary's keys, how many of them an interrupted command has read, and the differences.
async fn compare(
    verification: Verification,
    file: &ProgressFile,
    resumes: bool,
) -> Result<(u64, u64, Differences), Failure> {
    let (verification, mut progress) = (Arc::new(verification), ComparisonProgress::at_start());
    if !resumes {
        file.remove();
    } else if let Some(saved) = file.load()? {
        (progress, *verification.found()) = saved;
        eprint_line(format!("rondo: the comparison continues after {}", counted(HumanCount(progress.keys()), "key")));
    }
    let earlier = progress.keys();
    let save = |progress: &ComparisonProgress| {
        file.save((progress, &*verification.found())).unwrap_or_else(|error| file.warn(&error));
        Ok(())
    };
    let stopped = |why| Failure::new(Exit::Refused, format!("{why}\n  then repeat the command with --resume"));
    let keys = progress.compare(&verification, save).await.map_err(stopped)?.keys();
    file.remove();
    let found = std::mem::take(&mut *verification.found());
    Ok((keys, earlier, found))
}

impl KeyJudge for Verification {
    fn sites(&self) -> [&SiteReader; 2] {
        [&self.primary, &self.standby]
    }

    async fn judge(&self, tokens: TokenRange, prefixes: &[u64]) -> Result<Token, String> {
        let before = self.primary.objects(tokens, prefixes).await?;
        let held = self.standby.objects(TokenRange { last: before.upto, ..tokens }, prefixes).await?;
        // Most keys are not being written, so one reading of the primary is enough.
        let first = Readings { primary_before: &before, standby: &held, primary_after: &before };
        if self.differences(&first, held.upto).is_empty() {
            return Ok(held.upto);
        }
        self.await_copy_of(before.wall).await?;
        let held = self.standby.objects(TokenRange { last: held.upto, ..tokens }, prefixes).await?;
        let after = self.primary.objects(TokenRange { last: held.upto, ..tokens }, prefixes).await?;
        let second = Readings { primary_before: &before, standby: &held, primary_after: &after };
        let differences = self.differences(&second, after.upto);
        let found = &mut *self.found();
        found.count += differences.len() as u64;
        found.shown.extend(differences.into_iter().take(DIFFERENCES_SHOWN_MAX - found.shown.len()));
        Ok(after.upto)
    }
}

impl Readings<'_> {
    /// The site that lacks a write of `key`, if any.
    fn lacking_site(&self, key: &ObjectKey, policy: ConflictPolicy) -> Option<&'static str> {
        let Readings { primary_before, standby, primary_after } = *self;
        let now = primary_after.wall.max(standby.wall);
        let is_behind = |one: &HeldObjects, other: &HeldObjects| {
            other.objects.get(key).is_some_and(|other| lacks(one.objects.get(key), other, policy, now))
        };
        if is_behind(standby, primary_before) && is_behind(standby, primary_after) {
            Some("standby")
        } else {
            is_behind(primary_after, standby).then_some("primary")
        }
    }
}

impl Verification {
    fn found(&self) -> MutexGuard<'_, Differences> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn differences(&self, readings: &Readings<'_>, upto: Token) -> Vec<DifferingKey> {
        let layout = self.primary.layout();
        let keys: BTreeSet<&ObjectKey> =
            readings.primary_before.objects.keys().chain(readings.standby.objects.keys()).collect();
        let differing = |key: &ObjectKey| {
            let keyspace = String::from_utf8_lossy(key.keyspace());
            let lacking = readings.lacking_site(key, layout.topology.keyspace(&keyspace)?.policy)?;
            Some(DifferingKey { keyspace: keyspace.into(), key: key.key().to_vec(), lacking: lacking.to_owned() })
        };
        keys.into_iter().filter(|key| key.token() <= upto).filter_map(differing).collect()
    }

    /// Waits until the standby has come as far as `time`, for as long as it advances.
    async fn await_copy_of(&self, time: Hlc) -> Result<(), String> {
        let mut progress = StallTimer::new(COMPARISON_STALL_MAX);
        loop {
            let as_of = self.standby.as_of().await;
            let reached = as_of.as_ref().map_or(Hlc(0), |as_of| *as_of);
            if time <= reached {
                return Ok(());
            }
            if progress.is_stalled(reached, Instant::now()) {
                as_of?;
                return Err("the standby is too far behind to be compared; `rondo standby status` says why".to_owned());
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }
}
