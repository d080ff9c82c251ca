//! An import stores the rows of its file as that is at the end. An export has the keys as they are at the end.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;

use flate2::read::MultiGzDecoder;

use super::Story;
use super::stage::{Content, Stage, compare, content_in, ensure, numbered, resume_flag, summary_in};

/// More than two chunks of an import, and pages of an export.
const KEYS: u64 = 10_000;
const REJECTS: &str = "rows.csv.rejected.jsonl";

struct Import {
    /// Key and value. A row without a key is rejected.
    rows: Vec<(String, String)>,
    overwritten: BTreeSet<String>,
    policy: &'static str,
}

struct Export {
    content: Content,
    file: &'static str,
}

pub(super) fn set_up_import(stage: &mut Stage) -> Box<dyn Story> {
    let policy = ["lww", "siblings", "register"][stage.below(3) as usize];
    stage.shell.run(&format!("rondo keyspace create rows --policy {policy}"));
    let row = |row| {
        let key = match stage.below(500) {
            0 => String::new(),
            1..20 => format!("k{}", stage.below(KEYS)),
            _ => format!("k{row}"),
        };
        (key, format!("a{row}"))
    };
    let import = Import { rows: (0..KEYS).map(row).collect(), overwritten: BTreeSet::new(), policy };
    import.write_file(stage);
    Box::new(import)
}

impl Import {
    fn write_file(&self, stage: &Stage) {
        let rows = self.rows.iter().map(|(key, value)| format!("{key},{value}\n"));
        std::fs::write(stage.path("rows.csv"), rows.fold("key,value\n".to_owned(), |all, row| all + &row))
            .expect("writable");
    }
}

impl Story for Import {
    fn line(&self, resumes: bool) -> String {
        format!("rondo import rows.csv --keyspace rows --timeout 30s --json {}", resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        stage.interrupt_within(line, KEYS * if self.policy == "lww" { 80 } else { 130 })
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        match stage.below(6) {
            0 => stage.recreate("rows", self.policy, ""),
            1 | 2 => drop(stage.write_some("rows", KEYS, None)),
            3 => {
                let keys = stage.write_some("rows", KEYS, Some("client"));
                self.overwritten.extend(keys);
            }
            4 => {
                self.rows[stage.below(KEYS) as usize].1.replace_range(..1, "b");
                self.write_file(stage);
            }
            _ => return stage.path("rows.csv.progress").exists() && stage.tamper(REJECTS),
        }
        true
    }

    fn check(&self, stage: &Stage, code: i32, said: &str) -> Result<(), String> {
        let (stored, rejected): (Vec<_>, Vec<_>) = self.rows.iter().partition(|(key, _)| !key.is_empty());
        let mut expected: Content = stored.iter().map(|(key, value)| (key.clone(), vec![value.clone()])).collect();
        let (found, duplicates, mut kept) = (stage.content_of("rows"), stored.len() - expected.len(), 0);
        // The import may have written such a key before the client, or after it.
        for key in self.overwritten.iter().filter(|key| found.get(*key).is_some_and(|values| *values == ["client"])) {
            kept += usize::from(expected.insert(key.clone(), found[key].clone()).is_some());
        }
        compare(&found, &expected)?;
        let counts = ["stored", "rejected", "duplicates", "overwritten"].map(|name| summary_in(said)[name].as_u64());
        let of_model = [stored.len(), rejected.len(), duplicates, kept].map(|count| Some(count as u64));
        ensure(code == 2 && counts == of_model, &format!("the counts {of_model:?}"))?;
        let lines = std::fs::read_to_string(stage.path(REJECTS)).unwrap_or_default();
        let rows = lines.lines().map(|line| summary_in(line)["row"].as_str().map(|row| row.trim().to_owned()));
        ensure(rows.eq(rejected.iter().map(|(_, value)| Some(format!(",{value}")))), "each rejected row once")
    }
}

pub(super) fn set_up_export(stage: &mut Stage) -> Box<dyn Story> {
    let content = numbered(KEYS, 1, "a");
    stage.shell.run("rondo keyspace create rows");
    stage.fill("--keyspace rows", &content, None);
    Box::new(Export { content, file: if stage.below(3) == 0 { "out.gz" } else { "out" } })
}

impl Export {
    fn lines(&self, stage: &Stage) -> io::Result<String> {
        let file = File::open(stage.path(self.file))?;
        if self.file.ends_with(".gz") {
            io::read_to_string(MultiGzDecoder::new(file))
        } else {
            io::read_to_string(file)
        }
    }
}

impl Story for Export {
    fn line(&self, resumes: bool) -> String {
        format!("rondo export rows --to {} --timeout 30s --json {}", self.file, resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        stage.interrupt_within(line, 100 * KEYS)
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        match stage.below(5) {
            0 => {
                stage.recreate("rows", "lww", "");
                self.content = numbered(KEYS / 2, 1, "b");
                stage.fill("--keyspace rows", &self.content, None);
            }
            1 => stage.write_some("rows", KEYS, None).iter().for_each(|key| drop(self.content.remove(key))),
            2 => {
                let keys = stage.write_some("rows", 2 * KEYS, Some("client"));
                self.content.extend(keys.into_iter().map(|key| (key, vec!["client".to_owned()])));
            }
            _ => return stage.tamper(&format!("{}.partial", self.file)),
        }
        false
    }

    fn check(&self, stage: &Stage, code: i32, said: &str) -> Result<(), String> {
        let lines = self.lines(stage).map_err(|error| format!("cannot read {}: {error}", self.file))?;
        compare(&content_in(&lines)?, &self.content)?;
        let keys = said.lines().last().and_then(|line| summary_in(line)["keys"].as_u64());
        ensure((code, keys) == (0, Some(self.content.len() as u64)), "the count of the model")?;
        ensure(stage.shell.run("ls out*").trim() == self.file, "no further file")
    }
}
