//! Measures how a shard's CPU and memory use grow with ten times as many keys, using small values.

use super::server::LimitedServer;
use super::{SMALL_VALUE_BYTES, Setup};
use crate::bench::harness::load_generator::number;
use crate::bench::harness::process::{QUIET_FOR, Usage, settle};
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;

const CONNECTIONS: usize = 64;
/// So small that nearly all gets are cold at both sizes.
const CACHE_MIB: u64 = 16;
/// The filter memory per key: enough that the store drops no filters, so that its full demand is measured.
const FILTER_BYTES_A_KEY: u64 = 8;

struct Costs {
    get_micros: f64,
    /// CPU per put, including the merges that follow.
    put_micros: f64,
    /// Resident memory after a start, excluding memtables and the object cache.
    memory_bytes: f64,
}

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (few_keys, many_keys) = (setup.options.scaling_keys, 10 * setup.options.scaling_keys);
    let filter_mib = (many_keys * FILTER_BYTES_A_KEY).div_ceil(1 << 20).max(16);
    let settings = format!("shards = 1\ncache-mib = {CACHE_MIB}\nfilter-mib = {filter_mib}\n");
    let mut server =
        LimitedServer::rondo(&setup.harness.programs.rondo, setup.resources.memory_mib + filter_mib, &settings)?;
    let mut costs_at = |keys| costs(setup, &mut server, keys).map_err(|error| server.explain(&error));
    let (few, many) = (costs_at(few_keys)?, costs_at(many_keys)?);

    let [few_text, many_text] = [few_keys, many_keys].map(|keys| grouped(keys as i64));
    for (kind, few, many) in [("cold get", few.get_micros, many.get_micros), ("put", few.put_micros, many.put_micros)] {
        let what =
            format!("CPU of a {kind} with {many_text} keys of 200 B ({many:.1} us), against {few_text} ({few:.1} us)");
        report.add_row(Row::new(what, many / few, "x").with_goal(Goal::AtMost(1.3)));
    }
    let each = (many.memory_bytes - few.memory_bytes) / (many_keys - few_keys) as f64;
    report.add_row(Row::new("resident memory for each further key", each, "B").with_goal(Goal::AtMost(5.0)));
    report
        .note(&format!("The keys of 200 B are served with `cache-mib = {CACHE_MIB}` and `filter-mib = {filter_mib}`."));
    Ok(())
}

fn costs(setup: &Setup<'_>, server: &mut LimitedServer, keys: u64) -> Result<Costs, String> {
    say(&format!("scaling: loading {keys} keys"));
    let generator = server.load_generator(setup.harness, keys).with_value_bytes(SMALL_VALUE_BYTES);
    generator.load()?;
    settle(&server.pids(), QUIET_FOR, setup.resources.wait_limit)?;
    // Restart, so that memory that the allocator retains from the load is not counted.
    server.kill_and_restart()?;
    let pids = server.pids();
    settle(&pids, QUIET_FOR, setup.resources.wait_limit)?;
    let variable: f64 = ["rondo_memtable_bytes", "rondo_cache_bytes"].iter().flat_map(|name| server.series(name)).sum();
    let memory_bytes = (crate::proc::number(pids[0], "status", "RssAnon:")? << 10) as f64 - variable;

    say(&format!("scaling: gets and puts with {keys} keys"));
    let at_start = Usage::of(&pids)?;
    let gets = number(&generator.closed_loop(1.0, CONNECTIONS, setup.case_seconds)?, "done");
    let after_gets = Usage::of(&pids)?;
    let puts = number(&generator.closed_loop(0.0, CONNECTIONS, setup.case_seconds)?, "done");
    settle(&pids, QUIET_FOR, setup.resources.wait_limit)?;
    let put_micros = (Usage::of(&pids)?.cpu_micros - after_gets.cpu_micros) / puts;
    Ok(Costs { get_micros: (after_gets.cpu_micros - at_start.cpu_micros) / gets, put_micros, memory_bytes })
}
