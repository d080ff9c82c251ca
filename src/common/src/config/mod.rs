//! The settings of a node: the configuration file and the flags, merged with the defaults and validated.
//!
//! [`keys`] defines the settings, and [`flags`] and the file supply their values. [`resolve`] checks that the values
//! are consistent, and [`Settings`] holds the result. Resources such as ports and file descriptors are checked later,
//! when the node starts.

mod addresses;
pub mod flags;
pub mod keys;
pub mod keyspaces;
pub mod machine;
mod names;
mod problem;
pub mod resolve;

use std::io::ErrorKind;
use std::time::Duration;

use rondo_command_line::{TextFileError, read_text_file};
use rondo_shards::NodeConfig;

use crate::exit::{Exit, Failure};
use crate::limits::SETTINGS_BYTES_MAX;

pub use flags::ServeFlags;
pub use names::ListenAt;
pub use problem::Problems;

/// The complete, checked configuration of `rondo serve`.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The configuration of the shards.
    pub node: NodeConfig,
    /// The addresses of the admin port.
    pub admin: ListenAt,
    /// The addresses of the REST and gRPC port.
    pub http: ListenAt,
    /// How long a stopping node reports that it is not ready while it still serves.
    pub unready_period: Duration,
    /// How long a stopping node waits for requests in flight.
    pub drain_limit: Duration,
    /// The schedule of automatic scrubs, which verify the checksums of all stored data.
    pub scrub: ScrubSchedule,
    /// The effective value of every setting, including defaults, under its name in the configuration file.
    pub keys: keys::Keys,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScrubSchedule {
    /// The time between two scrubs; zero disables them.
    pub interval: Duration,
    /// The percentage of time that each shard's scrub thread may work, 1 to 100.
    pub share_percent: u8,
}

impl Settings {
    /// Reads the configuration file given by `--config`, if any, and overrides its settings with `flags`.
    pub fn load(flags: &ServeFlags) -> Result<Settings, Failure> {
        let file = flags.config.clone().unwrap_or_default();
        let text = if flags.config.is_some() { read_text_file(&file, SETTINGS_BYTES_MAX) } else { Ok(String::new()) };
        let text = text.map_err(|error| {
            let remedy = match &error {
                TextFileError::Io(error) if error.kind() != ErrorKind::InvalidData => {
                    "check the path and its permissions; `rondo serve --data DIR --print-config` prints a sample \
                     configuration"
                }
                TextFileError::Io(_) | TextFileError::TooLong { .. } | TextFileError::NotText { .. } => {
                    "`rondo serve --data DIR --print-config` prints a sample configuration"
                }
            };
            let file = file.display();
            Failure::new(Exit::BadInput, format!("--config: cannot read {file}: {error}\n  remedy: {remedy}"))
        })?;
        let machine = machine::Machine {
            cores: rondo_shards::Processors::of_thread(),
            quota: rondo_shards::cores_of_quota(),
            memory: rondo_shards::memory_of_machine(),
        };
        Ok(resolve::resolve(flags, file, text, &machine)?)
    }
}

/// The cores that the process may use, in the order in which shards take them.
pub fn usable_cores() -> Vec<usize> {
    rondo_shards::Processors::of_thread().numbers()
}
