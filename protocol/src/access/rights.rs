//! The rights of a user, the actions that they allow, and their encoding.

use crate::encoding::{DecodeError, Field, Reader, fields};

/// The wildcard keyspace name that makes a right apply to all keyspaces.
pub const ALL_KEYSPACES: &str = "*";

/// The actions that a user is allowed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    /// True if the user may perform every action.
    pub admin: bool,
    /// True if the user may read the state of the cluster.
    pub monitor: bool,
    /// True if the user may follow the cluster as a standby, which reads all keys and users and can take over.
    pub standby: bool,
    /// The keyspaces that a standby of this user may copy, or [`ALL_KEYSPACES`]. Sorted. Unlike `standby`, this gives
    /// neither the key of an authority nor the primary's role ([`crate::standby::rights`]).
    pub copies: Vec<String>,
    /// True if an admin has allowed one switch to a standby of this user.
    pub may_switch: bool,
    /// The user's rights on keyspaces, sorted by keyspace name.
    pub keyspaces: Vec<KeyspaceRight>,
}

/// A user's right to read, and optionally write, the keys of a keyspace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyspaceRight {
    /// The name of the keyspace, or [`ALL_KEYSPACES`].
    pub keyspace: String,
    pub may_write: bool,
}

/// An action that needs a right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GuardedAction<'a> {
    /// Read keys of this keyspace.
    Read(&'a [u8]),
    /// Change keys of this keyspace.
    Write(&'a [u8]),
    /// Read the state of the cluster.
    Monitor,
    /// Be a standby with full trust: copy everything, including the keys of the authorities, and switch.
    Follow,
    /// Any action other than reading keys, writing keys and monitoring.
    Administer,
}

impl Rights {
    /// Removes the rights that name a keyspace for which `is_kept` is false. Wildcards stay.
    pub fn retain_keyspaces(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.keyspaces.retain(|right| right.keyspace == ALL_KEYSPACES || is_kept(&right.keyspace));
        self.copies.retain(|name| name == ALL_KEYSPACES || is_kept(name));
    }

    pub fn allow(&self, action: GuardedAction<'_>) -> bool {
        let (keyspace, writes) = match action {
            GuardedAction::Read(keyspace) => (keyspace, false),
            GuardedAction::Write(keyspace) => (keyspace, true),
            GuardedAction::Monitor => return self.admin || self.monitor,
            GuardedAction::Follow => return self.admin || self.standby,
            GuardedAction::Administer => return self.admin,
        };
        let covers = |right: &KeyspaceRight| {
            (right.keyspace.as_bytes() == keyspace || right.keyspace == ALL_KEYSPACES) && (right.may_write || !writes)
        };
        self.admin || self.keyspaces.iter().any(covers)
    }
}

fields!(KeyspaceRight: keyspace, may_write);

/// The name under which [`Rights::standby`] is encoded among the keyspaces. No keyspace can have it, so it grants nothing
/// in versions up to 0.3.0, and they keep it.
const STANDBY_RIGHT: &str = "(standby)";
/// The same for [`Rights::may_switch`], and the prefix of each of [`Rights::copies`]. They grant nothing up to 0.4.0.
const SWITCH_RIGHT: &str = "(switch)";
const COPY_RIGHT_PREFIX: &str = "(copy)";

impl Field for Rights {
    fn append(&self, out: &mut Vec<u8>) {
        let flags = [self.standby.then_some(STANDBY_RIGHT), self.may_switch.then_some(SWITCH_RIGHT)];
        let copies = self.copies.iter().map(|name| format!("{COPY_RIGHT_PREFIX}{name}"));
        let names = flags.into_iter().flatten().map(str::to_owned).chain(copies);
        let of_links = names.map(|keyspace| KeyspaceRight { keyspace, may_write: false });
        (self.admin, self.monitor).append(out);
        of_links.chain(self.keyspaces.iter().cloned()).collect::<Vec<_>>().append(out);
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<Rights, DecodeError> {
        let (admin, monitor) = (reader.read("admin")?, reader.read("monitor")?);
        let mut keyspaces: Vec<KeyspaceRight> = reader.read("keyspaces")?;
        let standby = keyspaces.extract_if(.., |right| right.keyspace == STANDBY_RIGHT).count() != 0;
        let may_switch = keyspaces.extract_if(.., |right| right.keyspace == SWITCH_RIGHT).count() != 0;
        let copies = keyspaces.extract_if(.., |right| right.keyspace.starts_with(COPY_RIGHT_PREFIX));
        let copies = copies.map(|right| right.keyspace[COPY_RIGHT_PREFIX.len()..].to_owned()).collect();
        Ok(Rights { admin, monitor, standby, copies, may_switch, keyspaces })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn right(keyspace: &str, may_write: bool) -> Rights {
        Rights { keyspaces: vec![KeyspaceRight { keyspace: keyspace.to_owned(), may_write }], ..Rights::default() }
    }

    #[test]
    fn each_right_allows_what_it_says_and_nothing_else() {
        let actions = [
            GuardedAction::Read(b"carts"),
            GuardedAction::Write(b"carts"),
            GuardedAction::Read(b"other"),
            GuardedAction::Write(b"other"),
            GuardedAction::Monitor,
            GuardedAction::Administer,
        ];
        let allowed = |rights: &Rights| actions.map(|action| u8::from(rights.allow(action)));
        assert_eq!(allowed(&Rights::default()), [0, 0, 0, 0, 0, 0]);
        assert_eq!(allowed(&right("carts", false)), [1, 0, 0, 0, 0, 0]);
        assert_eq!(allowed(&right("carts", true)), [1, 1, 0, 0, 0, 0]);
        assert_eq!(allowed(&right("*", false)), [1, 0, 1, 0, 0, 0]);
        assert_eq!(allowed(&right("*", true)), [1, 1, 1, 1, 0, 0]);
        assert_eq!(allowed(&Rights { monitor: true, ..Rights::default() }), [0, 0, 0, 0, 1, 0]);
        assert_eq!(allowed(&Rights { admin: true, ..Rights::default() }), [1, 1, 1, 1, 1, 1]);
    }
}
