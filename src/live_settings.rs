//! Reads the settings again while the node runs, on SIGHUP or `rondo config reload`.
//!
//! A reload checks the whole file as a start does, and changes nothing if it has a problem. The settings in [`LIVE`] then
//! take effect. All other differences are reported, until a restart applies them. Flags keep their precedence.

use std::sync::{Arc, Mutex, PoisonError};

use rondo_common::admin_api::insight::NodeReload;
use rondo_common::config::{ServeFlags, Settings};
use rondo_common::logging::LogLevels;
use rondo_shards::{Node, ServerCertificate, Tuning};
use toml::Table;

/// The settings that can change while the node runs. `connections-max` cannot exceed its value at the start, for which
/// memory and descriptors were checked.
const LIVE: [&str; 11] = [
    "connections-max",
    "drain-seconds",
    "fill-mib-per-second",
    "log",
    "redis-flush",
    "redis-multi",
    "repair-mib-per-second",
    "scrub-interval-hours",
    "scrub-share-percent",
    "slow-request-millis",
    "unready-seconds",
];

pub(crate) struct LiveSettings {
    flags: ServeFlags,
    log_levels: LogLevels,
    at_start: Settings,
    /// The last valid settings. Only those in [`LIVE`] are in force.
    latest: Mutex<Settings>,
}

impl LiveSettings {
    pub(crate) fn new(flags: ServeFlags, settings: Settings, log_levels: LogLevels) -> LiveSettings {
        let live = LiveSettings { flags, log_levels, latest: Mutex::new(settings.clone()), at_start: settings };
        live.warn_of_certificate();
        live
    }

    /// Reads a setting that can change.
    pub(crate) fn get<T>(&self, read: impl FnOnce(&Settings) -> T) -> T {
        read(&self.latest.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Passes the current settings to the shards.
    pub(crate) fn tune(&self, node: &Node) {
        self.get(|settings| node.tune(Tuning::of(&settings.node)));
    }

    /// Reads the TLS certificate and the configuration file again, and logs the outcome. `node` is `None` while the node
    /// is starting.
    pub(crate) fn reload(&self, node: Option<&Node>) -> NodeReload {
        let mut reload = NodeReload { node: self.at_start.node.name.clone(), ..NodeReload::default() };
        let certificate = self.reload_certificate();
        let file = self.reload_file(node, &mut reload);
        reload.changed.extend((certificate == Ok(true)).then(|| "tls-cert and tls-key".to_owned()));
        let errors = [certificate.err().map(|error| format!("the certificate: {error}")), file.err()];
        reload.error = errors.into_iter().flatten().reduce(|one, other| format!("{one}; {other}"));
        reload
    }

    fn reload_certificate(&self) -> Result<bool, String> {
        let reloaded = self.certificate().reload().map_err(|error| error.to_string());
        match &reloaded {
            Ok(true) => tracing::info!("SIGHUP: reloaded tls-cert and tls-key"),
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, "cannot reload the TLS certificate on SIGHUP: the current certificate stays in use")
            }
        }
        self.warn_of_certificate();
        reloaded
    }

    fn reload_file(&self, node: Option<&Node>, reload: &mut NodeReload) -> Result<(), String> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let loaded = match &self.flags.config {
            None => Ok(latest.clone()),
            // A pipe is empty the second time, which would reset all settings to their defaults.
            Some(file) if file.exists() && !file.is_file() => Err(format!("{} is not a regular file", file.display())),
            Some(_) => Settings::load(&self.flags).map_err(|failure| failure.message),
        };
        let new = loaded.inspect_err(|error| {
            tracing::error!(error, "cannot reload the settings: the current ones stay in force")
        })?;
        // Levels that `rondo log-level` has set stay, unless the file has new ones.
        if new.keys.log != latest.keys.log {
            self.log_levels.change(&new.keys.log)?;
        }
        let [at_start, before, now] = [&self.at_start, &*latest, &new].map(table_of);
        let may_apply = |name: &str| match name {
            "connections-max" => new.node.connections_max <= self.at_start.node.connections_max,
            _ => LIVE.contains(&name),
        };
        let changed = differences(&before, &now).filter(|name| may_apply(name));
        reload.changed = changed.map(|name| format!("{name} = {}", now[name])).collect();
        reload.needs_restart = differences(&at_start, &now).filter(|name| !may_apply(name)).cloned().collect();
        node.inspect(|node| node.tune(Tuning::of(&new.node)));
        *latest = new;
        let (changed, needs_restart) = (reload.changed.join(", "), reload.needs_restart.join(", "));
        match (changed.is_empty(), needs_restart.is_empty()) {
            (true, true) => {
                tracing::info!("SIGHUP: nothing to reload in the settings; the node keeps running (SIGTERM stops it)")
            }
            (_, true) => tracing::info!(changed, "the settings were reloaded"),
            (_, false) => tracing::warn!(changed, needs_restart, "the settings were reloaded, and some need a restart"),
        }
        Ok(())
    }

    fn certificate(&self) -> &Arc<ServerCertificate> {
        &self.at_start.node.certificate
    }

    fn warn_of_certificate(&self) {
        let node = &self.at_start.node;
        let advertised = node.advertise.clone().unwrap_or_else(|| node.listen.to_string());
        self.certificate().warnings(&advertised).iter().for_each(|warning| tracing::warn!("{warning}"));
    }
}

fn table_of(settings: &Settings) -> Table {
    Table::try_from(&settings.keys).expect("they are plain values")
}

/// The names of the settings that differ, including those that only one table has.
fn differences<'a>(one: &'a Table, other: &'a Table) -> impl Iterator<Item = &'a String> {
    let names = one.keys().chain(other.keys().filter(|name| !one.contains_key(*name)));
    names.filter(|name| one.get(*name) != other.get(*name))
}
