//! Damages one record in a run of a serving node, and measures its repair.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rondo_client::{Level, Options};

use super::{SHARD_DIRECTORY, large_vnodes};
use crate::bench::harness::table::{Goal, Row};
use crate::bench::report::Report;
use crate::bench::site::{Site, ended, time_row};

/// The most runs that are tried. A merge may have replaced the part of a run that has the record.
const RUNS_MAX: usize = 8;
/// The time in which a node reports damage that a get has met.
const NOTICED_WITHIN: Duration = Duration::from_secs(5);
/// The records of a run begin on its second page (`docs/spec/disk.md`).
const RECORDS_OFFSET: u64 = 4096;
const RECORD_HEADER_BYTES: usize = 20;
/// The bytes of a run that are searched for a record.
const SEARCHED_BYTES: usize = 64 * 1024;
/// The load generator's keys are `key-`, 12 digits and three letters.
const KEY_BYTES: usize = 19;

pub fn repair_one_record(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside_load(report, |site, report| {
        // The large runs of a filled node have keys of all numbers. Those of the loaded node have the first ones.
        let (node, client) = (site.owner()?.1[0], site.connect()?);
        client.set_rack(format!("r{node}"));
        let metric = |name| site.metric(&[node], name);
        // Beside a keyspace with N = 1, `rondo_wounds` keeps the record of a loss until an operator accepts it.
        let is_wounded = || Ok::<_, String>(0.0 < metric("rondo_vnodes_wounded")?);
        let healed = metric("rondo_vnodes_healed_total")?;
        let vnode_bytes = site.stored_bytes() / large_vnodes(site.keys) as f64;
        let runs = site.cluster.data_of(node).join(SHARD_DIRECTORY).join("runs");
        let failed = |error: io::Error| format!("{}: {error}", runs.display());
        for run in largest_runs(&runs).map_err(failed)? {
            let Some((key, offset)) = find_record(&run, site.busy_keys()).map_err(failed)? else { continue };
            flip_bit(&run, offset).map_err(failed)?;
            let (before, began) = (site.work(&site.members)?, Instant::now());
            // The get may fail. Its purpose is that the node reads the record.
            _ = client.get(&key, &Options::new().level(Level::One));
            let is_noticed = || Ok(is_wounded()? || healed < metric("rondo_vnodes_healed_total")?);
            if site.until(NOTICED_WITHIN, is_noticed)?.is_none() {
                flip_bit(&run, offset).map_err(failed)?;
                continue;
            }
            let took = site.until(site.limit, || Ok(!is_wounded()? && site.is_in_sync()))?.map(|_| began.elapsed());
            let read = (site.work(&site.members)? - before).read_bytes;
            report.add_row(time_row("one damaged record is repaired", took).with_goal(Goal::AtMost(10.0)));
            let what = format!("all nodes read for it, of the {:.0} MB of its virtual node", vnode_bytes / 1e6);
            let row = Row::new(what, 100.0 * read / vnode_bytes, "%");
            report.add_row(row.with_goal(Goal::AtMost(1.0)).ended(took.is_some()));
            ended(took)?;
            let found = client.get(&key, &Options::new().level(Level::One)).map_err(|error| error.to_string())?;
            return found.value().map(drop).ok_or_else(|| format!("{key} is not found after its repair"));
        }
        Err("no get has met a damaged record; the node may have too few keys for a run".to_owned())
    })
}

/// Opens the largest runs, which are the oldest. An open run outlasts a merge.
fn largest_runs(directory: &Path) -> io::Result<Vec<File>> {
    let is_run = |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("run-"));
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    let open = |path| File::options().read(true).write(true).open(path).ok();
    let mut runs: Vec<File> = paths.into_iter().filter(is_run).filter_map(open).collect();
    runs.sort_by_cached_key(|run| std::cmp::Reverse(run.metadata().map_or(0, |metadata| metadata.len())));
    runs.truncate(RUNS_MAX);
    Ok(runs)
}

/// Finds a key with a number from `first` on, and the offset of the last byte of its record.
fn find_record(run: &File, first: u64) -> io::Result<Option<(String, u64)>> {
    let mut bytes = vec![0; SEARCHED_BYTES];
    let length = run.read_at(&mut bytes, RECORDS_OFFSET)?;
    let mut offset = 0;
    while let Some(header) = bytes[..length].get(offset..offset + RECORD_HEADER_BYTES) {
        let key_end = offset + RECORD_HEADER_BYTES + usize::from(u16::from_le_bytes([header[18], header[19]]));
        offset = key_end + u32::from_le_bytes([header[4], header[5], header[6], header[7]]) as usize;
        let key = bytes.get(key_end - KEY_BYTES..key_end).and_then(|key| str::from_utf8(key).ok()).unwrap_or_default();
        if key
            .strip_prefix("key-")
            .and_then(|rest| rest.get(..12)?.parse().ok())
            .is_some_and(|number: u64| first <= number)
        {
            return Ok(Some((key.to_owned(), RECORDS_OFFSET + offset as u64 - 1)));
        }
    }
    Ok(None)
}

fn flip_bit(run: &File, offset: u64) -> io::Result<()> {
    let mut byte = [0];
    run.read_exact_at(&mut byte, offset)?;
    run.write_all_at(&[byte[0] ^ 1], offset)?;
    run.sync_data()
}
