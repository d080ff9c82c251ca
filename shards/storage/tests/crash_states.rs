//! Crash consistency: after a power cut at any change of a workload, in every possible disk state, all acknowledged
//! writes survive.
//!
//! The states are enumerated if they are few, and sampled otherwise: unsynced writes lost, kept, or torn by sectors;
//! names before or after each change since their directory was synced; lengths before or after. Recovery itself is
//! interrupted, too.

use rondo_storage::{Lsn, Manifest, MemorySortedStore, SortedStore, run_ready};

use crate::support::life::{Life, Mark, after_power_cut, eventful, power_cuts, read_all};
use crate::support::traced::{Files, TracedDisk};
use crate::support::{Dice, Shard, small_options, stride};

/// The fewest states that the enumeration must cover.
const STATES_MIN: usize = 4_000;

fn check_all(life: &Life) -> Result<usize, String> {
    check_from(life, 0)
}

/// Checks the power cuts after the first `skipped` changes.
fn check_from(life: &Life, skipped: usize) -> Result<usize, String> {
    let (trace, mut dice, mut states) = (life.disk.trace(), Dice(1), 0);
    for (at, cut) in power_cuts(&Files::new(), &trace).skip(skipped).step_by(stride()) {
        let mark = life.marks.iter().rev().find(|mark| mark.at <= at).expect("there is one at the very beginning");
        let issued = life.marks.iter().find(|mark| at < mark.at).map_or(u64::MAX, |mark| mark.issued);
        for files in cut.states(&mut dice) {
            let sorted = after_power_cut(&mark.sorted, &mut dice);
            let checked = check(&files, &sorted, mark, issued, &mut dice);
            states += checked.map_err(|what| format!("cut after change {at} of {}: {what}", trace.len()))?;
        }
    }
    Ok(states)
}

/// Recovers one disk state, then the states after a second power cut during that recovery. Returns the number of
/// states.
fn check(
    files: &Files,
    sorted: &MemorySortedStore,
    mark: &Mark,
    issued: u64,
    dice: &mut Dice,
) -> Result<usize, String> {
    let (disk, mut after) = (TracedDisk::with(files), sorted.clone());
    let seen = recover(&disk, &mut after, mark, issued)?;
    let again = recover(&disk, &mut after, mark, issued)?;
    if seen != again {
        return Err(format!("read {seen:?}, and after another start {again:?}"));
    }
    let (trace, mut states) = (disk.trace(), 1);
    let wanted = dice.roll(4 * trace.len() as u64 + 1) as usize;
    for (_, cut) in power_cuts(files, &trace).filter(|(at, _)| *at == wanted) {
        for files in cut.states(dice).into_iter().take(4) {
            let mut store = store_beside(&files, sorted, &after, dice);
            recover(&TracedDisk::with(&files), &mut store, mark, issued)?;
            states += 1;
        }
    }
    Ok(states)
}

fn recover(
    disk: &TracedDisk,
    sorted: &mut MemorySortedStore,
    mark: &Mark,
    issued: u64,
) -> Result<Vec<Option<u64>>, String> {
    let mut shard = Shard::open(disk, sorted, small_options()).map_err(|error| error.to_string())?;
    let report = shard.recovered.report.clone();
    if report.has_lost() || !report.set_aside.is_empty() {
        return Err(format!("a power cut is no damage: {report:?}"));
    }
    let seen = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| read_all(&mut shard, sorted)));
    let seen = seen.map_err(|_| "a value that was never written".to_owned())?;
    for (key, found) in seen.iter().enumerate() {
        let acknowledged = mark.acknowledged.get(&(key as u64)).copied().unwrap_or(0);
        let found = found.map(|found| if found == 0 { mark.newest_absence(key as u64, issued) } else { found });
        if found.is_none_or(|found| found < acknowledged || issued < found) {
            return Err(format!("key {key} was acknowledged at {acknowledged} and is at {found:?}: {report:?}"));
        }
    }
    Ok(seen)
}

#[test]
fn no_power_cut_in_any_state_of_the_disk_loses_what_was_acknowledged() {
    let states = check_all(&eventful()).unwrap_or_else(|what| panic!("{what}"));
    println!("{states} states after a power cut were recovered");
    assert!(states * stride() >= STATES_MIN, "{states} states");
}

#[test]
fn every_step_may_fail_and_nothing_acknowledged_is_lost_and_no_number_left_out() {
    let mut failed = 0;
    for kind in [std::io::ErrorKind::Other, std::io::ErrorKind::StorageFull] {
        for step in (0..).step_by(stride()) {
            let mut life = Life::begin();
            life.disk.fail(step, kind);
            let begun = life.disk.steps();
            for key in 0..10 {
                life.put(key, 2000 + 700 * key as usize);
                if key == 4 {
                    life.checkpoint(2).expect("checkpointed at the second try");
                }
            }
            assert_eq!(life.shard.recovered.store.last_lsn().0, 10);
            assert!(!life.disk.touched_after_failure(), "{kind:?} at step {step}");
            // Checking only the final states is enough here.
            let (mark, trace) = (life.marks.last().expect("many").clone(), life.disk.trace());
            let (_, cut) = power_cuts(&Files::new(), &trace).last().expect("one at least");
            let mut dice = Dice(step as u64);
            for files in cut.states(&mut dice) {
                let sorted = after_power_cut(&life.sorted, &mut dice);
                let checked = check(&files, &sorted, &mark, u64::MAX, &mut dice);
                checked.unwrap_or_else(|what| panic!("{kind:?} at step {step}: {what}"));
            }
            if life.disk.steps() - begun <= step {
                break;
            }
            failed += 1;
        }
    }
    assert!(failed * stride() > 100, "{failed} steps");
}

