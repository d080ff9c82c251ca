//! The scenarios and events for the planted bugs that a random run does not reveal.

use rondo_protocol::planted::Planted as ProtocolBug;
use rondo_storage::planted::StorageBug;

use super::Bug;
use crate::availability::NodeFault;
use crate::objective::Event;

/// The scenario of this name.
macro_rules! story {
    ($name:literal) => {
        Some(include_str!(concat!("../../scenarios/", $name, ".txt")))
    };
}

impl Bug {
    /// For races that chance seldom meets: the story in which the bug does harm.
    pub(super) fn story(self) -> Option<&'static str> {
        match self {
            Bug::Protocol(ProtocolBug::WoundedAnswers | ProtocolBug::HealedAfterOne) => {
                story!("a_lost_disk_is_filled_by_the_others")
            }
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => {
                story!("a_read_shows_nothing_that_a_crash_takes_back")
            }
            Bug::Protocol(ProtocolBug::RefillOmitsKeys) => {
                story!("disks_that_are_lost_one_after_another_lose_no_write")
            }
            Bug::Protocol(ProtocolBug::BusyWhileMemberIsDown) => story!("status_promises_the_quorum_of_two_nodes"),
            Bug::Storage(StorageBug::InventoryIgnored) => story!("a_run_that_a_fill_wrote_is_missed_when_it_vanishes"),
            Bug::Protocol(ProtocolBug::SoleLossUnreported) => story!("status_knows_of_a_lost_only_copy"),
            Bug::Protocol(ProtocolBug::SoleLossMoves) => story!("a_lost_only_copy_moves_only_when_it_is_accepted"),
            Bug::Protocol(ProtocolBug::MoveIgnoresReserve) => story!("a_move_pauses_at_the_reserve"),
            Bug::Protocol(ProtocolBug::PausedMoveStopsSweeps) => story!("a_paused_move_is_suspended_for_sweeps"),
            Bug::Protocol(ProtocolBug::FullDiskBlocksMove) => story!("a_node_joins_beside_full_disks"),
            Bug::Protocol(ProtocolBug::CursorOutlivesWound) => story!("a_wound_voids_the_cursors_of_its_replica"),
            Bug::Protocol(ProtocolBug::CursorOutlivesFill | ProtocolBug::BaseTakenUnmerged) => {
                story!("a_fill_voids_the_cursors_of_other_replicas")
            }
            Bug::Protocol(ProtocolBug::FillCursorSavedFirst) => story!("a_crash_during_a_fill_leaves_no_cursor"),
            Bug::Protocol(ProtocolBug::FillSpansSweeps) => story!("an_unfinished_fill_holds_up_the_sweeps"),
            Bug::Protocol(ProtocolBug::ComparisonStartsOver) => story!("a_comparison_ends_beside_writes"),
            Bug::Protocol(ProtocolBug::HintsReadNeighbours) => story!("hints_do_not_pay_for_a_large_keyspace"),
            Bug::Protocol(ProtocolBug::LatePageEndsFill) => story!("a_join_ends_although_its_source_pauses"),
            Bug::Protocol(ProtocolBug::LatePageSentAgain) => story!("a_queue_of_pages_is_not_a_wrong_clock"),
            Bug::Protocol(ProtocolBug::RefusedObjectStopsPull) => {
                story!("a_version_from_the_future_holds_up_only_itself")
            }
            Bug::Protocol(ProtocolBug::SplitForgetsHalf) => story!("a_split_keeps_the_wounds_of_both_halves"),
            Bug::Protocol(ProtocolBug::CursorOutlivesRollback) => {
                story!("a_rollback_voids_the_cursors_of_other_replicas")
            }
            Bug::Protocol(ProtocolBug::CursorTakenAtHedge) => story!("a_hedge_carries_no_cursor"),
            Bug::Protocol(ProtocolBug::CoverCountsWithoutOwnCopy) => story!("a_covered_answer_needs_the_own_copy"),
            Bug::Protocol(ProtocolBug::CoverIgnoresLineage) => story!("a_void_cursor_covers_nothing"),
            Bug::Protocol(ProtocolBug::FloorForgetsFill) => story!("a_fill_raises_the_floor_for_overwrites"),
            Bug::Protocol(ProtocolBug::BoundIgnoresSlowDisk) => story!("one_slow_disk_delays_no_quorum"),
            Bug::Protocol(ProtocolBug::MissingQuorumUnreported) => story!("status_knows_the_quorum_of_the_next_ring"),
            Bug::Protocol(ProtocolBug::PartitionUnreported) => story!("status_knows_of_a_cut_link"),
            Bug::Protocol(ProtocolBug::HintsGoEarly) => story!("hints_stay_until_the_last_replica_has_them"),
            Bug::Protocol(ProtocolBug::PulledBeforeSync) => {
                story!("what_was_taken_over_is_on_disk_before_others_forget_it")
            }
            Bug::Protocol(ProtocolBug::FallbackForgetsItsDots) => story!("who_stands_in_twice_hides_nothing"),
            Bug::Protocol(ProtocolBug::HlcBackwards) => story!("a_clock_set_back_does_not_lose_against_its_own_past"),
            Bug::Protocol(ProtocolBug::BallotTwice) => story!("a_failed_attempt_uses_up_its_ballot"),
            Bug::Protocol(ProtocolBug::PromiseBeforeDurable) => story!("a_promise_outlives_a_power_cut"),
            Bug::Protocol(ProtocolBug::CopyBreaksPromise) => story!("a_promise_is_kept_to_those_who_bring_copies"),
            Bug::Protocol(ProtocolBug::RefusedCopyCounts) => story!("a_copy_that_a_promise_refuses_is_agreed_on_anew"),
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => story!("who_misses_a_change_of_a_register_is_told"),
            Bug::Protocol(ProtocolBug::NextRingIgnored) => story!("a_write_waits_for_the_next_ring_too"),
            Bug::Protocol(ProtocolBug::WoundedSourceCounts) => story!("who_comes_is_filled_by_those_who_lack_nothing"),
            Bug::Protocol(ProtocolBug::CurrentAcrossEpochs) => story!("a_watch_with_an_old_topology_is_not_current"),
            Bug::Protocol(ProtocolBug::FillNeverNotifies) => story!("a_feed_gets_keys_that_came_in_bulk"),
            Bug::Protocol(ProtocolBug::CursorForgetsAbsent) => story!("a_cursor_remembers_members_that_are_behind"),
            Bug::Protocol(ProtocolBug::WatermarkNotDurable) => story!("a_cursor_survives_clocks_that_are_set_back"),
            Bug::Protocol(ProtocolBug::FeedCountsMembers) => story!("a_feed_lists_and_follows_while_a_rack_is_down"),
            Bug::Protocol(ProtocolBug::RestoreUnnoticed) => story!("a_feed_lists_again_after_a_restore"),
            Bug::Protocol(ProtocolBug::TailGapIgnored) => story!("a_watch_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::FeedTailGapIgnored) => story!("a_feed_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::GoneAtFirstSweep) => story!("one_sweep_forgets_no_delete"),
            Bug::Protocol(ProtocolBug::SweepTrustsOneClock) => story!("a_step_of_one_clock_stops_no_other_node"),
            Bug::Protocol(ProtocolBug::ClockStepIsBelieved) => story!("a_step_of_one_clock_leaves_no_trace"),
            Bug::Protocol(ProtocolBug::QueueTakenForOffset) => story!("a_queue_of_pages_is_not_a_wrong_clock"),
            Bug::Protocol(ProtocolBug::RetractedSweepBinds) => story!("a_sweep_in_the_future_is_retracted"),
            Bug::Protocol(ProtocolBug::RewoundClockWritesBlindly) => story!("a_rewound_clock_overwrites_nothing_later"),
            Bug::Protocol(ProtocolBug::HintsHoldUpNoSweep) => {
                story!("nothing_deleted_goes_while_somebody_keeps_a_hint")
            }
            Bug::Protocol(ProtocolBug::DoubtIgnored) => story!("an_old_copy_of_a_directory_brings_nothing_back"),
            Bug::Storage(StorageBug::ReplacedIsExported) => story!("a_fill_brings_no_deleted_value_back"),
            Bug::Storage(StorageBug::RetryFailedSync) => story!("a_sync_that_failed_is_not_tried_again_and_believed"),
            Bug::Protocol(_) | Bug::Storage(_) => None,
        }
    }

    /// For bugs that let a half-broken node fail requests: that node's fault.
    pub(super) fn node_fault(self) -> Option<NodeFault> {
        match self {
            Bug::Protocol(ProtocolBug::WriteWaitsForOwnDisk) => Some(NodeFault::HungReads),
            Bug::Protocol(ProtocolBug::StoppingPeerStillChosen) => Some(NodeFault::Restart),
            Bug::Protocol(_) | Bug::Storage(_) => None,
        }
    }

    /// For bugs that cost time or availability: the event beside which the objective is missed.
    pub(super) fn event(self) -> Option<Event> {
        let Bug::Protocol(bug) = self else {
            return (self == Bug::Storage(StorageBug::BackgroundUnpaced)).then_some(Event::Backup);
        };
        match bug {
            ProtocolBug::NoHedge => Some(Event::SlowDiskPlainClient),
            ProtocolBug::NewEpochFailsPut => Some(Event::Epochs),
            ProtocolBug::NoFlowControl => Some(Event::BulkLoad),
            ProtocolBug::NoReplicaLeftBehind | ProtocolBug::LeftBehindWithoutNotice => Some(Event::SickReplica),
            ProtocolBug::NoShedding => Some(Event::Overload),
            ProtocolBug::BusyDiskIsBypassed => Some(Event::BusyDisks),
            ProtocolBug::NoFairShare => Some(Event::Flood),
            ProtocolBug::EqualShares => Some(Event::WideFlood),
            ProtocolBug::NoBulkShare => Some(Event::PutFlood),
            ProtocolBug::QuotaForEachNode | ProtocolBug::DemandOutlivesNode => Some(Event::QuotaRestart),
            ProtocolBug::DemandNotRelayed => Some(Event::QuotaPartition),
            _ => None,
        }
    }
}
