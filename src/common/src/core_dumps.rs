//! Keeps the cluster key out of core dumps.

use rondo_storage::Keyring;
use rustix::process::{Resource, Rlimit, setrlimit};

/// Disables core dumps of this process if it holds encryption keys.
///
/// The kernel writes a dump either to a file or to a handler program through a pipe. A core size limit of 0 prevents
/// the file. A handler may ignore that limit, so this function also excludes all memory from dumps through
/// `coredump_filter`. Clearing `PR_SET_DUMPABLE` would prevent both kinds of dump, but would also hide `/proc/self/io`
/// from the metrics.
pub fn forbid_with(keyring: &Keyring) {
    if !keyring.encrypts() {
        return;
    }
    let limited =
        setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).map_err(std::io::Error::from);
    if let Err(error) = limited.and(std::fs::write("/proc/self/coredump_filter", "0")) {
        tracing::warn!(target: "rondo::core_dumps", %error, "cannot disable core dumps; a core dump of this process may contain the cluster key");
    }
}
