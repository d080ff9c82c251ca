//! `rondo standby rejoin`: fences a former primary, saves the writes that only it has, and makes it a standby.
//!
//! Its keys are dropped only when the files are durable. After a failure it stays fenced, and the command can be repeated.
//! It continues an interrupted comparison only in the same epoch of this cluster: in a later one, the cluster may have
//! taken writes to keys that are compared already.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use indicatif::HumanCount;
use rondo_common::admin_api::keyspaces::KeyspaceParams;
use rondo_common::admin_api::standby::{FENCE, FOLLOW, FollowParams, SITE};
use rondo_common::config::keyspaces::{level_word, policy_word, quorum_word};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::site_connections::{SiteConnections, ask_site, link_login};
use rondo_common::text::{counted, ttl_word};
use rondo_protocol::causality::Hlc;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::standby::compare::live_values;
use rondo_protocol::standby::rights::LinkRight;
use rondo_protocol::standby::unsent::{UnsentRules, version_time};
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::history::{KnownSite, SiteHistory};
use rondo_protocol::topology::site::LinkLogin;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::comparison::{ComparisonProgress, KeyJudge, block_on};
use super::reader::{SiteReader, connections_via};
use super::unsent_files::{SavedFile, UnsentFiles};
use super::user_changes::user_changes;
use super::{PrimaryArguments, print_site};
use crate::connection::admin_client::call;
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client;
use crate::connection::target::node_addresses;
use crate::eprint_line;
use crate::show;
use crate::transfer::saved_write::{KEYSPACES_FILE, KeyState, PROGRESS_FILE, SavedWrite};
use crate::transfer::{ExpiringValue, ProgressFile, bad_input};

pub(super) const HELP: &str = "Example, at the former primary:
  rondo standby rejoin 10.1.0.1 --save unsent --user link --password-file link.password --ca ca.pem
The directory gets files of JSON lines, each with a write and the state of its key at the new primary. Nothing of them is applied:
  missing/KEYSPACE.jsonl            values that the new primary lacks
  deleted/KEYSPACE.jsonl            deletes that it lacks
  conflicts/KEYSPACE.jsonl          values that it lacks, of keys that it has written too
  doubtful/KEYSPACE.jsonl           values that it lacks, and may have deleted
  replaced/KEYSPACE.jsonl           values that it may have never had, and has overwritten or deleted
  copied/KEYSPACE.jsonl             values that it had, and has overwritten or deleted
  doubtful-deletes/KEYSPACE.jsonl   deletes of keys that it has written since, or that this cluster may have deleted long ago
Then this cluster drops its keys, and copies those of the new primary. `rondo import DIR` there applies the first two kinds.";

#[derive(clap::Args, Debug)]
pub(crate) struct RejoinArguments {
    #[command(flatten)]
    primary: PrimaryArguments,
    /// A new or empty directory for the writes that only this cluster has
    #[arg(long, value_name = "DIR")]
    save: PathBuf,
    /// Continue an interrupted command with the same directory
    #[arg(long)]
    resume: bool,
}

struct UnsentWrites {
    former: SiteReader,
    primary: SiteReader,
    /// The history of the new primary.
    history: SiteHistory,
    directory: PathBuf,
    files: Mutex<UnsentFiles>,
}

#[derive(Serialize, Deserialize)]
struct RejoinProgress<C> {
    /// The epoch of the former primary.
    epoch: u64,
    comparison: C,
    files: Vec<SavedFile>,
}

struct UnsentOutcome {
    files: Vec<SavedFile>,
    lost_keyspaces: Vec<String>,
    lost_users: Vec<String>,
    user_changes: Vec<String>,
}

