//! How concurrent versions of a key are resolved.

use crate::encoding::numbered;

numbered! {
    /// How concurrent versions of a key are resolved.
    ConflictPolicy: u8 {
        /// The version with the highest hybrid logical clock wins; ties are broken by actor.
        Lww = 1,
        /// All concurrent versions stay until a client merges them.
        Siblings = 2,
        /// There are no concurrent versions: all replicas agree on one order of changes.
        Register = 3,
    }
}
