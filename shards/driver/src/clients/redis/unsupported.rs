//! Counts the unsupported commands and scripts of a shard's Redis connections by user.

use std::sync::Arc;

use rondo_redis::UnsupportedUse;

use super::RedisClient;
use super::texts::needs_register;

impl RedisClient<'_> {
    #[cold]
    pub(super) fn count_unsupported(&mut self, refused: UnsupportedUse) {
        self.connections.activity.unsupported_at = Some(self.now);
        let account = self.connection().account;
        Arc::make_mut(&mut self.shared.unsupported).count(&self.connections.accounts.get(account).name, refused);
    }

    /// Refuses a read-modify-write `command` in the last-write-wins keyspace `keyspace`.
    #[cold]
    pub(super) fn fail_without_register(&mut self, command: &str, keyspace: &str) {
        self.count_unsupported(UnsupportedUse::no_register());
        self.fail(&needs_register(command, keyspace));
    }
}