pub(super) fn rejoin(arguments: &RejoinArguments, target: &AdminTarget) -> Outcome {
    let admin = target.admin.find()?;
    let params = arguments.primary.params(&admin)?;
    let (site, addresses) = (call(&admin, &SITE, ())?.value, node_addresses(&params.addresses)?);
    let (link, ca) = (LinkLogin(params.login.clone().unwrap_or_default()), params.ca.as_deref().unwrap_or_default());
    let (of_link, of_operator) = (link_login(&link, ca).map_err(bad_input)?, http_client::login()?);
    let here = connections_via(&admin, if of_operator.user().is_some() { of_operator } else { of_link })?;
    let open = async || {
        // Each `block_on` has a runtime of its own, which the connections do not outlive.
        let (here, there) =
            (Arc::new(here.with_same_trust()), SiteConnections::introduced_by(&link, ca, &addresses).await?);
        let former = SiteReader::open(&here, std::slice::from_ref(&site.address)).await?;
        let primary = SiteReader::open(&Arc::new(there), &addresses).await?;
        Ok::<_, String>((former, primary))
    };
    let (even_if_promoted, keyspaces, theirs) = block_on(async {
        let (former, primary) = open().await?;
        let (own, other) = (&former.layout().topology, &primary.layout().topology);
        let history = history_of(own, own, std::slice::from_ref(&site.address)).await;
        let theirs = history_of(own, other, &addresses).await;
        own.check_rejoin(&history, other, &theirs).map_err(|error| error.to_string())?;
        let keyspaces = own.rejoined_keyspaces(&history);
        LinkRight::of_login(&other.access, &link).check_keyspaces(&keyspaces).map_err(|why| why.to_string())?;
        Ok((own.is_promoted_beside(other), keyspaces, theirs))
    })?;
    let directory = prepare(&arguments.save, arguments.resume)?;
    if site.role == "primary" || site.role == "paused" {
        call(&admin, &FENCE, ())?;
    }
    let stays = |failure: Failure| {
        let remedy = if failure.exit == Exit::BadInput { "an empty directory" } else { "--resume" };
        let state = "this cluster keeps its keys, and takes no writes";
        Failure { message: format!("{}\n  {state}: repeat the command with {remedy}", failure.message), ..failure }
    };
    // A second standby keeps the hold that it was given.
    let own_hold = site.links.first().filter(|_| site.role == "standby").map(|link| link.hold_seconds);
    let hold_seconds = params.hold_seconds.or(own_hold);
    let saved = block_on(async {
        let (former, mut primary) = open().await?;
        primary.keyspaces.clone_from(&keyspaces);
        Ok(save_unsent(former, (primary, theirs), &directory).await)
    });
    let (UnsentOutcome { files, lost_keyspaces, lost_users, user_changes }, progress) =
        saved.flatten().map_err(stays)?;
    let site =
        call(&admin, &FOLLOW, FollowParams { discard: true, even_if_promoted, keyspaces, hold_seconds, ..params })
            .map_err(|failure| match failure.exit {
                Exit::Unknown => Failure {
                    message: format!("{}\n  keep {}: it is complete", failure.message, arguments.save.display()),
                    ..failure
                },
                _ => stays(failure),
            })?;
    progress.remove();
    let path_of = |file: &SavedFile| file.path_in(&directory).display().to_string();
    let json_of = |file: &SavedFile| json!({ "file": path_of(file), "kind": file.kind.directory(), "keys": file.keys });
    let saved: Vec<Value> = files.iter().map(json_of).collect();
    let object = json!({ "saved": saved, "lost_keyspaces": lost_keyspaces, "lost_users": lost_users, "user_changes": user_changes, "site": site.json });
    show(target.json, &object, |out| {
        for file @ SavedFile { kind, keys, .. } in &files {
            writeln!(out, "{}: {}", path_of(file), counted(keys, "key"))?;
            kind.warning().map_or(Ok(()), |warning| writeln!(out, "  {warning}"))?;
        }
        if files.is_empty() {
            writeln!(out, "The new primary has every write of this cluster, or a later one that replaces it.")?;
        }
        for name in &lost_keyspaces {
            writeln!(out, "The new primary has no keyspace {name}. The import creates it, with the same settings.")?;
        }
        if !lost_keyspaces.is_empty() || files.iter().any(|file| file.kind.warning().is_none()) {
            let place = arguments.save.display();
            writeln!(
                out,
                "`rondo import {place}` at the new primary applies what it lacks, and leaves changed keys alone."
            )?;
        }
        user_changes.iter().try_for_each(|change| writeln!(out, "{change}"))?;
        print_site(out, &site.value)
    })
}

