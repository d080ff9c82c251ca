//! Maps times to positions in a shard's log, so that a change feed can find the writes that arrived after a given time.
//!
//! This index is only an optimisation that avoids reads from the store. A shard that has lost the index assumes that
//! all its virtual nodes changed at startup. A feed that resumes from an earlier time then scans them in full.

use std::collections::BTreeMap;

use crate::boot::Boot;
use crate::causality::Hlc;
use crate::encoding::fields;
use crate::limits::{FEED_OVERLAP, FEED_SAMPLE_INTERVAL, FEED_SAMPLES_MAX};
use crate::repair::view_change::ViewChange;
use crate::ring::{ReplicaGroup, VNode};
use crate::ticket::Lsn;

use super::Watermark;
use super::downtimes::Downtimes;

/// A placeholder for the shard's start time. It is replaced by the first wall clock reading that the shard receives.
const AT_START: Hlc = Hlc(u64::MAX);

#[derive(Debug)]
pub(crate) struct Timeline {
    /// The latest wall time seen. It never decreases, also across restarts.
    time: Hlc,
    /// Samples of (time, last durable log record at that time), oldest first. Older samples are spaced further apart.
    samples: Vec<(Hlc, Lsn)>,
    /// The last durable log record, and when it was first seen. It becomes a sample if a pause follows.
    latest: (Hlc, Lsn),
    /// The time and topology epoch at which this index begins. No log position is known for earlier times.
    begun: Watermark,
    /// For each virtual node, the last time that it received objects that bypassed the log, as in a bulk import.
    filled: BTreeMap<VNode, Watermark>,
    /// For each keyspace, a lower bound for the topology epoch in which it was created; 0 if unknown.
    created: BTreeMap<String, u64>,
    pub(super) downtimes: Downtimes,
    has_clock: bool,
    /// Changes at each start, and whenever `filled` gets an entry.
    pub(super) generation: u64,
}

/// The on-disk form of a [`Timeline`], the index from times to log positions. It is saved together with the progress of
/// incremental repair.
#[derive(Debug)]
pub(crate) struct SavedTimeline {
    samples: Vec<(Hlc, Lsn)>,
    begun: Watermark,
    filled: Vec<(VNode, Watermark)>,
    created: Vec<(String, u64)>,
    downtimes: Downtimes,
}

fields!(SavedTimeline: samples, begun, filled, created, downtimes);

impl Timeline {
    /// Creates the index from times to log positions at startup. `saved` holds the index from before the restart, if
    /// any, and the topology epoch in which it was saved.
    pub(crate) fn new(boot: &Boot, saved: Option<(u64, SavedTimeline)>) -> Timeline {
        let (view, start) = (&boot.view, Watermark { epoch: boot.view.epoch, time: AT_START });
        let created_of = |name: &String| {
            let (epoch, saved) = saved.as_ref().filter(|(epoch, _)| *epoch <= view.epoch)?;
            Some(saved.created.iter().find(|(known, _)| known == name).map_or(epoch + 1, |(_, created)| *created))
        };
        let created = view.keyspaces.iter().map(|known| (known.name.clone(), created_of(&known.name).unwrap_or(0)));
        let mut timeline = Timeline {
            time: boot.hlc_bound,
            samples: Vec::new(),
            latest: (Hlc(0), Lsn(0)),
            begun: start,
            filled: BTreeMap::new(),
            created: created.collect(),
            downtimes: saved.as_ref().map(|(_, saved)| saved.downtimes.clone()).unwrap_or_default(),
            has_clock: false,
            generation: xxhash_rust::xxh3::xxh3_64(&boot.salt.to_le_bytes()),
        };
        timeline.downtimes.on_start((!boot.has_lost_bound()).then_some(boot.hlc_bound));
        let is_in_log = |saved: &SavedTimeline| saved.samples.iter().all(|(_, lsn)| *lsn <= boot.recovered);
        if let Some((_, saved)) = saved.filter(|(epoch, saved)| *epoch == view.epoch && is_in_log(saved)) {
            timeline.time = saved.samples.last().map_or(timeline.time, |(time, _)| timeline.time.max(*time));
            (timeline.samples, timeline.begun) = (saved.samples, saved.begun);
            timeline.filled.extend(saved.filled);
        }
        timeline.filled.extend(view.ring.bits().vnodes_in(&boot.wounded).map(|vnode| (vnode, start)));
        timeline
    }

