//! The scenarios and events for the planted bugs that a random run does not reveal.

use rondo_protocol::planted::Planted as ProtocolBug;
use rondo_storage::planted::StorageBug;

use super::Bug;
use crate::availability::NodeFault;
use crate::objective::Event;

/// The scenario of this name.
macro_rules! scenario {
    ($name:literal) => {
        Some(include_str!(concat!("../../scenarios/", $name, ".txt")))
    };
}

impl Bug {
    /// For races that chance seldom meets: the scenario in which the bug does harm.
    pub(super) fn scenario(self) -> Option<&'static str> {
        match self {
            Bug::Protocol(ProtocolBug::WoundedAnswers | ProtocolBug::HealedAfterOne) => {
                scenario!("a_lost_disk_is_filled_by_the_others")
            }
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => {
                scenario!("a_read_shows_nothing_that_a_crash_takes_back")
            }
            Bug::Protocol(ProtocolBug::RefillOmitsKeys) => {
                scenario!("disks_that_are_lost_one_after_another_lose_no_write")
            }
            Bug::Protocol(ProtocolBug::BusyWhileMemberIsDown) => scenario!("status_promises_the_quorum_of_two_nodes"),
            Bug::Storage(StorageBug::InventoryIgnored) => {
                scenario!("a_run_that_a_fill_wrote_is_missed_when_it_vanishes")
            }
            Bug::Protocol(ProtocolBug::SoleLossUnreported) => scenario!("status_knows_of_a_lost_only_copy"),
            Bug::Protocol(ProtocolBug::SoleLossMoves) => scenario!("a_lost_only_copy_moves_only_when_it_is_accepted"),
            Bug::Protocol(ProtocolBug::MoveIgnoresReserve) => scenario!("a_move_pauses_at_the_reserve"),
            Bug::Protocol(ProtocolBug::PausedMoveStopsSweeps) => scenario!("a_paused_move_is_suspended_for_sweeps"),
            Bug::Protocol(ProtocolBug::FullDiskBlocksMove) => scenario!("a_node_joins_beside_full_disks"),
            Bug::Protocol(ProtocolBug::CursorOutlivesWound) => scenario!("a_wound_voids_the_cursors_of_its_replica"),
            Bug::Protocol(ProtocolBug::CursorOutlivesFill | ProtocolBug::BaseTakenUnmerged) => {
                scenario!("a_fill_voids_the_cursors_of_other_replicas")
            }
            Bug::Protocol(ProtocolBug::FillCursorSavedFirst) => scenario!("a_crash_during_a_fill_leaves_no_cursor"),
            Bug::Protocol(ProtocolBug::FillSpansSweeps) => scenario!("an_unfinished_fill_holds_up_the_sweeps"),
            Bug::Protocol(ProtocolBug::ComparisonStartsOver) => scenario!("a_comparison_ends_beside_writes"),
            Bug::Protocol(ProtocolBug::HintsReadNeighbours) => scenario!("hints_do_not_pay_for_a_large_keyspace"),
            Bug::Protocol(ProtocolBug::LatePageEndsFill) => scenario!("a_join_ends_although_its_source_pauses"),
            Bug::Protocol(ProtocolBug::LatePageSentAgain) => scenario!("a_queue_of_pages_is_not_a_wrong_clock"),
            Bug::Protocol(ProtocolBug::RefusedObjectStopsPull) => {
                scenario!("a_version_from_the_future_holds_up_only_itself")
            }
            Bug::Protocol(ProtocolBug::SplitForgetsHalf) => scenario!("a_split_keeps_the_wounds_of_both_halves"),
            Bug::Protocol(ProtocolBug::CursorOutlivesRollback) => {
                scenario!("a_rollback_voids_the_cursors_of_other_replicas")
            }
            Bug::Protocol(ProtocolBug::CursorTakenAtHedge) => scenario!("a_hedge_carries_no_cursor"),
            Bug::Protocol(ProtocolBug::CoverCountsWithoutOwnCopy) => scenario!("a_covered_answer_needs_the_own_copy"),
            Bug::Protocol(ProtocolBug::CoverIgnoresLineage) => scenario!("a_void_cursor_covers_nothing"),
            Bug::Protocol(ProtocolBug::FloorForgetsFill) => scenario!("a_fill_raises_the_floor_for_overwrites"),
            Bug::Protocol(ProtocolBug::BoundIgnoresSlowDisk) => scenario!("one_slow_disk_delays_no_quorum"),
            Bug::Protocol(ProtocolBug::MissingQuorumUnreported) => {
                scenario!("status_knows_the_quorum_of_the_next_ring")
            }
            Bug::Protocol(ProtocolBug::PartitionUnreported) => scenario!("status_knows_of_a_cut_link"),
            Bug::Protocol(ProtocolBug::HintsGoEarly) => scenario!("hints_stay_until_the_last_replica_has_them"),
            Bug::Protocol(ProtocolBug::PulledBeforeSync) => {
                scenario!("what_was_taken_over_is_on_disk_before_others_forget_it")
            }
            Bug::Protocol(ProtocolBug::FallbackForgetsItsDots) => scenario!("who_stands_in_twice_hides_nothing"),
            Bug::Protocol(ProtocolBug::HlcBackwards) => {
                scenario!("a_clock_set_back_does_not_lose_against_its_own_past")
            }
            Bug::Protocol(ProtocolBug::BallotTwice) => scenario!("a_failed_attempt_uses_up_its_ballot"),
            Bug::Protocol(ProtocolBug::PromiseBeforeDurable) => scenario!("a_promise_outlives_a_power_cut"),
            Bug::Protocol(ProtocolBug::CopyBreaksPromise) => scenario!("a_promise_is_kept_to_those_who_bring_copies"),
            Bug::Protocol(ProtocolBug::RefusedCopyCounts) => {
                scenario!("a_copy_that_a_promise_refuses_is_agreed_on_anew")
            }
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => scenario!("who_misses_a_change_of_a_register_is_told"),
            Bug::Protocol(ProtocolBug::NextRingIgnored) => scenario!("a_write_waits_for_the_next_ring_too"),
            Bug::Protocol(ProtocolBug::WoundedSourceCounts) => {
                scenario!("who_comes_is_filled_by_those_who_lack_nothing")
            }
            Bug::Protocol(ProtocolBug::CurrentAcrossEpochs) => scenario!("a_watch_with_an_old_topology_is_not_current"),
            Bug::Protocol(ProtocolBug::FillNeverNotifies) => scenario!("a_feed_gets_keys_that_came_in_bulk"),
            Bug::Protocol(ProtocolBug::CursorForgetsAbsent) => scenario!("a_cursor_remembers_members_that_are_behind"),
            Bug::Protocol(ProtocolBug::WatermarkNotDurable) => scenario!("a_cursor_survives_clocks_that_are_set_back"),
            Bug::Protocol(ProtocolBug::FeedCountsMembers) => scenario!("a_feed_lists_and_follows_while_a_rack_is_down"),
            Bug::Protocol(ProtocolBug::RestoreUnnoticed) => scenario!("a_feed_lists_again_after_a_restore"),
            Bug::Protocol(ProtocolBug::TailGapIgnored) => scenario!("a_watch_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::FeedTailGapIgnored) => scenario!("a_feed_falls_out_of_the_buffer_of_writes"),
            Bug::Protocol(ProtocolBug::GoneAtFirstSweep) => scenario!("one_sweep_forgets_no_delete"),
            Bug::Protocol(ProtocolBug::SweepTrustsOneClock) => scenario!("a_step_of_one_clock_stops_no_other_node"),
            Bug::Protocol(ProtocolBug::ClockStepIsBelieved) => scenario!("a_step_of_one_clock_leaves_no_trace"),
            Bug::Protocol(ProtocolBug::QueueTakenForOffset) => scenario!("a_queue_of_pages_is_not_a_wrong_clock"),
            Bug::Protocol(ProtocolBug::RetractedSweepBinds) => scenario!("a_sweep_in_the_future_is_retracted"),
            Bug::Protocol(ProtocolBug::RewoundClockWritesBlindly) => {
                scenario!("a_rewound_clock_overwrites_nothing_later")
            }
            Bug::Protocol(ProtocolBug::HintsHoldUpNoSweep) => {
                scenario!("nothing_deleted_goes_while_somebody_keeps_a_hint")
            }
            Bug::Protocol(ProtocolBug::DoubtIgnored) => scenario!("an_old_copy_of_a_directory_brings_nothing_back"),
            Bug::Storage(StorageBug::ReplacedIsExported) => scenario!("a_fill_brings_no_deleted_value_back"),
            Bug::Storage(StorageBug::RetryFailedSync) => {
                scenario!("a_sync_that_failed_is_not_tried_again_and_believed")
            }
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

    /// For bugs that cost time or availability: the event during which the objective is missed.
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