/// The history that the site with the topology `site` reports at `addresses` to the cluster `own`. If no node answers,
/// it is the history that `site` shows.
async fn history_of(own: &Topology, site: &Topology, addresses: &[String]) -> SiteHistory {
    let asked = ask_site(own, KnownSite { cluster_id: site.cluster_id, addresses: addresses.to_vec() }).await;
    asked.map_or_else(|| site.history(), |standing| standing.history)
}

/// The settings with which `rondo import` creates a keyspace that only the former primary has.
fn params_of(former: &Topology, keyspace: &Keyspace) -> KeyspaceParams {
    let has_levels = keyspace.policy != ConflictPolicy::Register;
    KeyspaceParams {
        name: keyspace.name.clone(),
        policy: Some(policy_word(keyspace.policy).to_owned()),
        replicas: Some(keyspace.replicas),
        read: Some(level_word(keyspace.read)).filter(|read| has_levels || read == "one"),
        write: has_levels.then(|| level_word(keyspace.write)),
        quorum: has_levels.then(|| quorum_word(keyspace.quorum).to_owned()),
        ttl: keyspace.ttl.map(|ttl| ttl_word(Some(ttl))),
        ttl_max: keyspace.ttl_max.map(|ttl| ttl_word(Some(ttl))),
        compression: former.is_compressed(&keyspace.name).then(|| "zstd".to_owned()),
        even_if_full: false,
    }
}

fn prepare(directory: &Path, resumes: bool) -> Result<PathBuf, Failure> {
    let directory = rondo_command_line::expand_home(directory).map_err(bad_input)?;
    let unusable = |why: &dyn std::fmt::Display| bad_input(format!("cannot save to {}: {why}", directory.display()));
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(|error| unusable(&error))?;
    match std::fs::read_dir(&directory).map_err(|error| unusable(&error))?.next() {
        Some(_) if !directory.join(PROGRESS_FILE).exists() => Err(unusable(&"it is not empty")),
        Some(_) if !resumes => Err(unusable(&"it is not empty; --resume continues the command that has written it")),
        Some(_) | None => Ok(directory),
    }
}

/// Saves the unsent writes, or the rest of them if `directory` has a progress file.
async fn save_unsent(
    mut former: SiteReader,
    (primary, history): (SiteReader, SiteHistory),
    directory: &Path,
) -> Result<(UnsentOutcome, ProgressFile), Failure> {
    let (own, other) = (former.layout(), primary.layout());
    let (epoch, job) = (own.topology.epoch, format!("{:x} {}", own.topology.cluster_id, other.identity()));
    let file = ProgressFile::new(directory.join(PROGRESS_FILE), job);
    let unusable = |why: &dyn std::fmt::Display| bad_input(format!("cannot resume in {}: {why}", directory.display()));
    let (comparison, saved) = match file.read::<RejoinProgress<ComparisonProgress>>().map_err(|why| unusable(&why))? {
        Some(progress) if progress.epoch != epoch => {
            return Err(unusable(&"this cluster has changed since the interruption"));
        }
        Some(RejoinProgress { comparison, files, .. }) => {
            eprint_line(format!(
                "rondo: the comparison continues after {}",
                counted(HumanCount(comparison.keys()), "key")
            ));
            (comparison, files)
        }
        None => (ComparisonProgress::at_start(), Vec::new()),
    };
    let files = Mutex::new(UnsentFiles::open(directory, saved).map_err(|error| unusable(&error))?);
    former.reads_twice = true;
    let unsent = Arc::new(UnsentWrites { former, primary, history, directory: directory.to_owned(), files });
    let save = |comparison: &ComparisonProgress| {
        let files = unsent.files().sync().map_err(|error| unsent.unwritable(&error))?;
        let progress = RejoinProgress { epoch: unsent.former.layout().topology.epoch, comparison, files };
        file.save_durably(&progress).map(|()| progress.files).map_err(|error| unsent.unwritable(&error))
    };
    let refused = |why| Failure::new(Exit::Refused, why);
    save(&comparison).map_err(refused)?;
    let comparison = comparison.compare(&unsent, |comparison| save(comparison).map(drop)).await.map_err(refused)?;
    let files = save(&comparison).map_err(refused)?;
    let user_changes = user_changes(&unsent.former.layout().topology, &unsent.primary.layout().topology);
    let lost_keyspaces = unsent.save_lost_keyspaces().map_err(|error| refused(unsent.unwritable(&error)))?;
    Ok((UnsentOutcome { files, lost_keyspaces, lost_users: unsent.lost_users(), user_changes }, file))
}

