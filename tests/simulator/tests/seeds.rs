//! A few seeds keep every promise, and a seed means the same run every time.

use rondo_simulator::simulation::run_seed;
use rondo_simulator::{availability, retiming, sites, size};

fn check(seed: u64) {
    let report = run_seed(seed, false);
    assert_eq!(report.violation, None, "seed {seed}: cargo simulate run --seeds 1 --from {seed} --trace");
}

#[test]
fn a_few_seeds_keep_every_promise() {
    (0..4).for_each(check);
}

#[test]
#[ignore = "second tier: slow"]
fn a_seed_means_the_same_run_every_time() {
    for seed in [3, 14] {
        let (first, second) = (run_seed(seed, false), run_seed(seed, false));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.coverage, second.coverage, "seed {seed}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_readable_run_is_the_same_run() {
    let (silent, readable) = (run_seed(5, false), run_seed(5, true));
    assert_eq!(silent.hash, readable.hash);
    assert!(silent.tail.is_empty() && !readable.tail.is_empty());
}

#[test]
fn retimed_keys_keep_their_values() {
    for seed in [1, 5] {
        assert_eq!(retiming::run(seed, false).violation, None, "seed {seed}");
    }
}

#[test]
fn two_seeds_are_two_runs() {
    assert_ne!(run_seed(1, false).hash, run_seed(2, false).hash);
}

/// In this seed two replicas refuse a change because they lack the new epoch, and the third one hangs.
#[test]
fn a_program_returns_from_a_silent_replica_to_those_that_have_refused() {
    assert_eq!(availability::run(None, 2_612_375_690, false).violation, None);
}

/// In this seed a node has saved the topology that removes it, and is started again before it has adopted it.
#[test]
fn a_node_does_not_start_once_it_has_saved_its_removal() {
    assert_eq!(sites::run(2_612_404_341, false).violation, None);
}

/// In this seed a standby loses most keepers after they have accepted its link, and before any node has adopted it.
#[test]
fn a_link_survives_the_loss_of_keepers_that_have_only_accepted_it() {
    assert_eq!(sites::run(2_612_450_241, false).violation, None);
}

/// In this seed N of one keyspace rises between the pages of a fill and the pull that ends it.
#[test]
fn a_fill_ends_separately_for_a_keyspace_that_has_left_its_group() {
    check(2_511_895_706);
}

/// In this seed a fill places a key below a merge that is about to purge the key's removal.
#[test]
#[ignore = "second tier: slow"]
fn a_merge_is_discarded_if_a_fill_has_placed_what_it_would_uncover() {
    check(82_000_109);
}

/// In this seed the reads of a source queue for more than ten seconds, while its store works on those of other pulls.
#[test]
#[ignore = "second tier: slow"]
fn a_pass_stays_with_a_source_whose_reads_only_queue() {
    assert_eq!(size::run(3_304_952_768, false).violation, None);
}

/// In this seed a replica catches up for an hour, and its peers pull from it several times meanwhile.
#[test]
#[ignore = "second tier: slow"]
fn a_backlog_is_not_named_again_to_a_replica_that_has_passed_it() {
    check(86_000_018);
}

/// In this seed both peers begin a comparison with a replica just before its fill ends.
#[test]
#[ignore = "second tier: slow"]
fn a_filled_replica_does_not_send_its_objects_back() {
    assert_eq!(size::run(87_000_408, false).violation, None);
}

/// In this seed a member of the primary starts while all its clocks are ahead, and again after they are corrected.
#[test]
#[ignore = "second tier: slow"]
fn a_standby_does_not_take_a_corrected_clock_for_a_restore() {
    assert_eq!(sites::run(93_001_517, false).violation, None);
}

/// In this seed a cluster becomes a standby while it still stores a purgeable key that its catalogue has dropped.
#[test]
#[ignore = "second tier: slow"]
fn a_catalogue_lists_the_keys_that_a_lower_horizon_uncovers() {
    assert_eq!(sites::run(94_000_323, false).violation, None);
}

/// In this seed a fill is not exact, and its source was filled from a node that has since left the group. The receiver
/// has a cursor for that node, from a pull that has left out the old objects.
#[test]
#[ignore = "second tier: slow"]
fn a_cursor_for_a_former_replica_does_not_replace_the_comparison_after_a_fill() {
    check(121_000_739);
}

/// In this seed the pulls that close two fills of one group overlap, and that of the earlier fill ends first.
#[test]
#[ignore = "second tier: slow"]
fn a_fill_is_checked_against_its_own_source() {
    check(122_003_714);
}

/// In this seed an intact replica fetches large objects from one that is being filled, over a slow link.
#[test]
#[ignore = "second tier: slow"]
fn a_pull_from_a_wounded_replica_does_not_interrupt_its_fill() {
    assert_eq!(size::run(122_004_068, false).violation, None);
}

/// In this seed a node pauses as often as the client writes, and most writes need that node.
#[test]
fn the_steady_writes_do_not_all_meet_a_recurring_fault() {
    assert_eq!(size::run(124_006_318, false).violation, None);
}

/// In this seed a new standby discards its keys, and then loses the run with their removals.
#[test]
#[ignore = "second tier: slow"]
fn a_lost_run_brings_back_no_key_that_a_standby_has_discarded() {
    assert_eq!(sites::run(124_009_421, false).violation, None);
}

/// In this seed a member that has left replaces another, and that move is aborted after its first step.
#[test]
fn a_rebalance_drains_a_member_that_an_abort_has_left_without_weight() {
    check(127_001_738);
}

/// In this seed the holder of hints names its new keys twice, because their replica is behind.
#[test]
fn hints_in_runs_are_delivered_within_their_limits() {
    assert_eq!(size::run(127_002_188, false).violation, None);
}

/// In this seed a node wakes from a long pause, and sends a write on links that both other replicas have given up.
#[test]
fn a_write_is_sent_again_on_a_link_that_replaces_a_lost_one() {
    assert_eq!(availability::run(None, 127_005_065, false).violation, None);
}

/// In this seed the source of a fill pauses after its last page.
#[test]
#[ignore = "second tier: slow"]
fn the_pull_that_completes_a_fill_waits_for_a_paused_source() {
    assert_eq!(size::run(127_005_988, false).violation, None);
}

/// In this seed a replaced node starts again, and gets a read with R = 1 before its first link opens.
#[test]
fn a_restarted_node_hears_of_a_move_before_it_reads_its_own_copy() {
    check(600_105_382);
}

/// In this seed a full disk stores a tombstone ahead of its checkpoint, and the run of that checkpoint is lost.
#[test]
fn a_fill_hides_no_delete_that_has_survived_its_checkpoint() {
    check(731_002_572);
}

/// In this seed the client writes as often as a partition recurs, and would do so each time at the moment of its end.
#[test]
fn a_write_before_the_links_are_back_counts_as_meeting_the_partition() {
    assert_eq!(size::run(907_396_688, false).violation, None);
}

/// In this seed a node drops a virtual node whose key it has just flushed, and cannot write the manifest until later.
#[test]
fn a_dropped_virtual_node_leaves_no_key_in_memory() {
    check(952_004_312);
}

/// In this seed a standby first hears of an epoch from the node that this epoch removes, which is told no users.
#[test]
fn a_standby_takes_no_settings_from_a_former_member() {
    assert_eq!(sites::run(963_009_051, false).violation, None);
}

/// In this seed the links of a busy source break every 15 s, which is sooner than it answers.
#[test]
fn a_pull_advances_although_each_answer_outlasts_a_link() {
    assert_eq!(size::run(985_006_068, false).violation, None);
}

/// In this seed a full disk gets room again, and a checkpoint passes the deletes that were to be written ahead of it.
#[test]
fn deletes_written_late_hide_no_later_value() {
    check(1_007_008_303);
}