/// Checks the power cuts during a checkpoint beside a batch that needs a new segment. One of the two tasks makes some
/// changes first, and then the other one runs alone or in turns with it.
fn check_interleavings() -> Result<usize, String> {
    let mut states = 0;
    let orders = (0..8).map(|lead| (true, lead)).chain([1, 5, 11, 12, 13, 14, 16].map(|lead| (false, lead)));
    for (case, (writer_leads, lead)) in orders.enumerate() {
        let mut life = Life::begin();
        (0..4).for_each(|key| life.put(key, 9000));
        let (begun, mut turn) = (life.disk.trace_len(), 0);
        life.checkpoint_beside_put(9000, || {
            turn += 1;
            if turn <= lead { writer_leads } else { !writer_leads && (case % 2 == 0 || turn % 2 == 0) }
        });
        // These fill the segment, and begin the one that the housekeeper has recycled or prepared.
        (1..3).for_each(|key| life.put(key, 9000));
        states += check_from(&life, begun).map_err(|what| format!("case {case}: {what}"))?;
    }
    Ok(states)
}

#[test]
fn no_power_cut_during_housekeeping_beside_a_batch_loses_what_was_acknowledged() {
    let states = check_interleavings().unwrap_or_else(|what| panic!("{what}"));
    println!("{states} states after a power cut were recovered");
    assert!(states * stride() >= STATES_MIN / 2, "{states} states");
}

/// A checkpoint is complete when the manifest records it. A recovery that repeated it would not notice that the store
/// was replaced.
#[test]
fn segments_that_cannot_be_removed_do_not_keep_a_checkpoint_from_its_end() {
    let mut life = Life::begin();
    (0..8).for_each(|key| life.put(key, 9000));
    let before = life.shard.writer.segments();
    // The manifest and its copy take five changes each.
    life.disk.fail(10, std::io::ErrorKind::Other);
    life.checkpoint(1).expect("at the first try");
    assert_eq!(life.shard.writer.segments(), before, "nothing could be removed");
    life.put(1, 10);
    life.checkpoint(1).expect("checkpointed");
    assert!(life.shard.writer.segments() < 2, "they went with the next one");
}

#[test]
fn a_recovery_from_rot_may_be_cut_short_anywhere_and_loses_no_more() {
    let mut life = Life::begin();
    for key in 0..8 {
        life.put(key, 900);
    }
    life.shard.seal().expect("sealed");
    // Corrupt the object of key 3, and swap the batches of keys 4 and 5.
    life.disk.spoil("wal/0000000000000001.log", |segment| {
        segment[(2 + 3) * 4096 + 500] ^= 1;
        let (left, right) = segment.split_at_mut((2 + 5) * 4096);
        left[(2 + 4) * 4096..].swap_with_slice(&mut right[..4096]);
    });
    let (files, mark, mut dice, mut states) = (life.disk.files(), life.marks.last().expect("many").clone(), Dice(5), 0);
    // Key 2 has the token of key 3, and is older than the lost record.
    let found = |key: u64| if key < 8 { Some(key + 1) } else { Some(0) };
    let expected: Vec<Option<u64>> = (0..12).map(|key| if matches!(key, 2 | 3) { None } else { found(key) }).collect();
    let (disk, mut sorted) = (TracedDisk::with(&files), mark.sorted.clone());
    let look = |disk: &TracedDisk, sorted: &mut MemorySortedStore| {
        let mut shard = Shard::open(disk, sorted, small_options()).expect("opened");
        assert_eq!(read_all(&mut shard, sorted), expected, "{:?}", shard.recovered.report);
        assert_eq!(shard.recovered.store.wounds().len(), 1);
    };
    look(&disk, &mut sorted);
    let trace = disk.trace();
    for (_, cut) in power_cuts(&files, &trace) {
        for files in cut.states(&mut dice) {
            let mut store = store_beside(&files, &mark.sorted, &sorted, &mut dice);
            look(&TracedDisk::with(&files), &mut store);
            states += 1;
        }
    }
    println!("{states} states of an interrupted recovery");
    assert!(states > 80, "{states}");
}

/// Picks a sorted store that is consistent with these files: the one from before or from after a recovery. It has at
/// least the records that the manifest claims.
fn store_beside(
    files: &Files,
    before: &MemorySortedStore,
    after: &MemorySortedStore,
    dice: &mut Dice,
) -> MemorySortedStore {
    let manifest = run_ready(Manifest::read(&TracedDisk::with(files))).ok().flatten();
    let needed = manifest.map_or(Lsn(0), |manifest| manifest.upto);
    let may_be_old = needed <= before.durable_upto().expect("memory does not fail");
    if may_be_old && dice.roll(2) == 0 { before.clone() } else { after.clone() }
}

/// In some state, each of these bugs loses an acknowledged write or returns data that was never written.
#[cfg(feature = "planted")]
#[test]
fn the_planted_bugs_are_found() {
    use rondo_storage::planted::{StorageBug, plant};
    for bug in [StorageBug::SkipSync, StorageBug::SkipCrc] {
        plant(Some(bug));
        let found = std::panic::catch_unwind(|| check_all(&eventful()));
        plant(None);
        match found {
            Ok(Ok(states)) => panic!("{bug:?} was not found in {states} states"),
            Ok(Err(what)) => println!("{bug:?}: {what}"),
            Err(_) => println!("{bug:?}: a broken belief"),
        }
    }
}
