//! The window of a member: how much it may request from the primary now, and what bounds its copy.
//!
//! All passes of a member share it. It counts a request until its reply, also if the pass has ended. The size follows
//! the link: each timely reply adds its bytes, so it doubles in a round trip, and each late one takes away twice its
//! bytes. An operator's limit on the rate is a token bucket, which is charged with the compressed bytes of each reply.

use core::time::Duration;
use std::collections::BTreeMap;

use super::forecast::CopyBound;
use crate::now::Instant;
use crate::standby::limits::{
    FORECAST_TIMES, LIMITED_BURST, MEMBER_PULLS_MAX, PULL_BYTES_MIN, REPLY_TIME_WANTED, WINDOW_BYTES_FIRST,
    WINDOW_BYTES_MAX, WINDOW_BYTES_MIN,
};

#[derive(Debug)]
pub(super) struct CopyWindow {
    bytes_max: usize,
    /// The time and the largest page of each pull in progress, and the sum of those pages.
    pulls: BTreeMap<u64, (Instant, usize)>,
    requested: usize,
    /// The bytes of received objects that the replicas have not stored, as of the last step.
    unstored: usize,
    copiers: usize,
    /// This member's part of the operator's limit, in bytes a second.
    rate: Option<u64>,
    paid_until: Instant,
    /// The shortest time of any reply, and the recent mean of those with objects.
    round_trip: Duration,
    reply_time: Duration,
    /// The recent time that each of [`CopyBound::ALL`] has taken, up to `counted_at`.
    waits: [Duration; CopyBound::ALL.len()],
    counted_at: Instant,
}

impl CopyWindow {
    pub(super) fn new(now: Instant) -> CopyWindow {
        CopyWindow {
            bytes_max: WINDOW_BYTES_FIRST,
            pulls: BTreeMap::new(),
            requested: 0,
            unstored: 0,
            copiers: 1,
            rate: None,
            paid_until: now,
            round_trip: Duration::MAX,
            reply_time: Duration::ZERO,
            waits: Default::default(),
            counted_at: now,
        }
    }

    /// Takes the number of this member's copiers and of all, and the limit for the whole link in bytes a second.
    pub(super) fn divide(&mut self, (own, all): (usize, usize), rate: Option<u64>, now: Instant) {
        self.copiers = own.max(1);
        let rate = rate.map(|rate| (rate / all.max(1) as u64).max(1).saturating_mul(self.copiers as u64));
        if core::mem::replace(&mut self.rate, rate) != rate {
            self.paid_until = self.paid_until.min(now);
        }
    }

    /// Takes the bytes that all passes hold, and those of them that wait for the replicas. Charges the time since the last
    /// step to what the copy waits for.
    pub(super) fn step(&mut self, (unstored, released): (usize, usize), now: Instant) {
        let bound = if now < self.paid_until {
            Some(CopyBound::RateLimit)
        } else if self.requested < released {
            Some(CopyBound::Standby)
        } else if self.round_trip.saturating_mul(2) < self.reply_time {
            Some(CopyBound::PrimaryOrLink)
        } else {
            (self.requested != 0).then_some(CopyBound::RoundTrip)
        };
        let time = now - core::mem::replace(&mut self.counted_at, now);
        bound.into_iter().for_each(|bound| self.waits[bound as usize - 1] += time);
        if FORECAST_TIMES[0] < self.waits.iter().sum() {
            self.waits = self.waits.map(|wait| wait / 2);
        }
        self.unstored = unstored;
    }

    /// The bytes and the pulls that one pass may have in progress.
    pub(super) fn share(&self) -> (usize, usize) {
        (self.bytes() / self.copiers, MEMBER_PULLS_MAX.div_ceil(self.copiers))
    }

    /// True if another pull may be sent.
    pub(super) fn is_open(&self, now: Instant) -> bool {
        self.pulls.len() < MEMBER_PULLS_MAX && self.paid_until <= now
    }

    /// True if that pull may ask for a further page, after the first one of its shard.
    pub(super) fn has_room(&self) -> bool {
        self.requested + self.unstored < self.bytes()
    }