    pub(crate) fn save(&self) -> SavedTimeline {
        SavedTimeline {
            samples: self.samples.clone(),
            begun: self.begun,
            filled: self.filled.iter().map(|(vnode, filled)| (*vnode, *filled)).collect(),
            created: self.created.iter().map(|(name, epoch)| (name.clone(), *epoch)).collect(),
            downtimes: self.downtimes.clone(),
        }
    }

    /// Records that the log was durable up to the sequence number `durable` at the wall clock time `wall`.
    #[inline]
    pub(crate) fn advance(&mut self, wall: Hlc, durable: Lsn) {
        self.time = self.time.max(wall);
        let is_due = |(time, lsn): &(Hlc, Lsn)| *lsn < durable && time.plus(FEED_SAMPLE_INTERVAL) <= self.time;
        if !self.has_clock || self.samples.last().is_none_or(is_due) {
            self.add_samples(wall, durable);
        }
        if self.latest.1 != durable {
            self.latest = (self.time, durable);
        }
    }

    #[cold]
    fn add_samples(&mut self, wall: Hlc, durable: Lsn) {
        if !core::mem::replace(&mut self.has_clock, true) {
            let at_start = self.filled.values_mut().chain([&mut self.begun]).filter(|mark| mark.time == AT_START);
            at_start.for_each(|mark| mark.time = self.time);
            self.downtimes.forget_future(wall);
            self.downtimes.on_first_time(self.time);
        }
        let is_unsampled = self.samples.last().is_some_and(|(_, sampled)| *sampled < self.latest.1);
        // Otherwise a feed that resumes within the pause would repeat the last writes before it.
        if is_unsampled && self.latest.0.plus(FEED_SAMPLE_INTERVAL) <= self.time {
            self.samples.push(self.latest);
        }
        self.samples.push((self.time, durable));
        while FEED_SAMPLES_MAX < self.samples.len() {
            // Thin out the samples so that older ones are spaced further apart. Remove the one that leaves the smallest
            // gap, measured relative to the gap's age.
            let loss = |index: &usize| {
                let (before, after) = (self.samples[index - 1].0.millis(), self.samples[index + 1].0.millis());
                u128::from(after.saturating_sub(before)) * 1_000_000
                    / u128::from(self.time.millis().saturating_sub(before) + 1)
            };
            let index = (1..self.samples.len() - 1).min_by_key(loss).expect("there are more than two");
            self.samples.remove(index);
        }
    }

    /// Records that `vnodes` may receive objects that bypass the log, as in a bulk import. Call [`Timeline::advance`]
    /// first.
    pub(crate) fn fill(&mut self, vnodes: impl Iterator<Item = VNode>, epoch: u64) {
        for vnode in vnodes {
            self.filled.insert(vnode, Watermark { epoch, time: self.time });
            self.generation = self.generation.wrapping_add(1);
        }
    }

    /// Updates this index for a new cluster view. Call [`Timeline::advance`] first.
    ///
    /// It marks the virtual nodes that change feeds must scan in full, because the log does not show all their changes.
    /// One case is a virtual node of which this node becomes a replica. The other is a virtual node whose replica count
    /// shrinks: a version held by only a minority may then be held by a majority.
    pub(crate) fn adopt(&mut self, change: &ViewChange<'_>, own: impl Iterator<Item = VNode>) {
        let ViewChange { before, view, split, .. } = *change;
        let filled = core::mem::take(&mut self.filled).into_iter();
        self.filled = filled.flat_map(|(whole, mark)| whole.parts(split).map(move |part| (part, mark))).collect();
        self.created.retain(|name, _| view.keyspace(name.as_bytes()).is_some());
        for keyspace in &view.keyspaces {
            self.created.entry(keyspace.name.clone()).or_insert(before.epoch + 1);
        }
        let factors: Vec<_> = view.copies().collect();
        let gains = |vnode: &VNode| {
            factors.iter().map(|copies| ReplicaGroup { vnode: *vnode, copies: *copies }).any(|is| {
                let has_shrunk = |was| view.placement(is).ring.count() < before.placement(was).ring.count();
                view.is_present(is) && change.origins(is).any(|was| !before.is_present(was) || has_shrunk(was))
            })
        };
        self.fill(own.filter(gains), view.epoch);
    }

