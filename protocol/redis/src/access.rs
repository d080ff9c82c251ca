//! The kinds of access to keys, for which a user needs permissions.

/// Whether a command reads or writes keys, which determines the permission that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyAccess {
    Read,
    Write,
}
