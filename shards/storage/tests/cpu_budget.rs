//! The CPU budget of a shard, with workers that pause as it says, on a core whose wait follows its load.

use core::time::Duration;

use rondo_storage::limits::{
    CORE_WAIT_TARGET, CPU_FLOOR, CPU_FLOOR_RESTORING, CPU_FLOOR_WORKERS, CPU_SHARE_START, DEVICE_PAUSE_MAX,
    DEVICE_WINDOW, PIECE_BYTES, UNLIMITED_AFTER,
};
use rondo_storage::{CoreLoad, CpuBudget, CpuNeed, DeviceLimiter, DeviceLoad, DeviceWork, Limiters};

/// The CPU time of one piece of work. A core then moves 131 MB a second.
const PIECE_TIME: Duration = Duration::from_millis(1);
const WINDOWS: u32 = 200;

/// A shard with requests, and one worker that always has work.
#[derive(Clone, Copy, Debug)]
struct Core {
    /// The share of the available CPU that requests need.
    load: f64,
    available: f64,
    need: CpuNeed,
    work: DeviceWork,
    /// The bytes logged in a second.
    inflow: u64,
    /// The CPU time that a thread which never pauses charges in each window.
    unpaused: Duration,
}

const BUSY: Core = Core {
    load: 0.99,
    available: 1.0,
    need: CpuNeed::Usual,
    work: DeviceWork::Spare,
    inflow: 0,
    unpaused: Duration::ZERO,
};

impl Core {
    /// The share of a core that the worker takes in each window, and the budget afterwards.
    fn run(self) -> (Vec<f64>, CpuBudget) {
        let (mut device, mut cpu) = (DeviceLimiter::default(), CpuBudget::default());
        let (mut shares, mut now) = (vec![0.0], Duration::ZERO);
        for window in 0..WINDOWS {
            let began = DEVICE_WINDOW * window;
            cpu.report(
                CoreLoad { wait: self.wait(shares[shares.len() - 1]), available: self.available, need: self.need },
                began,
            );
            device.report(DeviceLoad { logged_bytes: self.inflow / 10, operations: 1000, slow: 0 }, began);
            cpu.charge(self.unpaused, began);
            let mut used = Duration::ZERO;
            while now < began + DEVICE_WINDOW {
                now += PIECE_TIME;
                now += Limiters { device: &mut device, cpu: &mut cpu, now }.charge(
                    self.work,
                    PIECE_BYTES as u64,
                    PIECE_TIME,
                );
                used += PIECE_TIME;
            }
            shares.push(used.div_duration_f64(DEVICE_WINDOW));
        }
        (shares.split_off(1), cpu)
    }

    /// The wait in a queue with random arrivals. It reaches the target at a load of 0.8.
    fn wait(self, share: f64) -> Duration {
        let load = (self.load + share / self.available).min(0.999);
        CORE_WAIT_TARGET.mul_f64(load / (1.0 - load) / 4.0)
    }

    /// The worker's mean share in the second half of the run.
    fn share(self) -> f64 {
        let late = self.run().0.split_off(WINDOWS as usize / 2);
        late.iter().sum::<f64>() / late.len() as f64
    }
}

#[track_caller]
fn assert_near(found: f64, expected: f64) {
    assert!((found - expected).abs() <= 0.15 * expected, "{found} instead of {expected}");
}

#[test]
fn a_job_takes_what_requests_leave() {
    for (load, available) in [(0.1, 1.0), (0.4, 1.0), (0.6, 1.0), (0.6, 0.25)] {
        assert_near(Core { load, available, ..BUSY }.share(), (0.8 - load) * available);
    }
}

#[test]
fn a_job_that_begins_on_a_loaded_core_has_no_first_burst() {
    let (shares, _) = Core { load: 0.6, ..BUSY }.run();
    assert!(shares.iter().all(|share| *share <= 1.3 * CPU_SHARE_START), "{shares:?}");
}

#[test]
fn a_full_core_leaves_the_floor_and_lost_copies_raise_it() {
    assert_near(BUSY.share(), CPU_FLOOR);
    assert_near(Core { available: 0.25, ..BUSY }.share(), CPU_FLOOR / 4.0);
    assert_near(Core { need: CpuNeed::Restoring, ..BUSY }.share(), CPU_FLOOR_RESTORING);
    assert_near(Core { load: 0.1, need: CpuNeed::Overloaded, ..BUSY }.share(), CPU_FLOOR);
}

#[test]
fn a_thread_that_never_pauses_starves_no_job() {
    assert_near(Core { unpaused: DEVICE_WINDOW / 2, ..BUSY }.share(), CPU_FLOOR / CPU_FLOOR_WORKERS);
}

#[test]
fn one_huge_piece_leaves_a_bounded_debt() {
    let ((_, mut cpu), end) = (BUSY.run(), DEVICE_WINDOW * WINDOWS);
    assert_eq!(cpu.charge(Duration::from_secs(60), end), DEVICE_PAUSE_MAX);
}

#[test]
fn a_job_keeps_its_share_through_a_short_wait_for_the_disk() {
    let ((_, mut cpu), end) = (Core { load: 0.1, ..BUSY }.run(), DEVICE_WINDOW * WINDOWS);
    for now in [end, end + DEVICE_WINDOW] {
        cpu.report(CoreLoad { wait: Duration::ZERO, available: 1.0, need: CpuNeed::Usual }, now);
    }
    let pause = cpu.charge(DEVICE_WINDOW, end + DEVICE_WINDOW);
    assert!(pause < 2 * DEVICE_WINDOW, "{pause:?}");
}

#[test]
fn on_a_full_core_checkpoints_follow_the_writes_and_merges_the_backlog() {
    let rate = |work, inflow| Core { work, inflow, ..BUSY }.share() * 1000.0 * PIECE_BYTES as f64;
    assert_near(rate(DeviceWork::Checkpoint, 0), CPU_FLOOR * 131e6);
    assert_near(rate(DeviceWork::Checkpoint, 10_000_000), 40e6);
    for (pressure, expected) in [(0.0, 48e6), (0.5, 96e6), (1.0, 131e6)] {
        assert_near(rate(DeviceWork::Merge { pressure }, 4_000_000), expected);
    }
}

#[test]
fn the_budget_reports_held_work_and_ends_with_the_requests() {
    let end = DEVICE_WINDOW * WINDOWS;
    let (_, mut cpu) = BUSY.run();
    assert!(cpu.is_held_back(end) && cpu.contended_share(end) == Some(CPU_FLOOR));
    assert_eq!(cpu.charge(Duration::from_secs(9), end + UNLIMITED_AFTER), Duration::ZERO);
    let mut unused = CpuBudget::default();
    unused.report(CoreLoad { wait: BUSY.wait(0.0), available: 1.0, need: CpuNeed::Usual }, end);
    assert!(!unused.is_held_back(end));
}
