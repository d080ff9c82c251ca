//! The text form of a [`Profile`]: one line for each setting that differs from a calm cluster of three nodes.
//!
//! ```text
//! set shards 2 1 1 2
//! set network.drop 30
//! set steps Crash=4 NewRing=1
//! ```

use core::num::NonZeroU64;
use core::time::Duration;

use clap::ValueEnum;

use super::{DiskMix, NetworkMix, Outages, Profile, RegisterMix, SmallLimits, StepWeights, WorkloadMix};
use crate::fault::{self, FaultKind};
use crate::random::Permille;
use crate::store_cost::PageSize;

/// Binds all fields of a struct, so that a new one cannot be forgotten. Those after the semicolon are left to the caller.
macro_rules! settings {
    ($list:ident, $prefix:literal, $type:ident { $($field:ident),* $(; $($other:ident),*)? } = $value:expr) => {
        let $type { $($field,)* $($($other),*)? } = $value;
        $($list.push((concat!($prefix, stringify!($field)), $field as &mut dyn Setting));)*
    };
}

impl Profile {
    /// The `set` lines that turn [`Profile::default`] into this profile.
    pub fn lines(&self) -> Vec<String> {
        let (mut own, mut default) = (self.clone(), Profile::default());
        let pairs = own.settings().into_iter().zip(default.settings());
        let changed = pairs.filter(|((_, own), (_, default))| own.text() != default.text());
        changed.map(|((name, value), _)| format!("set {name} {}", value.text())).collect()
    }

    /// Applies the words after `set`.
    pub fn set(&mut self, words: &[&str]) -> Result<(), String> {
        let [name, value @ ..] = words else { return Err("set wants: NAME VALUE".into()) };
        let setting = self.settings().into_iter().find(|(known, _)| known == name);
        setting.ok_or_else(|| format!("not a setting: {name}"))?.1.read(value)
    }

    fn settings(&mut self) -> Vec<(&'static str, &mut dyn Setting)> {
        let mut list = Vec::new();
        settings!(list, "", Profile {
            site, shards, joining, racks, vnode_bits, loses_nothing, survives_losses, loses_files, clones, rolls_back,
            clock_skew, clock_jump, rewinds_clocks, retimes, steps, step_gap, redis_clients, has_watchers, has_feeds,
            sweep_interval, is_cold, checks_status, checks_replicas, has_costs, has_old_peers, small_limits, page,
            fill_bytes_a_second, compresses, pull_gap, has_early_steps, moves_between_faults, has_lags, churns,
            outages;
            network, disk, workload, registers
        } = self);
        settings!(
            list,
            "network.",
            NetworkMix { latency, drop, duplicate, reorder, delay, delay_max, held, late_requests, held_max } = network
        );
        settings!(list, "disk.", DiskMix { latency, kept, garbled, piece_bytes } = disk);
        settings!(
            list,
            "workload.",
            WorkloadMix {
                clients,
                operations,
                keys,
                single_writes,
                writes,
                deletes,
                brief,
                ttl_max,
                informed,
                batches,
                stray,
                default_level,
                sloppy,
                lww,
                value_bytes_max,
                pause,
                timeout
            } = workload
        );
        settings!(
            list,
            "registers.",
            RegisterMix { clients, operations, keys, brief, edits, new_sessions, late, lost, tries_max, looks } =
                registers
        );
        list
    }
}

trait Setting {
    fn text(&self) -> String;
    fn read(&mut self, words: &[&str]) -> Result<(), String>;
}

/// A setting of a fixed form. `Option` can hold it.
trait Value: Sized {
    fn to_text(&self) -> String;
    fn parse(words: &[&str]) -> Result<Self, String>;
}

impl<T: Value> Setting for T {
    fn text(&self) -> String {
        self.to_text()
    }

    fn read(&mut self, words: &[&str]) -> Result<(), String> {
        *self = T::parse(words)?;
        Ok(())
    }
}

