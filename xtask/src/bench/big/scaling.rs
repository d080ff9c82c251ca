//! Measures how the CPU of a cold get and the memory of a shard grow with ten times as many keys. Both shards run at
//! once, and take turns.

use super::Setup;
use super::large_shard::{LargeShard, StoredForm};
use crate::bench::harness::load_generator::number;
use crate::bench::harness::process::with_cpu;
use crate::bench::harness::say;
use crate::bench::harness::statistics::median;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;

const CONNECTIONS: usize = 64;
const TURNS: usize = 7;
/// So small that nearly all gets are cold at both sizes.
const CACHE_MIB: u64 = 16;

pub(super) fn measure(setup: &Setup<'_>, large: &mut LargeShard<'_>, report: &mut Report) -> Result<(), String> {
    let mut small = LargeShard::load(setup, setup.options.scaling_keys, StoredForm::Plain)?;
    // After a restart, the memory that the allocator retains from the load is not counted.
    small.restart_with_cache(CACHE_MIB)?;
    large.restart_with_cache(CACHE_MIB)?;
    let each = (fixed_memory_bytes(large)? - fixed_memory_bytes(&small)?) / (large.keys - small.keys) as f64;
    report.add_row(Row::new("resident memory for each further key", each, "B").with_goal(Goal::AtMost(5.0)));

    say("scaling: cold gets, in turns");
    let turn = |_| Ok([get_micros(setup, &small)?, get_micros(setup, large)?]);
    let turns = (0..TURNS).map(turn).collect::<Result<Vec<_>, String>>()?;
    for (index, shard) in [&small, &*large].into_iter().enumerate() {
        let what = format!("CPU of a cold get with {} keys of 200 B", grouped(shard.keys as i64));
        report.add_row(Row::new(what, median(turns.iter().map(|turn| turn[index]).collect()), "us"));
        report.add_row(Row::new("runs that cover a key", shard.metric("rondo_store_runs_per_key")?, ""));
    }
    let ratio = median(turns.iter().map(|[small, large]| large / small).collect());
    report
        .add_row(Row::new("CPU at the larger size, of that at the smaller", ratio, "x").with_goal(Goal::AtMost(1.15)));
    Ok(())
}

/// The resident memory without memtables and object cache.
fn fixed_memory_bytes(shard: &LargeShard<'_>) -> Result<f64, String> {
    let resident = crate::proc::number(shard.site.pid(0), "status", "RssAnon:")? << 10;
    Ok(resident as f64 - shard.metric("rondo_memtable_bytes")? - shard.metric("rondo_cache_bytes")?)
}

fn get_micros(setup: &Setup<'_>, shard: &LargeShard<'_>) -> Result<f64, String> {
    let gets = || shard.generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds);
    let (result, cpu_micros) = with_cpu(&[shard.site.pid(0)], gets)?;
    Ok(cpu_micros / number(&result, "done"))
}
