//! Stores the retimed object of one key. It queues behind the key's writes, and each load is retimed already.

use crate::event::LoadResult;
use crate::replica::merge::note_hint;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;

#[derive(Debug)]
pub(crate) struct Retime {
    pub(crate) key: ObjectKey,
}

impl Retime {
    pub(crate) fn apply(&self, current: Option<&mut LoadResult>, cx: &mut Context<'_>) {
        if self.store(current, cx)
            && let Some(search) = &mut cx.state.future_keys.search
        {
            search.unstored = search.unstored.saturating_sub(1);
        }
    }

    /// Returns false if the key must be tried again.
    fn store(&self, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> bool {
        let Some(group) = cx.members.group(&self.key) else { return true };
        let (object, lsn) = match current {
            Some(LoadResult::Object { object, lsn }) => (object, lsn),
            Some(LoadResult::Nothing) => return true,
            Some(LoadResult::Lost | LoadResult::Unreadable) | None => return false,
        };
        // A new record would make a doubtful object count as intact.
        if cx.state.local_replica().is_recovering(group, self.key.token()) || cx.check_append(object).is_err() {
            return false;
        }
        let before = LoadResult::Object { object: object.clone(), lsn: *lsn };
        *lsn = cx.append(group, &self.key, object);
        note_hint(group, Some(&before), (object, *lsn), cx);
        true
    }
}
