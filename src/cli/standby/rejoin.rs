//! `rondo standby rejoin`: fences a former primary, saves the writes that only it has, and makes it a standby.
//!
//! Its keys are dropped only when the files are durable. After a failure it stays fenced, and the command can be repeated.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::REQUEST_TIMEOUT_MAX;
use rondo_protocol::object::{ConflictPolicy, EncodedObject};
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::standby::compare::{lacks, live_values};
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::site::LinkLogin;
use serde_json::{Value, json};

use super::comparison::{KeyJudge, block_on, compare};
use super::reader::SiteReader;
use super::{PrimaryArguments, print_site};
use crate::admin_api::standby::{FENCE, FOLLOW, FollowOrder, SITE};
use crate::cli::connection::admin_client::call;
use crate::cli::connection::admin_port::AdminTarget;
use crate::cli::connection::http_client;
use crate::cli::connection::target::node_addresses;
use crate::cli::transfer::{ExpiringValue, Record, bad_input};
use crate::cli::{Exit, Failure, Outcome, show};
use crate::standby::link::link_login;
use crate::text::set_bytes;

pub(super) const HELP: &str = "Example, at the former primary:
  rondo standby rejoin 10.1.0.1 --save unsent --user link --password-file link.password --ca ca.pem
The directory gets up to three files for each keyspace. Nothing of them is applied:
  missing/KEYSPACE.jsonl    values that the new primary lacks; `rondo import` reads this
  replaced/KEYSPACE.jsonl   values that it may have never had, and has replaced since
  deleted/KEYSPACE.jsonl    deletes that it lacks; `rondo batch` reads this
Then this cluster drops its keys, and copies those of the new primary.";

#[derive(clap::Args, Debug)]
pub(crate) struct RejoinArguments {
    #[command(flatten)]
    primary: PrimaryArguments,
    /// A new or empty directory for the writes that only this cluster has
    #[arg(long, value_name = "DIR")]
    save: PathBuf,
}

/// The state, at the new primary, of a write that the former one has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum UnsentKind {
    Missing,
    Replaced,
    Deleted,
}

struct UnsentWrites {
    former: SiteReader,
    primary: SiteReader,
    directory: PathBuf,
    /// Each file, and the number of its lines.
    files: Mutex<BTreeMap<PathBuf, (BufWriter<File>, u64)>>,
}

/// The times that bound the copies of a keyspace at the new primary.
#[derive(Clone, Copy)]
struct CopiedTimes {
    /// It had all writes up to this time.
    upto: Hlc,
    /// Its own writes are later.
    writes_from: Hlc,
}

pub(super) fn rejoin(arguments: &RejoinArguments, target: &AdminTarget) -> Outcome {
    let (admin, order) = (target.admin.find()?, arguments.primary.order()?);
    let (site, addresses) = (call(&admin, &SITE, ())?.value, node_addresses(&order.addresses)?);
    let there =
        link_login(&LinkLogin(order.login.clone().unwrap_or_default()), order.ca.as_deref().unwrap_or_default());
    let (there, here) = (there.map_err(bad_input)?, http_client::login()?.request_cluster_certificate());
    let here = if here.user().is_some() { here } else { there.clone() };
    let open = async || {
        Ok((
            SiteReader::open(here.clone(), std::slice::from_ref(&site.address)).await?,
            SiteReader::open(there.clone(), &addresses).await?,
        ))
    };
    block_on(async {
        open().await.and_then(|(former, primary)| check_roles(&former.layout().topology, &primary.layout().topology))
    })?;
    let directory = prepare(&arguments.save)?;
    if site.role == "primary" || site.role == "paused" {
        call(&admin, &FENCE, ())?;
    }
    let stays = |failure: Failure| Failure {
        message: format!(
            "{}\n  this cluster keeps its keys, and takes no writes: repeat the command with an empty directory",
            failure.message
        ),
        ..failure
    };
    let (files, lost_users) = block_on(async {
        let (former, primary) = open().await?;
        let unsent = Arc::new(UnsentWrites { former, primary, directory, files: Mutex::default() });
        compare(&unsent).await?;
        Ok((unsent.finish().map_err(|error| unsent.unwritable(&error))?, unsent.lost_users()))
    })
    .map_err(stays)?;
    let site = call(&admin, &FOLLOW, FollowOrder { discard: true, ..order }).map_err(|failure| match failure.exit {
        Exit::Unknown => Failure {
            message: format!("{}\n  keep {}: it is complete", failure.message, arguments.save.display()),
            ..failure
        },
        _ => stays(failure),
    })?;
    let saved: Vec<Value> =
        files.iter().map(|(path, keys)| json!({ "file": path.display().to_string(), "keys": keys })).collect();
    show(target.json, &json!({ "saved": saved, "lost_users": lost_users, "site": site.json }), |out| {
        files.iter().try_for_each(|(path, keys)| {
            writeln!(out, "{}: {keys} key{}", path.display(), if *keys == 1 { "" } else { "s" })
        })?;
        if files.is_empty() {
            writeln!(out, "The new primary has every write of this cluster.")?;
        }
        lost_users.iter().try_for_each(|user| writeln!(out, "The new primary has no user {user}."))?;
        print_site(out, &site.value)
    })
}

fn check_roles(own: &Topology, primary: &Topology) -> Result<(), String> {
    own.check_follow(primary).map_err(|error| error.to_string())?;
    match own.site.link() {
        _ if own.site.term < primary.site.term => Ok(()),
        Some(link) if link.cluster_id == primary.cluster_id => Err("this cluster follows that one already".to_owned()),
        Some(_) | None => Err("that cluster has not taken over from this one: use `rondo standby follow`".to_owned()),
    }
}

