//! A measure of the keys that a shard stores without being their replica.

/// The hints of a shard, which include the former copies of replica groups that have moved away.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ForeignKeys {
    /// The replica groups that have any such key.
    pub groups: u64,
    /// Those of the groups that are known to be former copies. Their size is unknown.
    pub former_groups: u64,
    /// At least the bytes of the other groups.
    pub bytes: u64,
}

impl ForeignKeys {
    /// Combines each number of two measures by `combine`.
    #[must_use]
    pub fn zip(self, other: ForeignKeys, combine: fn(u64, u64) -> u64) -> ForeignKeys {
        ForeignKeys {
            groups: combine(self.groups, other.groups),
            former_groups: combine(self.former_groups, other.former_groups),
            bytes: combine(self.bytes, other.bytes),
        }
    }
}
