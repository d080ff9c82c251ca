//! `rondo bigkeys`: the largest keys, and those with most siblings.

use std::io::{self, Write};

use indicatif::HumanBytes;
use rondo_common::admin_api::insight::{BIG_KEYS, BigKeys, FIND_BIG_KEYS};
use rondo_common::exit::{Exit, Outcome};

use crate::bar_of;
use crate::connection::admin_client::call;
use crate::connection::admin_port::AdminTarget;
use crate::eprint_line;
use crate::limits::SEARCH_LOOK_INTERVAL;
use crate::output::report::{completeness, key_cell, name_cell};
use crate::output::table::{Table, cells, or_unknown};

pub(crate) const HELP: &str = "Examples:
  rondo bigkeys
  rondo bigkeys --top 50 --json

Each node reads the sizes of its keys, and no values, in a quarter of its store threads' time. The search ends within 30 seconds
if this command is interrupted and no page is open. The size of a key is that of all its siblings with their versions, before compression.
Exits with 3 if a member or a part of the keys is missing from the report.";

/// The steps of the progress bar.
const STEPS: u64 = 1000;

#[derive(clap::Args, Debug)]
pub(crate) struct BigKeysArguments {
    /// How many keys to print; JSON has up to 50
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    top: usize,
    #[command(flatten)]
    target: AdminTarget,
}

pub(crate) fn big_keys(BigKeysArguments { top, target }: &BigKeysArguments) -> Outcome {
    let (admin, bar) = (target.admin.find()?, bar_of(STEPS, "searching {bar:30} {percent} %, {eta} left"));
    let mut answer = call(&admin, &FIND_BIG_KEYS, ())?;
    while answer.value.is_running {
        bar.set_position((answer.value.share_done * STEPS as f64) as u64);
        std::thread::sleep(SEARCH_LOOK_INTERVAL);
        answer = call(&admin, &BIG_KEYS, ())?;
    }
    bar.finish_and_clear();
    answer.show(target.json, |out, keys| print(out, keys, *top))?;
    let (keys, mut exit) = (&answer.value, completeness(&answer.value.unanswered));
    if keys.share_done < 1.0 {
        eprint_line("rondo: the search has ended early on a member, which may have restarted; try again");
        exit = Exit::Refused;
    }
    if keys.unreadable != 0 {
        eprint_line(format!(
            "rondo: {} damaged keys or ranges were skipped; `rondo scrub` repairs them",
            keys.unreadable
        ));
        exit = Exit::Refused;
    }
    Ok(exit)
}

fn print(out: &mut dyn Write, keys: &BigKeys, top: usize) -> io::Result<()> {
    if keys.by_size.is_empty() {
        return writeln!(out, "there are no keys");
    }
    let largest = Table::of(["size", "keyspace", "key"], keys.by_size.iter().take(top), |known| {
        cells![HumanBytes(known.bytes), name_cell(&known.key.keyspace), key_cell(&known.key)]
    });
    writeln!(out, "{largest}\n")?;
    if keys.by_siblings.is_empty() {
        return writeln!(out, "no key is known to have siblings");
    }
    let siblings = Table::of(["siblings", "size", "keyspace", "key"], keys.by_siblings.iter().take(top), |known| {
        cells![
            or_unknown(known.siblings),
            HumanBytes(known.bytes),
            name_cell(&known.key.keyspace),
            key_cell(&known.key)
        ]
    });
    writeln!(out, "{siblings}")
}
