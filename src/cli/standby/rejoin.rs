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
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::standby::compare::live_values;
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::site::LinkLogin;
use serde_json::{Value, json};

use super::comparison::{KeyJudge, block_on, compare};
use super::reader::SiteReader;
use super::unsent::{UnsentKind, UnsentRules};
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
The directory gets up to five files for each keyspace. Nothing of them is applied:
  missing/KEYSPACE.jsonl            values that the new primary lacks; `rondo import` reads this
  doubtful/KEYSPACE.jsonl           values that it lacks, and may have deleted
  replaced/KEYSPACE.jsonl           values that it may have never had, and has overwritten or deleted
  deleted/KEYSPACE.jsonl            deletes that it lacks; `rondo batch` reads this
  doubtful-deletes/KEYSPACE.jsonl   deletes of keys that it has, and that this cluster may have deleted long ago
Then this cluster drops its keys, and copies those of the new primary.";

#[derive(clap::Args, Debug)]
pub(crate) struct RejoinArguments {
    #[command(flatten)]
    primary: PrimaryArguments,
    /// A new or empty directory for the writes that only this cluster has
    #[arg(long, value_name = "DIR")]
    save: PathBuf,
}

struct UnsentWrites {
    former: SiteReader,
    primary: SiteReader,
    directory: PathBuf,
    files: Mutex<BTreeMap<PathBuf, OpenFile>>,
}

/// A file, its kind, and the number of its lines.
type OpenFile = (BufWriter<File>, UnsentKind, u64);

struct SavedFile {
    path: PathBuf,
    kind: UnsentKind,
    keys: u64,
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
        let (mut former, primary) = open().await?;
        former.reads_twice = true;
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
    let json_of = |SavedFile { path, kind, keys }: &SavedFile| json!({ "file": path.display().to_string(), "kind": kind.directory(), "keys": keys });
    let saved: Vec<Value> = files.iter().map(json_of).collect();
    show(target.json, &json!({ "saved": saved, "lost_users": lost_users, "site": site.json }), |out| {
        for SavedFile { path, kind, keys } in &files {
            writeln!(out, "{}: {keys} key{}", path.display(), if *keys == 1 { "" } else { "s" })?;
            kind.warning().map_or(Ok(()), |warning| writeln!(out, "  {warning}"))?;
        }
        if files.is_empty() {
            writeln!(out, "The new primary has every write of this cluster, or a later one that replaces it.")?;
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
            let rules = UnsentRules {
                policy: keyspace.policy,
                is_recreated: primary.keyspace(name).is_some()
                    && primary.site.birth_of(name).is_none_or(|birth| Some(birth) != former.site.birth_of(name)),
                former_horizon: former.sweeps.horizon.time,
                primary_horizon: primary.sweeps.horizon.time,
                writes_from: primary.site.writes_from,
                now,
            };
            if let Some(kind) = rules.judge(object, held.objects.get(key)) {
                self.save(kind, (name, key), object, now).map_err(|error| self.unwritable(&error))?;
            }
        }
        Ok(held.upto)
    }
}

impl UnsentWrites {
    fn save(
        &self,
        kind: UnsentKind,
        (keyspace, key): (&str, &ObjectKey),
        object: Option<&EncodedObject>,
        now: Hlc,
    ) -> io::Result<()> {
        let folder = self.directory.join(kind.directory());
        // The name comes from the network.
        let name: String = keyspace.chars().map(|letter| if letter == '/' { '_' } else { letter }).collect();
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, _, lines) = match files.entry(folder.join(format!("{name}.jsonl"))) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
                let file = BufWriter::new(File::create_new(new.key())?);
                new.insert((file, kind, 0))
            }
        };
        *lines += 1;
        let Some(object) = object.filter(|_| !kind.is_delete()) else {
            return writeln!(file, "{}", set_bytes(json!({ "op": "delete", "keyspace": keyspace }), "key", key.key()));
        };
        let values = live_values(object, now).map(|sibling| ExpiringValue {
            bytes: Bytes::copy_from_slice(sibling.kind.value().unwrap_or_default()),
            expires_at: sibling.kind.expires_at().map(Hlc::millis),
        });
        Record { key: Bytes::copy_from_slice(key.key()), values: values.collect() }.write_line(file)
    }

    /// Makes the files durable, and returns them.
    fn finish(&self) -> io::Result<Vec<SavedFile>> {
        let mut saved = Vec::new();
        for (path, (file, kind, keys)) in
            std::mem::take(&mut *self.files.lock().unwrap_or_else(PoisonError::into_inner))
        {
            file.into_inner()?.sync_all()?;
            std::path::absolute(&path)?
                .ancestors()
                .skip(1)
                .take(3)
                .try_for_each(|folder| File::open(folder)?.sync_all())?;
            saved.push(SavedFile { path, kind, keys });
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