fn prepare(directory: &Path) -> Result<PathBuf, Failure> {
    let directory = rondo_command_line::expand_home(directory).map_err(bad_input)?;
    let unusable = |why: &dyn std::fmt::Display| bad_input(format!("cannot save to {}: {why}", directory.display()));
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(|error| unusable(&error))?;
    match std::fs::read_dir(&directory).map_err(|error| unusable(&error))?.next() {
        Some(_) => Err(unusable(&"it is not empty")),
        None => Ok(directory),
    }
}

/// Decides whether the object `own` of the former primary holds a write that the new primary, with `held`, has not had.
fn unsent_kind(
    (own, held): (Option<&EncodedObject>, Option<&EncodedObject>),
    policy: ConflictPolicy,
    copied: Option<CopiedTimes>,
    now: Hlc,
) -> Option<UnsentKind> {
    let Some(own) = own else {
        // The tombstone has been purged.
        let is_copy = |held: &&EncodedObject| copied.is_some_and(|copied| held.latest() <= copied.writes_from);
        return live_values(held.filter(is_copy)?, now).next().map(|_| UnsentKind::Deleted);
    };
    let (has_value, was_copied) =
        (live_values(own, now).next().is_some(), copied.is_some_and(|copied| own.latest() <= copied.upto));
    match held {
        // The new primary has deleted the key, and has purged its tombstone.
        None if was_copied => None,
        _ if lacks(held, own, policy, now) => Some(if has_value { UnsentKind::Missing } else { UnsentKind::Deleted }),
        // Only siblings tell whether the later write has seen this one.
        Some(held) if has_value && !was_copied && policy != ConflictPolicy::Siblings => {
            (!live_values(own, now).eq(live_values(held, now))).then_some(UnsentKind::Replaced)
        }
        Some(_) | None => None,
    }
}

impl KeyJudge for UnsentWrites {
    fn sites(&self) -> [&SiteReader; 2] {
        [&self.former, &self.primary]
    }

    async fn judge(&self, tokens: TokenRange, prefixes: &[u64]) -> Result<Token, String> {
        let own = self.former.objects(tokens, prefixes).await?;
        let held = self.primary.objects(TokenRange { last: own.upto, ..tokens }, prefixes).await?;
        let (layout, now) = (self.former.layout(), own.wall.max(held.wall));
        let keys: BTreeSet<&ObjectKey> = own.objects.keys().chain(held.objects.keys()).collect();
        for key in keys.into_iter().filter(|key| key.token() <= held.upto) {
            let Some(keyspace) = layout.topology.keyspace(&String::from_utf8_lossy(key.keyspace())) else { continue };
            let (object, copied) = (own.objects.get(key), self.copied_times(&keyspace.name));
            // A keyspace that was created again may have another policy, and none of these keys.
            let other = held.objects.get(key).filter(|_| copied.is_some());
            if let Some(kind) = unsent_kind((object, other), keyspace.policy, copied, now) {
                self.save(kind, (&keyspace.name, key), object, now).map_err(|error| self.unwritable(&error))?;
            }
        }
        Ok(held.upto)
    }
}

impl UnsentWrites {
    /// `None` unless both clusters have the same keyspace of this name.
    fn copied_times(&self, keyspace: &str) -> Option<CopiedTimes> {
        let (former, primary) = (self.former.layout(), self.primary.layout());
        let site = &primary.topology.site;
        let promotion = site.promotion.filter(|promotion| promotion.former == former.topology.cluster_id);
        // A write gets its time before it is acknowledged.
        let upto = promotion.map_or(Hlc(0), |promotion| promotion.as_of.minus(REQUEST_TIMEOUT_MAX));
        (site.birth_of(keyspace)? == former.topology.site.birth_of(keyspace)?)
            .then_some(CopiedTimes { upto, writes_from: site.writes_from })
    }

    fn save(
        &self,
        kind: UnsentKind,
        (keyspace, key): (&str, &ObjectKey),
        object: Option<&EncodedObject>,
        now: Hlc,
    ) -> io::Result<()> {
        let folder = self.directory.join(match kind {
            UnsentKind::Missing => "missing",
            UnsentKind::Replaced => "replaced",
            UnsentKind::Deleted => "deleted",
        });
        // The name comes from the network.
        let name: String = keyspace.chars().map(|letter| if letter == '/' { '_' } else { letter }).collect();
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, lines) = match files.entry(folder.join(format!("{name}.jsonl"))) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
                let file = BufWriter::new(File::create_new(new.key())?);
                new.insert((file, 0))
            }
        };
        *lines += 1;
        let Some(object) = object.filter(|_| kind != UnsentKind::Deleted) else {
            return writeln!(file, "{}", set_bytes(json!({ "op": "delete", "keyspace": keyspace }), "key", key.key()));
        };
        let values = live_values(object, now).map(|sibling| ExpiringValue {
            bytes: Bytes::copy_from_slice(sibling.kind.value().unwrap_or_default()),
            expires_at: sibling.kind.expires_at().map(Hlc::millis),
        });
        Record { key: Bytes::copy_from_slice(key.key()), values: values.collect() }.write_line(file)
    }

    /// Makes the files durable, and returns each with its number of keys.
    fn finish(&self) -> io::Result<Vec<(PathBuf, u64)>> {
        let mut saved = Vec::new();
        for (path, (file, lines)) in std::mem::take(&mut *self.files.lock().unwrap_or_else(PoisonError::into_inner)) {
            file.into_inner()?.sync_all()?;
            std::path::absolute(&path)?
                .ancestors()
                .skip(1)
                .take(3)
                .try_for_each(|folder| File::open(folder)?.sync_all())?;
            saved.push((path, lines));
        }
        Ok(saved)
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