fn exactly<'a, const N: usize>(words: &[&'a str]) -> Result<[&'a str; N], String> {
    words.try_into().map_err(|_| format!("expected {N} values, found {}", words.len()))
}

macro_rules! plain_values {
    ($($type:ty),*) => {$(
        impl Value for $type {
            fn to_text(&self) -> String {
                self.to_string()
            }

            fn parse(words: &[&str]) -> Result<Self, String> {
                fault::number(exactly::<1>(words)?[0])
            }
        }
    )*};
}

plain_values!(bool, u8, u16, u32, u64, usize, NonZeroU64);

impl Value for Outages {
    fn to_text(&self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        Outages::from_str(exactly::<1>(words)?[0], true)
    }
}

impl Value for Permille {
    fn to_text(&self) -> String {
        self.0.to_string()
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        u16::parse(words).map(Permille)
    }
}

impl Value for Duration {
    fn to_text(&self) -> String {
        fault::time_text(*self)
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        fault::time(exactly::<1>(words)?[0])
    }
}

impl Value for (Duration, Duration) {
    fn to_text(&self) -> String {
        format!("{} {}", self.0.to_text(), self.1.to_text())
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        let [low, high] = exactly(words)?;
        Ok((fault::time(low)?, fault::time(high)?))
    }
}

impl Value for Vec<u16> {
    fn to_text(&self) -> String {
        self.iter().map(u16::to_string).collect::<Vec<_>>().join(" ")
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        words.iter().map(|word| fault::number(word)).collect()
    }
}

impl<T: Value> Value for Option<T> {
    fn to_text(&self) -> String {
        self.as_ref().map_or_else(|| "none".to_owned(), T::to_text)
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        if words == ["none"] { Ok(None) } else { T::parse(words).map(Some) }
    }
}

impl Value for PageSize {
    fn to_text(&self) -> String {
        format!("{} {}", self.names, self.bytes)
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        let [names, bytes] = exactly(words)?;
        Ok(PageSize { names: fault::number(names)?, bytes: fault::number(bytes)? })
    }
}

impl Value for SmallLimits {
    fn to_text(&self) -> String {
        format!("{} {} {} {}", self.count_max, self.hint_bytes_max, self.pending_bytes_max, self.segment_bytes)
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        let [count, hints, pending, segment] = exactly(words)?;
        Ok(SmallLimits {
            count_max: fault::number(count)?,
            hint_bytes_max: fault::number(hints)?,
            pending_bytes_max: fault::number(pending)?,
            segment_bytes: fault::number(segment)?,
        })
    }
}

impl Value for StepWeights {
    fn to_text(&self) -> String {
        let enabled = self.by_kind().into_iter().filter(|(_, weight)| 0 < *weight);
        enabled.map(|(kind, weight)| format!("{kind:?}={weight}")).collect::<Vec<_>>().join(" ")
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        let mut weights = StepWeights::default();
        for word in words {
            let (name, weight) = word.split_once('=').ok_or_else(|| format!("not KIND=WEIGHT: {word}"))?;
            let kind = FaultKind::value_variants().iter().find(|kind| format!("{kind:?}") == name);
            weights.set(*kind.ok_or_else(|| format!("not a kind of fault: {name}"))?, fault::number(weight)?);
        }
        Ok(weights)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_of_a_seed_is_read_as_it_is_written() {
        for seed in 0..100 {
            let (drawn, mut read) = (crate::simulation::profile_of(seed), Profile::default());
            for line in drawn.lines() {
                read.set(&line.split(' ').skip(1).collect::<Vec<_>>()).expect("a written line");
            }
            assert_eq!(read.lines(), drawn.lines(), "seed {seed}");
            assert_eq!(read.enabled().collect::<Vec<_>>(), drawn.enabled().collect::<Vec<_>>(), "seed {seed}");
        }
    }
}
