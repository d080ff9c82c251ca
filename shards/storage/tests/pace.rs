//! The rate limiter of a device, with workers that pause as it says, under seeded loads and latencies.

use core::time::Duration;

use rondo_storage::limits::{
    DEVICE_PAUSE_MAX, DEVICE_WINDOW, PIECE_BYTES, PIECE_BYTES_BEHIND, QUICKEST_OPERATIONS, SPARE_RATE_MIN,
    SPARE_RATE_START, UNLIMITED_AFTER,
};
use rondo_storage::{CpuBudget, DeviceLimiter, DeviceLoad, DeviceMeter, DeviceOperation, DeviceWork, Limiters};

use crate::support::Dice;

const SEEDS: u64 = 20;
const SECONDS: u64 = 20;
const PIECE: u64 = PIECE_BYTES as u64;
/// The time that the device takes for a piece.
const PIECE_TIME: Duration = Duration::from_micros(100);
/// The bytes that merges must read and write for each byte of inflow.
const MERGED_TIMES: u64 = 8;

/// A load on a device, and the jobs beside it.
#[derive(Clone, Copy, Debug)]
struct Load {
    /// Bytes a second.
    inflow: u64,
    /// The share of windows in which requests are slow, in percent.
    slow_percent: u64,
    jobs: usize,
}

impl Load {
    fn of(dice: &mut Dice) -> Load {
        let slow_percent = [0, 10, 50, 100][dice.roll(4) as usize];
        Load { inflow: dice.roll(40) * 1_000_000, slow_percent, jobs: 1 + dice.roll(16) as usize }
    }
}

/// Charges a piece of work on an idle core.
fn charge(device: &mut DeviceLimiter, work: DeviceWork, bytes: u64, now: Duration) -> Duration {
    Limiters { device, cpu: &mut CpuBudget::default(), now }.charge(work, bytes, Duration::ZERO)
}

/// The bytes that each job has moved, and the largest backlog of checkpoints and merges in seconds of inflow.
fn run(load: Load, dice: &mut Dice) -> (Vec<u64>, f64) {
    let mut limiter = DeviceLimiter::default();
    // Worker 0 writes checkpoints, worker 1 merges, and the others are jobs.
    let (mut free_at, mut moved) = (vec![Duration::ZERO; 2 + load.jobs], vec![0; 2 + load.jobs]);
    let (mut logged, mut backlog_max) = (0, 0.0f64);
    for window in 1..=10 * SECONDS as u32 {
        let (began, end) = (DEVICE_WINDOW * (window - 1), DEVICE_WINDOW * window);
        let slow = if dice.roll(100) < load.slow_percent { 11 + dice.roll(990) } else { dice.roll(11) };
        limiter.report(DeviceLoad { logged_bytes: load.inflow / 10, operations: 1000, slow }, began);
        logged += load.inflow / 10;
        let due = |worker: usize| [logged, MERGED_TIMES * logged].get(worker).copied().unwrap_or(u64::MAX);
        loop {
            let has_work = |worker: &usize| moved[*worker] < due(*worker) && free_at[*worker] < end;
            let Some(worker) = (0..moved.len()).filter(has_work).min_by_key(|worker| free_at[*worker]) else { break };
            let work = [DeviceWork::Checkpoint, DeviceWork::Merge { pressure: 0.0 }].get(worker).copied();
            let now = free_at[worker].max(began) + PIECE_TIME;
            let pause = charge(&mut limiter, work.unwrap_or(DeviceWork::Spare), PIECE, now);
            assert!(pause <= DEVICE_PAUSE_MAX, "{pause:?}");
            (free_at[worker], moved[worker]) = (now + pause, moved[worker] + PIECE);
        }
        let backlog = logged.saturating_sub(moved[0].min(moved[1] / MERGED_TIMES));
        backlog_max = backlog_max.max(backlog as f64 / load.inflow.max(1) as f64);
    }
    (moved.split_off(2), backlog_max)
}

