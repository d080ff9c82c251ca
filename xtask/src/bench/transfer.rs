//! Compares the rates of `rondo export` and `rondo import` with that of `rondo-loadgen load`, on three nodes.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use super::harness::load_generator::VALUE_BYTES;
use super::harness::statistics::median;
use super::harness::{Harness, say};
use super::report::Report;
use crate::proc::output;

const ROUNDS: usize = 3;
const CASES: [&str; 4] = ["rondo-loadgen load", "import of CSV", "export", "import of the export"];

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let (keys, directory) = (20_000 * harness.seconds(), tempfile::tempdir().map_err(|error| error.to_string())?);
    write_table(&directory.path().join("rows.csv"), keys).map_err(|error| error.to_string())?;
    let program = std::path::absolute(&harness.programs.rondo).map_err(|error| error.to_string())?;
    let mut rates = CASES.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        // Each load gets an empty cluster, and the export reads what the CSV import has stored.
        for cases in [&[0][..], &[1, 2], &[3]] {
            let cluster = harness.cluster(3, &[])?;
            for case in cases {
                say(CASES[*case]);
                let began = Instant::now();
                match ["", "import rows.csv", "export --to rows.jsonl", "import rows.jsonl"][*case] {
                    "" => harness.load_generator(&cluster, keys).fill("")?,
                    words => {
                        let mut command = Command::new(&program);
                        command.args(words.split(' ')).args(["--addr", &cluster.addresses()]).current_dir(&directory);
                        output(&mut command)?;
                    }
                }
                rates[*case].push(keys as f64 / began.elapsed().as_secs_f64());
            }
        }
    }
    CASES.into_iter().zip(rates).for_each(|(case, rates)| report.add_amount(case, median(rates), "keys/s", None));
    Ok(())
}

fn write_table(file: &Path, rows: u64) -> std::io::Result<()> {
    let (mut table, value) = (BufWriter::new(File::create(file)?), "v".repeat(VALUE_BYTES));
    writeln!(table, "key,value")?;
    (0..rows).try_for_each(|row| writeln!(table, "key-{row:012},{value}"))?;
    table.flush()
}
