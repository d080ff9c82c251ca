//! Describes a plan for the files that outlive it: results, records and the progress of a load.

use super::{Plan, Work};
use crate::record::file::RecordHeader;
use crate::results::summary::{Setup, Verb};
use crate::workload::pass::SampleSize;
use crate::workload::{Ttl, ValueKind};

impl Plan {
    pub(crate) fn record_header(&self) -> RecordHeader {
        RecordHeader {
            keyspace: self.common.keyspace().to_owned(),
            prefix: self.common.prefix().to_owned(),
            ring_share: self.common.ring_share.map(|share| share.to_string()),
            keys_file: self.keys.file.fingerprint(),
            part: self.common.part,
        }
    }

    pub(crate) fn setup(&self, cluster_id: u64) -> Setup {
        let common = &self.common;
        let mut options = Vec::from(self.record_header().options());
        options.retain(|(flag, _)| *flag != "--part");
        options.extend([
            ("the number of parts", common.part.count.to_string()),
            ("the cluster", common.target.clone().unwrap_or_else(|| format!("{cluster_id:016x}"))),
            ("--r", format!("{:?}", self.options(false).level)),
            ("--w", format!("{:?}", self.options(true).level)),
            ("--strict", common.strict.to_string()),
        ]);
        if let Some(run) = self.run() {
            options.extend([
                ("--start-at", common.start_at.map(|at| at.as_secs_f64().to_string()).unwrap_or_default()),
                ("--warmup", format!("{:?}", run.warmup)),
                ("--duration", format!("{:?}", run.duration)),
                ("--timeout", format!("{:?}", common.timeout)),
                ("--arrivals", format!("{:?}", run.arrivals)),
                ("batch-size", self.workload.batch_size.to_string()),
            ]);
        }
        Setup {
            verb: match self.work {
                Work::Run(..) => Verb::Run,
                Work::Load { .. } => Verb::Load,
                Work::Verify { .. } => Verb::Verify,
            },
            title: self.title(),
            options: options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            objectives: self.objectives().to_vec(),
            window: self.run().and_then(|run| run.slo_window),
            rate: self.run().and_then(|run| run.rate),
            through_client: common.client,
            is_redis: common.target.is_some(),
        }
    }

    fn title(&self) -> String {
        let (workload, keys) = (&self.workload, self.workload.keys);
        let what = match &self.work {
            Work::Run(run, _) => {
                let loop_kind = run.rate.map_or("closed loop".to_owned(), |rate| format!("open loop at {rate}/s"));
                format!("run: {loop_kind}, {keys} keys, {}, {}", workload.distribution, workload.operations)
            }
            Work::Load { .. } => format!("load: {keys} keys"),
            Work::Verify { record, sample, .. } => {
                let keys = if record.is_some() { "the recorded keys".to_owned() } else { format!("{keys} keys") };
                return match sample {
                    None => format!("verify: {keys}"),
                    Some(SampleSize::Count(count)) => format!("verify: a sample of {count} of {keys}"),
                    Some(SampleSize::Share(share)) => {
                        format!("verify: a sample of {}% of {keys}", (share * 100.0) as f32)
                    }
                };
            }
        };
        let kind = if workload.values == ValueKind::Json { "JSON " } else { "" };
        let listed = self.keys.file.sizes().reduce(usize::saturating_add).filter(|_| self.has_listed_sizes());
        let listed = listed.map(|bytes| format!("the listed sizes ({bytes} B in all), or else ")).unwrap_or_default();
        let ttl =
            if workload.ttl.only() == Some(&Ttl(None)) { String::new() } else { format!(", TTL {}", workload.ttl) };
        format!("{what}, {kind}values of {listed}{}{ttl}", workload.value_size)
    }
}
