//! Encrypted files for the test program `encrypted`, which runs suites that know nothing of encryption.

use crate::cluster_keys::ClusterKeys;
use crate::disk::encrypt_files;
use std::sync::Once;

/// The test program with encrypted files.
const PROGRAM: &str = "encrypted-";

/// Names the cluster keys of a test if this is the program for that.
pub fn encrypt_if_asked() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let program = std::env::current_exe().unwrap_or_default();
        if program.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PROGRAM)) {
            encrypt_files(ClusterKeys::of_test());
        }
    });
}
