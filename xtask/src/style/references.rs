//! Finds references of the documents to Rust files and functions that do not exist.
//!
//! A reference is a path from the repository's root in backticks, optionally with a function: `src/boot.rs: serve`.

use std::fs;
use std::path::Path;

/// Returns a problem for each stale reference in `line`.
pub fn stale(root: &Path, line: &str) -> Vec<String> {
    line.split('`').skip(1).step_by(2).filter_map(|quoted| problem_of(root, quoted)).collect()
}

fn problem_of(root: &Path, quoted: &str) -> Option<String> {
    let (path, function) = quoted.split_once(": ").map_or((quoted, None), |(path, function)| (path, Some(function)));
    let (folder, _) = path.split_once('/').filter(|_| path.ends_with(".rs") && !path.contains(' '))?;
    if !root.join(folder).is_dir() {
        return None;
    }
    let source = match fs::read_to_string(root.join(path)) {
        Ok(source) => source,
        Err(error) => return Some(format!("{path}: {error}")),
    };
    let function = function?;
    let is_defined = ["(", "<"].iter().any(|next| source.contains(&format!("fn {function}{next}")));
    (!is_defined).then(|| format!("{path} has no function {function}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_and_a_missing_function_are_found() {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir(root.path().join("src")).expect("created");
        fs::write(root.path().join("src/a.rs"), "fn serve_all<T>() {}").expect("written");
        let problems = |line| stale(root.path(), line);
        assert_eq!(problems("`src/a.rs`, `src/a.rs: serve_all`, `other/b.rs`, `cat src/b.rs`, src/b.rs"), [""; 0]);
        assert_eq!(problems("`src/a.rs: serve`"), ["src/a.rs has no function serve"]);
        assert!(problems("see `src/b.rs`")[0].starts_with("src/b.rs: "));
    }
}