    /// True if `keyspace` was created after `epoch`.
    pub(super) fn is_newer(&self, keyspace: &str, epoch: u64) -> bool {
        self.created.get(keyspace).is_some_and(|created| epoch < *created)
    }

    /// Returns the log position from which to scan `vnode` in order to find all objects that arrived after `watermark`.
    /// Returns `None` if no such position is known.
    ///
    /// `watermark` may come from another member's clock, so the lookup goes back by an extra [`FEED_OVERLAP`].
    pub(super) fn record_before(&self, vnode: VNode, watermark: Watermark) -> Option<Lsn> {
        let time = watermark.time.minus(FEED_OVERLAP);
        let is_later = |mark: &Watermark| watermark.epoch < mark.epoch || time <= mark.time;
        let is_unknown = self.time < time || self.filled.get(&vnode).into_iter().chain([&self.begun]).any(is_later);
        let earlier = self.samples.partition_point(|(sampled, _)| *sampled < time).checked_sub(1);
        if is_unknown { None } else { earlier.map(|index| self.samples[index].1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: u64) -> Hlc {
        Hlc::from_millis(1000 * number)
    }

    /// One record becomes durable in each second from 100 to `until`, and has the number of that second.
    fn timeline(until: u64) -> Timeline {
        let (samples, filled, created) = Default::default();
        let begun = Watermark { epoch: 1, time: AT_START };
        let downtimes = Downtimes::default();
        let mut timeline = Timeline {
            generation: 0,
            time: Hlc(0),
            samples,
            latest: (Hlc(0), Lsn(0)),
            begun,
            filled,
            created,
            downtimes,
            has_clock: false,
        };
        (100..=until).for_each(|number| timeline.advance(second(number), Lsn(number)));
        timeline
    }

    fn record_before(timeline: &Timeline, vnode: u16, epoch: u64, time: u64) -> Option<u64> {
        timeline.record_before(VNode(vnode), Watermark { epoch, time: second(time) }).map(|lsn| lsn.0)
    }

    #[test]
    fn a_resume_repeats_at_most_a_quarter_of_the_absence() {
        let now = 100 + 86_400;
        let timeline = timeline(now);
        assert_eq!(timeline.samples.len(), FEED_SAMPLES_MAX);
        for absence in [0, 1, 10, 60, 600, 3600, 80_000] {
            let record = record_before(&timeline, 0, 1, now - absence).expect("it is known");
            assert!((3..=4 + absence / 4).contains(&(now - absence - record)), "{absence} s: record {record}");
        }
    }

    #[test]
    fn a_resume_within_a_pause_repeats_nothing() {
        let mut timeline = timeline(110);
        timeline.advance(second(110).plus(FEED_SAMPLE_INTERVAL / 2), Lsn(5000));
        timeline.advance(second(200), Lsn(5001));
        assert_eq!([112, 113, 200].map(|time| record_before(&timeline, 0, 1, time)), [109, 5000, 5000].map(Some));
    }

    #[test]
    fn times_before_the_start_or_a_fill_and_in_the_future_have_no_record() {
        let mut timeline = timeline(150);
        timeline.fill([VNode(1)].into_iter(), 5);
        (151..=160).for_each(|number| timeline.advance(second(number), Lsn(number)));
        let of = |vnode, epoch, time| record_before(&timeline, vnode, epoch, time);
        assert_eq!([of(0, 1, 102), of(0, 1, 103), of(0, 1, 163)], [None, Some(100), None]);
        assert_eq!([of(1, 5, 152), of(1, 5, 153)], [None, Some(150)]);
        assert_eq!(of(1, 4, 160), None, "a member that lags in its epoch has a later clock");
    }

    #[test]
    fn records_after_a_clock_is_set_back_follow_earlier_watermarks() {
        let mut timeline = timeline(150);
        (0..40).for_each(|number| timeline.advance(second(120 + number), Lsn(151 + number)));
        assert_eq!(record_before(&timeline, 0, 1, 150), Some(147));
    }
}
