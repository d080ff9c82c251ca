//! Writes a self-contained page that compares runs. It embeds the JSON results and draws them.

use std::io;
use std::path::Path;

use serde_json::Value;

use crate::file_error::of_file;

/// The page template. `RUNS` is the placeholder for the results.
const PAGE: &str = include_str!("page.html");

pub(super) fn write(mut runs: Vec<Value>, page: &Path) -> io::Result<()> {
    runs.iter_mut().for_each(|run| run["mergeable"] = Value::Null);
    std::fs::write(page, page_of(runs)).map_err(|error| of_file(page, &error))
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
}
