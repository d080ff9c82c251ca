//! Describes in words how far a node is behind the other replicas of its keys.

use std::time::Duration;

use rondo_protocol::wire::SyncState;

use crate::admin_api::status::SyncReport;

/// Describes the repair work that is left; `None` if the node is in sync.
pub fn behind(sync: SyncState) -> Option<String> {
    let SyncState { wounded_vnodes, comparisons_left, comparisons, time_left } = sync;
    let lacks = match wounded_vnodes {
        0 => None,
        1 => Some("1 virtual node is missing data".to_owned()),
        _ => Some(format!("{wounded_vnodes} virtual nodes are missing data")),
    };
    let left = (0 < comparisons_left).then(|| format!("{comparisons_left} of {comparisons} comparisons are left"));
    let time = (Duration::ZERO < time_left).then(|| format!("about {} s", time_left.as_secs() + 1));
    let said: Vec<String> = [lacks, left, time].into_iter().flatten().collect();
    (!sync.is_in_sync()).then(|| said.join(", "))
}

pub fn sync_report(sync: SyncState) -> SyncReport {
    SyncReport {
        is_in_sync: sync.is_in_sync(),
        behind: behind(sync),
        wounded_vnodes: sync.wounded_vnodes,
        comparisons: sync.comparisons,
        comparisons_left: sync.comparisons_left,
        seconds_left: (!sync.time_left.is_zero()).then(|| sync.time_left.as_secs() + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_is_told_and_how_long_it_takes_if_that_is_known() {
        let sync = SyncState { comparisons: 8, ..SyncState::default() };
        assert_eq!(behind(sync), None);
        let sync = SyncState { wounded_vnodes: 2, ..sync };
        assert_eq!(behind(sync).as_deref(), Some("2 virtual nodes are missing data"));
        let sync = SyncState { comparisons_left: 3, time_left: Duration::from_millis(1500), ..sync };
        let expected = "2 virtual nodes are missing data, 3 of 8 comparisons are left, about 2 s";
        assert_eq!(behind(sync).as_deref(), Some(expected));
    }
}
