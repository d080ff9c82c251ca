//! Restores a cluster's settings from a backup. Keyspaces are restored before the data. Users and certificate
//! authorities are restored after it, so that no application can log in to a half-restored cluster.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_client::Login;
use rondo_client::blocking::Client;
use rondo_common::admin_api::backups::{RESTORE, RESTORE_USER, RestoreParams, RestoredSettings};
use rondo_common::admin_api::cluster::CLUSTER;
use rondo_common::admin_api::space::SPACE;
use rondo_common::admin_api::users::{CA, CREATE_USER, ListedUser, REMOVE_USER, RemovalParams, RightsParams, USERS};
use rondo_common::config::keyspaces::{parse_policy, with_defaults};
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{counted, ttl_word};
use rondo_protocol::access::{ALL_KEYSPACES, ANONYMOUS, Access};
use rondo_protocol::topology::{ClusterSettings, Quotas};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_storage::backup::{BackupManifest, Chain, KeyspaceRule};

use crate::connection::admin_client;
use crate::connection::admin_client::call;
use crate::connection::http_client::AdminAddress;
use crate::connection::target::Target;
use crate::eprint_line;
use crate::limits::RESTORE_KEYSPACES_AT_ONCE;

/// The maximum number of users restored per admin request. A base64-encoded request is limited to 16 KiB, and each user
/// takes up to 5 KiB.
const USERS_AT_ONCE: usize = 2;

/// The cluster settings recorded in the newest of the backups being restored.
pub(super) struct Settings {
    saved: ClusterSettings,
    /// True if the backup holds all cluster settings. Backups from rondo 0.1.0 hold only some keyspace settings, and no
    /// users.
    is_complete: bool,
    cluster_id: u128,
}

/// The cluster to restore into.
pub(super) struct Destination {
    admin: AdminAddress,
    /// True if the restore treats the destination as a new cluster, whose settings it may overwrite. That applies if
    /// the backup comes from a different cluster, or if none of its users exist in the destination yet.
    is_new: bool,
}

impl Settings {
    pub(super) fn of(chains: &[Chain]) -> Settings {
        let order = |manifest: &&BackupManifest| {
            (manifest.keyspace.is_none(), manifest.cover.as_ref().map(|cover| cover.epoch), manifest.created_unix)
        };
        let manifest = chains.iter().map(Chain::newest).max_by_key(order).expect("a restore has a backup");
        let encoded = manifest.cover.as_ref().and_then(|cover| STANDARD.decode(cover.settings.as_ref()?).ok());
        let saved = encoded.and_then(|bytes| ClusterSettings::decode(bytes.into()).ok());
        let (is_complete, cluster_id) = (saved.is_some(), manifest.cluster_id().unwrap_or_default());
        let mut saved = saved.unwrap_or_else(|| ClusterSettings {
            keyspaces: manifest.keyspaces.iter().map(|rule| keyspace_of(rule, manifest)).collect(),
            ..ClusterSettings::default()
        });
        saved.keyspaces.retain(|keyspace| chains.iter().any(|chain| holds(chain.newest(), &keyspace.name)));
        // A restore may create a temporary user for itself. Do not restore that user from a backup that was made during
        // a restore.
        saved.access.remove(RESTORE_USER);
        Settings { saved, is_complete, cluster_id }
    }

    pub(super) fn keyspace(&self, name: &str) -> Result<&Keyspace, Failure> {
        let keyspaces = &self.saved.keyspaces;
        keyspaces.iter().find(|keyspace| keyspace.name == name).ok_or_else(|| {
            let names: Vec<&str> = keyspaces.iter().map(|keyspace| &*keyspace.name).collect();
            Failure::new(Exit::BadInput, format!("the backup has no keyspace {name:?}; it has {}", names.join(", ")))
        })
    }

    pub(super) fn is_compressed(&self, keyspace: &str) -> bool {
        self.saved.compressed.iter().any(|name| name == keyspace)
    }

    /// If the backup contains users, prints a note that they are restored only with `--cluster`.
    pub(super) fn mention_users(&self) {
        let users = self.saved.access.users.len();
        if 0 < users {
            eprint_line(format!(
                "rondo: only keys are restored; --cluster adds the keyspaces, the {} and the CA",
                counted(users, "user")
            ));
        }
    }
}

