//! Estimates the share of a shard's capacity that is still free.
//!
//! CPU use does not show it. A shard with little load serves each request in a turn of its own, and pays for a wake-up
//! and for system calls each time. Under load a turn serves hundreds for the same price. So the shard can use its whole
//! core at half of its capacity.
//!
//! The largest recent turns show what work costs at the capacity. Work is counted in *steps*: a request, a reply, a
//! message of a peer, or [`COST_BYTES`](super::limits::COST_BYTES) of input. The cost of a step is the slope of a
//! least-squares line through the origin, in which a turn counts with the square of its steps. The load is the rate of
//! steps times that cost, relative to the CPU that the shard can get. Without large turns it is overestimated.

use core::time::Duration;

use super::limits::{STEP_COST_KEPT, STEP_RATE_KEPT};

#[derive(Debug, Default)]
pub struct Headroom {
    /// Sums over the turns of the current second: of their steps, of the squares of those, and of steps times nanoseconds.
    steps: u64,
    squares: u64,
    products: u64,
    /// The same sums over recent seconds, and the nanoseconds of CPU that the shard could get in them.
    recent_steps: f64,
    recent_squares: f64,
    recent_products: f64,
    recent_available: f64,
}

impl Headroom {
    #[inline]
    pub fn on_turn(&mut self, steps: u64, cpu: Duration) {
        self.steps += steps;
        self.squares += steps * steps;
        self.products += steps * u64::from(cpu.subsec_nanos());
    }

    /// The part of a turn's `cpu` that its `steps` do not explain.
    pub fn beyond(&self, steps: u64, cpu: Duration) -> Duration {
        cpu.saturating_sub(Duration::from_nanos((steps as f64 * self.step_nanos()) as u64))
    }

    fn step_nanos(&self) -> f64 {
        self.recent_products / self.recent_squares.max(1.0)
    }

    /// Ends a second in which the shard could have run for `available`. Returns the headroom, from 0 to 1.
    pub fn end_second(&mut self, available: Duration) -> f64 {
        let take = |sum: &mut u64| core::mem::take(sum) as f64;
        self.recent_steps = STEP_RATE_KEPT * self.recent_steps + take(&mut self.steps);
        self.recent_available = STEP_RATE_KEPT * self.recent_available + available.as_nanos() as f64;
        self.recent_squares = STEP_COST_KEPT * self.recent_squares + take(&mut self.squares);
        self.recent_products = STEP_COST_KEPT * self.recent_products + take(&mut self.products);
        (1.0 - self.recent_steps * self.step_nanos() / self.recent_available.max(1.0)).max(0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICRO: Duration = Duration::from_micros(1);

    /// The headroom of a shard with this many `turns` a second of each size. A turn takes 20 µs, and a step 2 µs more.
    fn headroom_of(turns: &[(u32, u32)], available: Duration) -> f64 {
        let mut headroom = Headroom::default();
        for (count, steps) in turns {
            (0..*count).for_each(|_| headroom.on_turn((*steps).into(), MICRO * (20 + 2 * steps)));
        }
        headroom.end_second(available)
    }

    #[test]
    fn a_core_that_is_full_of_small_turns_has_the_headroom_that_its_large_ones_show() {
        let turns = [(30_000, 5), (100, 500)];
        assert!((0.45..0.6).contains(&headroom_of(&turns, Duration::from_secs(1))));
        assert!(headroom_of(&turns, Duration::from_millis(400)) <= 0.0);
        assert!(1.0 <= headroom_of(&[], Duration::ZERO));
    }
}