    pub(super) fn on_pull(&mut self, id: u64, bytes_max: usize, now: Instant) {
        self.pulls.insert(id, (now, bytes_max));
        self.requested += bytes_max;
    }

    /// Takes the reply to the request `id`, which had `bytes` on the link.
    pub(super) fn on_reply(&mut self, id: u64, bytes: usize, now: Instant) {
        let Some((asked_at, bytes_max)) = self.pulls.remove(&id) else { return };
        self.requested -= bytes_max;
        let time = now - asked_at;
        let resized = match time <= REPLY_TIME_WANTED {
            true => self.bytes_max + bytes,
            false => self.bytes_max.saturating_sub(2 * bytes),
        };
        self.bytes_max = resized.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        if bytes != 0 {
            self.round_trip = self.round_trip.min(time);
        }
        if PULL_BYTES_MIN / 8 <= bytes {
            self.reply_time = (self.reply_time * 7 + time) / 8;
        }
        if let Some(rate) = self.rate {
            let unused = (now - self.paid_until.min(now)).saturating_sub(LIMITED_BURST);
            self.paid_until = self.paid_until + unused + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
    }

    /// The limit that has delayed the copy most in the last seconds.
    pub(super) fn bound(&self) -> CopyBound {
        CopyBound::ALL.into_iter().max_by_key(|bound| self.waits[*bound as usize - 1]).unwrap_or(CopyBound::RoundTrip)
    }

    fn bytes(&self) -> usize {
        let burst = self.rate.map_or(usize::MAX, |rate| (rate as f64 * LIMITED_BURST.as_secs_f64()) as usize);
        self.bytes_max.min(burst).max(WINDOW_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const PAGE_BYTES: usize = 128 * 1024;

    /// Pulls full pages for a minute over a link of `link_rate` bytes a second, with a round trip of 80 ms. Returns the
    /// window, the received bytes a second, and the time that the last reply has taken.
    fn pull(link_rate: u64, limit: Option<u64>) -> (CopyWindow, u64, Duration) {
        let (mut window, mut on_link) = (CopyWindow::new(Instant(0)), VecDeque::<(Instant, u64, Instant)>::new());
        let (mut link_free, mut id, mut bytes, mut time) = (Instant(0), 0, 0, Duration::ZERO);
        window.divide((1, 2), limit, Instant(0));
        for now in (0..60_000).map(Instant::from_millis) {
            while let Some((_, id, asked_at)) = on_link.pop_front_if(|(arrival, ..)| *arrival <= now) {
                window.on_reply(id, PAGE_BYTES, now);
                (bytes, time) = (bytes + PAGE_BYTES as u64, now - asked_at);
            }
            window.step((0, 0), now);
            while window.is_open(now) && window.has_room() {
                id += 1;
                window.on_pull(id, PAGE_BYTES, now);
                link_free = link_free.max(now) + Duration::from_secs_f64(PAGE_BYTES as f64 / link_rate as f64);
                on_link.push_back((link_free + Duration::from_millis(80), id, now));
            }
            assert!(window.requested < WINDOW_BYTES_MAX + PAGE_BYTES);
        }
        (window, bytes / 60, time)
    }

    #[test]
    fn the_window_of_a_fast_link_grows_until_the_round_trip_bounds_it() {
        let (window, rate, _) = pull(10_000_000_000, None);
        assert_eq!((window.bytes(), window.bound()), (WINDOW_BYTES_MAX, CopyBound::RoundTrip));
        assert!(700_000_000 < rate, "{rate}");
    }

    #[test]
    fn a_slow_link_is_kept_busy_with_a_short_queue() {
        let (window, rate, time) = pull(1_000_000, None);
        assert!(950_000 < rate && time < 3 * REPLY_TIME_WANTED, "{rate} bytes a second, a reply in {time:?}");
        assert_eq!(window.bound(), CopyBound::PrimaryOrLink);
    }

    #[test]
    fn a_member_keeps_to_its_part_of_the_limit() {
        let (window, rate, _) = pull(1_000_000_000, Some(20_000_000));
        assert!((9_800_000..10_200_000).contains(&rate), "{rate}");
        assert_eq!(window.bound(), CopyBound::RateLimit);
    }
}
