//! Recognises a watermark that a shard has issued in a history that its data directory does not have.
//!
//! A directory that is restored from a backup or a snapshot lacks changes that feeds have delivered. No later change
//! undoes them, so these feeds must list the keys again.
//!
//! 1. A shard *signs* its watermarks: their fraction of a millisecond is derived from its node and its index. A feed
//!    also sends watermarks of other shards, which prove nothing about this one.
//! 2. A watermark never exceeds the persisted bound of the clock. So the directory's history has no watermark between
//!    the bound that a start finds and the time of that start. That span is a *downtime*.
//! 3. A signed watermark within a downtime therefore comes from a lost history.
//!
//! A shard that has lost its bound with its log or its disk has no downtime: the other replicas give it the current
//! keys. It logs a new bound before its wounds close, so that the next start does not rely on the old one either.

use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader};
use crate::limits::{DOWNTIME_AHEAD_MAX, FEED_DOWNTIMES_MAX};

/// The end of the latest downtime until the shard has read its clock.
const OPEN: Hlc = Hlc(u64::MAX);

/// The latest downtimes of a shard, oldest first. Each excludes both of its ends.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Downtimes(Vec<(Hlc, Hlc)>);

impl Downtimes {
    /// Adds the downtime from the clock's persisted `bound` to this start. `None` stands for a lost bound.
    pub(super) fn on_start(&mut self, bound: Option<Hlc>) {
        // A downtime that was saved without its end would cover the watermarks of the life that followed it.
        self.0.retain(|(_, end)| *end != OPEN);
        self.0.extend(bound.map(|bound| (bound, OPEN)));
        self.0.drain(..self.0.len().saturating_sub(FEED_DOWNTIMES_MAX));
    }

    /// Forgets the saved downtimes that a clock which was far ahead has ended. The last life may have issued watermarks
    /// within them, and crashed before it saved them in their shortened form.
    pub(super) fn forget_future(&mut self, wall: Hlc) {
        self.0.retain(|(_, end)| *end == OPEN || *end <= wall.plus(DOWNTIME_AHEAD_MAX));
    }

    pub(super) fn on_first_time(&mut self, time: Hlc) {
        self.0.iter_mut().filter(|(_, end)| *end == OPEN).for_each(|(_, end)| *end = time);
    }

    /// Shortens the downtimes so that `watermark` is outside of them. A clock that is set back can reach one again.
    pub(super) fn on_issued(&mut self, watermark: Hlc) {
        self.0.iter_mut().filter(|span| contains(span, watermark)).for_each(|(_, end)| *end = watermark);
    }

    pub(super) fn contains(&self, time: Hlc) -> bool {
        self.0.iter().any(|span| contains(span, time))
    }
}

/// The list is the last field of the saved timeline, and version 0.2.0 has not saved it.
impl Field for Downtimes {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Downtimes, DecodeError> {
        Ok(Downtimes(if reader.remaining() == 0 { Vec::new() } else { reader.read(what)? }))
    }
}

fn contains((start, end): &(Hlc, Hlc), time: Hlc) -> bool {
    *start < time && time < *end
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::read_body;

    #[test]
    fn no_issued_watermark_is_within_a_downtime() {
        let mut downtimes = Downtimes(vec![(Hlc(10), OPEN)]);
        downtimes.on_first_time(Hlc(20));
        assert_eq!([10, 11, 19, 20].map(|time| downtimes.contains(Hlc(time))), [false, true, true, false]);
        downtimes.on_issued(Hlc(15));
        assert_eq!([14, 15, 19].map(|time| downtimes.contains(Hlc(time))), [true, false, false]);
    }

    #[test]
    fn a_downtime_that_was_saved_without_its_end_does_not_cover_the_next_life() {
        let mut downtimes = Downtimes(vec![(Hlc(10), OPEN)]);
        downtimes.on_start(Some(Hlc(30)));
        downtimes.on_first_time(Hlc(40));
        assert_eq!([25, 35].map(|time| downtimes.contains(Hlc(time))), [false, true]);
    }

    #[test]
    fn a_start_under_a_wrong_clock_does_not_make_the_next_one_look_like_a_restore() {
        let second = |number: u64| Hlc::from_millis(number * 1000);
        let mut downtimes = Downtimes(vec![(second(1), second(3)), (second(5), second(3600))]);
        downtimes.on_start(Some(second(10)));
        downtimes.forget_future(second(12));
        downtimes.on_first_time(second(12));
        assert_eq!([2, 9, 11].map(|time| downtimes.contains(second(time))), [true, false, true]);
    }

    #[test]
    fn a_timeline_that_was_saved_without_downtimes_is_read() {
        assert_eq!(read_body(bytes::Bytes::new(), "downtimes"), Ok(Downtimes::default()));
    }
}