impl Destination {
    pub(super) fn examine(admin: AdminAddress, settings: &Settings) -> Result<Destination, Failure> {
        let cluster = call(&admin, &CLUSTER, ())?.value;
        let is_same = u128::from_str_radix(&cluster.cluster_id, 16) == Ok(settings.cluster_id);
        let users = call(&admin, &USERS, ())?.value.users;
        let is_known = |user: &ListedUser| settings.saved.access.user(&user.name).is_some();
        Ok(Destination { admin, is_new: !is_same || !users.iter().any(is_known) })
    }

    /// Creates the missing keyspaces. When restoring into a new cluster, also applies the backed-up settings to
    /// existing keyspaces.
    pub(super) fn restore_keyspaces(&self, settings: &Settings, even_if_full: bool) -> Result<(), Failure> {
        let restore = |keyspace: &Keyspace, replaces: bool| {
            let is_compressed = settings.is_compressed(&keyspace.name);
            restore_keyspace(&self.admin, keyspace.clone(), is_compressed, replaces, even_if_full)
        };
        let keyspaces = &settings.saved.keyspaces;
        // Each creation waits until all members know of it, so they wait together. The second pass repeats a failed one.
        for chunk in keyspaces.chunks(RESTORE_KEYSPACES_AT_ONCE) {
            let are_created = std::thread::scope(|scope| {
                let threads: Vec<_> = chunk.iter().map(|keyspace| scope.spawn(|| restore(keyspace, false))).collect();
                threads.into_iter().all(|thread| thread.join().is_ok_and(|created| created.is_ok()))
            });
            if !are_created {
                break;
            }
        }
        // A higher N is checked against the free space, so these changes follow each other.
        keyspaces.iter().try_for_each(|keyspace| restore(keyspace, self.is_new && settings.is_complete))
    }

    /// Connects to the cluster with the login from the environment. If that fails and the cluster requires a login,
    /// creates a temporary user for the restore and connects as that user.
    pub(super) fn connect(&self, target: &Target) -> Result<Client, Failure> {
        let is_closed = || call(&self.admin, &USERS, ()).is_ok_and(|users| !users.value.anonymous);
        match target.connect() {
            Err(_) if is_closed() => target.connect_as(self.temporary_login()?),
            connected => connected,
        }
    }

    fn temporary_login(&self) -> Result<Login, Failure> {
        // Remove the temporary user first, in case an interrupted restore left it behind.
        admin_client::send(&self.admin, &REMOVE_USER, RemovalParams { name: RESTORE_USER.to_owned(), yes: false })?;
        let (name, write) = (RESTORE_USER.to_owned(), vec![ALL_KEYSPACES.to_owned()]);
        let created = call(&self.admin, &CREATE_USER, RightsParams { name, write, ..RightsParams::default() })?.value;
        // Also trust the CA file in `RONDO_CACERT`, for nodes whose certificates were not issued by the cluster's CA.
        let own = std::env::var_os("RONDO_CACERT").and_then(|path| std::fs::read_to_string(path).ok());
        let pem = admin_client::send(&self.admin, &CA, ())?.http.body + &own.unwrap_or_default();
        Login::new(RESTORE_USER, created.password.as_str())
            .trust_pem(pem)
            .map_err(|error| Failure::new(Exit::Failed, error))
    }