fn check_seeds() -> Result<(), String> {
    (0..SEEDS).try_for_each(|seed| {
        let mut dice = Dice(seed);
        let load = Load::of(&mut dice);
        let (jobs, backlog) = run(load, &mut dice);
        // Checkpoints and merges may take a share of the spare rate too.
        let share = SECONDS * SPARE_RATE_MIN / (load.jobs as u64 + 2);
        if jobs.iter().any(|moved| *moved < share * 9 / 10) {
            return Err(format!("seed {seed}: a job starves under {load:?}: {jobs:?}"));
        }
        if 2.0 < backlog {
            return Err(format!("seed {seed}: necessary work is {backlog} s behind under {load:?}"));
        }
        Ok(())
    })
}

#[test]
fn every_job_progresses_under_any_latency_and_the_backlog_stays_bounded() {
    check_seeds().unwrap_or_else(|what| panic!("{what}"));
}

#[test]
fn jobs_together_stay_at_the_lowest_rate_while_requests_are_slow() {
    let (jobs, _) = run(Load { inflow: 0, slow_percent: 100, jobs: 8 }, &mut Dice(1));
    let rate = jobs.iter().sum::<u64>() / SECONDS;
    assert!((SPARE_RATE_MIN..SPARE_RATE_MIN * 11 / 10).contains(&rate), "{rate}");
}

#[test]
fn the_spare_rate_falls_above_one_slow_request_in_a_hundred_and_rises_only_if_it_is_used() {
    let (mut limiter, mut now) = (DeviceLimiter::default(), Duration::ZERO);
    let mut window = |slow, used| {
        limiter.charge_spare(used, now);
        now += DEVICE_WINDOW;
        limiter.report(DeviceLoad { logged_bytes: 0, operations: 1000, slow }, now);
        (limiter.spare_rate(now).expect("there are requests") as f64 / SPARE_RATE_START as f64 * 1000.0).round()
    };
    assert_eq!(window(10, 0), 1000.0);
    assert_eq!(window(10, SPARE_RATE_START / 21), 1000.0);
    assert_eq!(window(10, SPARE_RATE_START / 19), 1010.0);
    assert_eq!(window(11, SPARE_RATE_START), 707.0);
}

#[test]
fn an_idle_device_and_a_merge_that_is_far_behind_have_no_limit() {
    let (mut limiter, now) = (DeviceLimiter::default(), DEVICE_WINDOW);
    limiter.report(DeviceLoad { logged_bytes: 1000, operations: 1, slow: 1 }, now);
    let mut treatment = |work, now| (charge(&mut limiter, work, 1 << 30, now), limiter.piece_bytes(work, now));
    let (limited, free) = ((DEVICE_PAUSE_MAX, PIECE_BYTES), (Duration::ZERO, PIECE_BYTES_BEHIND));
    assert_eq!(treatment(DeviceWork::Spare, now), limited);
    assert_eq!(treatment(DeviceWork::Merge { pressure: 0.9 }, now), limited);
    assert_eq!(treatment(DeviceWork::Merge { pressure: 1.0 }, now), free);
    assert_eq!(treatment(DeviceWork::Spare, now + UNLIMITED_AFTER), free);
    assert_eq!(limiter.spare_rate(now + UNLIMITED_AFTER), None);
}

#[test]
fn an_operation_is_slow_beside_the_quickest_recent_one_of_its_kind() {
    let mut meter = DeviceMeter::default();
    let mut slow = |operation, millis, times| {
        (0..times).for_each(|_| meter.note_operation(operation, Duration::from_millis(millis)));
        meter.take().slow
    };
    assert_eq!(slow(DeviceOperation::ColdRead, 1, 1), 0);
    assert_eq!(slow(DeviceOperation::LogSync, 9, 1), 0);
    assert_eq!([3, 4].map(|millis| slow(DeviceOperation::ColdRead, millis, 1)), [0, 1]);
    assert!(0 < slow(DeviceOperation::ColdRead, 9, 2 * QUICKEST_OPERATIONS));
    assert_eq!(slow(DeviceOperation::ColdRead, 9, 1), 0, "the device has become slower for good");
}
