//! Writes a self-contained page that compares runs. It embeds the JSON results and draws them.

use std::io;
use std::path::{Path, PathBuf};

use rondo_command_line::read_text_file;
use serde_json::Value;

use crate::file_error::of_file;
use crate::limits::RESULT_BYTES_MAX;

/// The page template. `RUNS` is the placeholder for the results.
const PAGE: &str = include_str!("page.html");

/// Reads results and writes the page that compares them.
pub(crate) fn write(results: &[PathBuf], page: &Path) -> io::Result<()> {
    let runs = results.iter().map(|path| read(path)).collect::<io::Result<Vec<Value>>>()?;
    std::fs::write(page, page_of(runs)).map_err(|error| of_file(page, &error))
}

fn read(path: &Path) -> io::Result<Value> {
    let wrong = |what: String| io::Error::other(format!("{}: {what}; pass files written by --json", path.display()));
    let text = read_text_file(path, RESULT_BYTES_MAX).map_err(|error| wrong(error.to_string()))?;
    let mut run: Value = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    if run["get"].is_null() && run["steps"].is_null() {
        return Err(wrong("the file does not contain benchmark results".to_owned()));
    }
    let name = path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy();
    run["name"] = Value::from(name);
    Ok(run)
}

fn page_of(runs: Vec<Value>) -> String {
    // Escapes `<`, so that a string in the results cannot close the script element.
    let runs = Value::from(runs).to_string().replace('<', "\\u003c");
    PAGE.replacen("RUNS", &runs, 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_text_of_a_run_becomes_part_of_the_page() {
        let page = page_of(vec![json!({ "name": "</script><script>alert(1)</script> RUNS" })]);
        assert_eq!(page.matches("<script").count(), PAGE.matches("<script").count());
        assert!(page.contains(r"\u003c/script>"));
    }

    #[test]
    fn a_file_that_is_no_result_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("run.json");
        for text in ["", "{}", "[1]"] {
            std::fs::write(&path, text).expect("written");
            let error = write(std::slice::from_ref(&path), &folder.path().join("page.html")).expect_err("no result");
            assert!(error.to_string().contains("run.json"), "{error}");
        }
    }
}