    /// Restores the missing users and the certificate authority (CA).
    ///
    /// Over the admin socket, the CA is restored first. Over TCP it is restored last, because this command may need the
    /// cluster's current CA to verify the node's TLS certificate.
    pub(super) fn restore_access(&self, settings: &Settings) -> Result<(), Failure> {
        let Access { allows_anonymous, users, authorities } = &settings.saved.access;
        let quotas = &settings.saved.quotas;
        let send = |access: Access, is_last| {
            // A user is restored together with its quota. That of clients without a login comes last.
            let names =
                access.users.iter().map(|user| &*user.name).chain((is_last && *allows_anonymous).then_some(ANONYMOUS));
            let quotas =
                Quotas { users: names.filter_map(|name| quotas.user(name)).cloned().collect(), keyspaces: Vec::new() };
            send(&self.admin, &ClusterSettings { access, quotas, ..ClusterSettings::default() }, self.is_new, is_last)
        };
        // The quotas of keyspaces come after the keys, which they could refuse.
        for quota in quotas.keyspaces.iter().filter(|quota| settings.keyspace(&quota.name).is_ok()) {
            let quotas = Quotas { users: Vec::new(), keyspaces: vec![quota.clone()] };
            self::send(&self.admin, &ClusterSettings { quotas, ..ClusterSettings::default() }, self.is_new, false)?;
        }
        let authorities = Access { authorities: authorities.clone(), ..Access::default() };
        // Restore the CA before the users where possible, that is, over a Unix socket. If the restore is interrupted
        // and run again, it skips the CA as soon as any backed-up user exists.
        let is_socket = matches!(self.admin, AdminAddress::Socket(_));
        let mut has_old_ca = is_socket && send(authorities.clone(), false)?.has_other_authorities;
        let mut added = 0;
        for users in users.chunks(USERS_AT_ONCE) {
            added += send(Access { users: users.to_vec(), ..Access::default() }, false)?.users.len();
        }
        has_old_ca |= send(Access { allows_anonymous: *allows_anonymous, ..authorities }, true)?.has_other_authorities;
        if !settings.is_complete {
            eprint_line(
                "rondo: no users or CA were restored: backups made by version 0.1.0 do not include them; create users \
                 with `rondo user create`",
            );
        } else if !users.is_empty() {
            let authority = if has_old_ca { ", and the former CA is valid again" } else { "" };
            eprint_line(format!(
                "rondo: {} restored, {} already existed{authority}",
                counted(added, "user"),
                users.len() - added
            ));
        }
        if let Some(schedule) = settings.saved.schedule.as_ref().filter(|_| self.is_new) {
            let [every, keep] =
                [schedule.every_seconds, schedule.keep_seconds].map(|time| ttl_word(Some(Duration::from_secs(time))));
            eprint_line(format!(
                "rondo: the backup schedule is not restored; set it with a destination other than {}: rondo \
                 backup schedule --to PLACE --every {every} --keep {keep}",
                schedule.to
            ));
        }
        Ok(())
    }
}

/// Creates the keyspace if it is missing. If it exists and `replaces` is set, overwrites its settings.
pub(super) fn restore_keyspace(
    admin: &AdminAddress,
    keyspace: Keyspace,
    is_compressed: bool,
    replaces: bool,
    even_if_full: bool,
) -> Result<(), Failure> {
    let compressed = Vec::from_iter(is_compressed.then(|| keyspace.name.clone()));
    let part = ClusterSettings { keyspaces: vec![keyspace], compressed, ..ClusterSettings::default() };
    let settings = STANDARD.encode(part.encode());
    // A node without the report does not check the space either, and refuses the field.
    let even_if_full = even_if_full && call(admin, &SPACE, ()).is_ok();
    let answer = call(admin, &RESTORE, RestoreParams { settings, replaces, is_last: false, even_if_full })?.value;
    answer
        .keyspaces
        .iter()
        .for_each(|name| eprint_line(format!("rondo: the settings of keyspace {name} were restored")));
    Ok(())
}

fn send(
    admin: &AdminAddress,
    part: &ClusterSettings,
    replaces: bool,
    is_last: bool,
) -> Result<RestoredSettings, Failure> {
    let params = RestoreParams { settings: STANDARD.encode(part.encode()), replaces, is_last, even_if_full: false };
    Ok(call(admin, &RESTORE, params)?.value)
}

fn holds(manifest: &BackupManifest, keyspace: &str) -> bool {
    manifest.keyspace.as_ref().is_none_or(|only| only == keyspace)
}

/// Builds a keyspace's settings from a rondo 0.1.0 backup. Such a backup records only some settings; the others get
/// their defaults.
fn keyspace_of(rule: &KeyspaceRule, manifest: &BackupManifest) -> Keyspace {
    let policy = parse_policy(&rule.policy).unwrap_or(ConflictPolicy::Siblings);
    let keyspace = Keyspace { policy, ..with_defaults(&rule.name) };
    let mut described = manifest.cover.iter().flat_map(|cover| &cover.keyspaces);
    let Some(known) = described.find(|known| known.name == rule.name) else { return keyspace };
    let [ttl, ttl_max] = [known.ttl_millis, known.ttl_max_millis].map(|millis| millis.map(Duration::from_millis));
    Keyspace { replicas: known.replicas, ttl, ttl_max, ..keyspace }
}