impl KeyJudge for UnsentWrites {
    fn sites(&self) -> [&SiteReader; 2] {
        [&self.former, &self.primary]
    }

    async fn judge(&self, tokens: TokenRange, prefixes: &[u64]) -> Result<Token, String> {
        let own = self.former.objects(tokens, prefixes).await?;
        let held = self.primary.objects(TokenRange { last: own.upto, ..tokens }, prefixes).await?;
        // A clock that is ahead must not make a value count as expired.
        let (former, primary, now) = (self.former.layout(), self.primary.layout(), own.wall.min(held.wall));
        let (former, primary) = (&former.topology, &primary.topology);
        let keys: BTreeSet<&ObjectKey> = own.objects.keys().chain(held.objects.keys()).collect();
        for key in keys.into_iter().filter(|key| key.token() <= held.upto) {
            let Some(keyspace) = former.keyspace(&String::from_utf8_lossy(key.keyspace())) else { continue };
            let (name, object) = (&keyspace.name, own.objects.get(key));
            let rules = UnsentRules::of(&keyspace, former, (primary, &self.history), now);
            let Some(kind) = rules.judge(object, held.objects.get(key)) else { continue };
            let (mut own, primary) = (state_of(object, now), state_of(held.objects.get(key), now));
            own.values.retain(|_| !kind.is_delete());
            let write = SavedWrite { keyspace: name.clone(), key: Bytes::copy_from_slice(key.key()), own, primary };
            let saved = self.files().for_key(kind, name).and_then(|file| write.write_line(file));
            saved.map_err(|error| self.unwritable(&error))?;
        }
        Ok(held.upto)
    }
}

fn state_of(object: Option<&EncodedObject>, now: Hlc) -> KeyState {
    let values = object.into_iter().flat_map(|object| live_values(object, now)).map(|sibling| ExpiringValue {
        bytes: Bytes::copy_from_slice(sibling.kind.value().unwrap_or_default()),
        expires_at: sibling.kind.expires_at().map(Hlc::millis),
    });
    KeyState { values: values.collect(), written: object.map(version_time).unwrap_or_default() }
}

impl UnsentWrites {
    /// Saves the settings of the keyspaces that the new primary lacks, and returns their names.
    fn save_lost_keyspaces(&self) -> io::Result<Vec<String>> {
        let (former, primary) = (&self.former.layout().topology, &self.primary.layout().topology);
        let lost = former.keyspaces.iter().filter(|keyspace| primary.keyspace(&keyspace.name).is_none());
        let lost: Vec<KeyspaceParams> = lost.map(|keyspace| params_of(former, keyspace)).collect();
        if !lost.is_empty() {
            let file = File::create(self.directory.join(KEYSPACES_FILE))?;
            serde_json::to_writer_pretty(&file, &lost)?;
            file.sync_all().and_then(|()| File::open(&self.directory)?.sync_all())?;
        }
        Ok(lost.into_iter().map(|params| params.name).collect())
    }

    fn files(&self) -> MutexGuard<'_, UnsentFiles> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lost_users(&self) -> Vec<String> {
        let (former, primary) = (self.former.layout(), self.primary.layout());
        let names = former.topology.access.users.iter().map(|user| user.name.clone());
        names.filter(|name| primary.topology.access.user(name).is_none()).collect()
    }

    fn unwritable(&self, error: &io::Error) -> String {
        format!("cannot save to {}: {error}", self.directory.display())
    }
}
