//! Limits the circles of imports in each crate.
//!
//! A *circle* is a strongly connected component of the files of a crate: each of its files imports all others, directly
//! or indirectly. None of them can be understood or changed without the rest.
//!
//! A file imports another if it names one of its items, or its module. A re-exported item counts for the file that
//! defines it, and for none if that is in another crate of the workspace. A `mod` item is not an import, and tests do
//! not count.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{FilePaths, Segments, paths_of};

/// The maximum number of files in a circle.
const FILES_MAX: usize = 15;
/// The maximum number of re-exports through which a name is followed.
const REEXPORTS_MAX: usize = 8;

/// The text of each Rust file of a crate, by its path below the source folder.
pub type Sources = BTreeMap<String, String>;

/// Returns the number of files in the largest circle of the crate in `folder`, or a problem if that is above the limit.
pub fn check(folder: &str, sources: &Sources) -> Result<usize, String> {
    let circle = largest_circle(sources);
    if circle.len() <= FILES_MAX {
        return Ok(circle.len());
    }
    Err(format!("{folder}: {} files import each other, at most {FILES_MAX} may: {}", circle.len(), circle.join(" ")))
}

fn largest_circle(sources: &Sources) -> Vec<&str> {
    let modules = Modules::new(sources);
    let imports: BTreeMap<&str, BTreeSet<&str>> =
        modules.0.iter().map(|(module, file)| (file.name, modules.imports(module, file))).collect();
    let reached: BTreeMap<&str, BTreeSet<&str>> = imports.keys().map(|file| (*file, reach(file, &imports))).collect();
    let circles = reached
        .iter()
        .map(|(file, others)| others.iter().copied().filter(|other| reached[other].contains(file)).collect::<Vec<_>>());
    circles.max_by_key(Vec::len).unwrap_or_default()
}

/// The files that `start` imports directly or indirectly, and `start` itself.
fn reach<'a>(start: &'a str, imports: &BTreeMap<&'a str, BTreeSet<&'a str>>) -> BTreeSet<&'a str> {
    let (mut reached, mut open) = (BTreeSet::from([start]), vec![start]);
    while let Some(file) = open.pop() {
        open.extend(imports[file].iter().copied().filter(|next| reached.insert(next)));
    }
    reached
}

/// The files of a crate, by the path of their module.
struct Modules<'a>(BTreeMap<Segments<'a>, File<'a>>);

struct File<'a> {
    name: &'a str,
    paths: FilePaths<'a>,
}

impl<'a> Modules<'a> {
    fn new(sources: &'a Sources) -> Modules<'a> {
        let root = if sources.contains_key("lib.rs") { "lib.rs" } else { "main.rs" };
        let files = sources.iter().filter_map(|(name, source)| {
            let mut module: Segments<'a> = name.trim_end_matches(".rs").split('/').collect();
            module.pop_if(|last| *last == "mod" || name == root);
            (!module.contains(&"tests")).then(|| (module, File { name, paths: paths_of(source) }))
        });
        Modules(files.collect())
    }

    fn imports(&self, module: &[&'a str], file: &File<'a>) -> BTreeSet<&'a str> {
        file.paths.named.iter().filter_map(|path| self.resolve(module, path, REEXPORTS_MAX)).collect()
    }

    /// Returns the file that defines the item which `path` names in the module `from`. Returns `None` or the file of
    /// `from` if the item belongs to another crate.
    fn resolve(&self, from: &[&'a str], path: &[&'a str], reexports_left: usize) -> Option<&'a str> {
        let mut module = from.to_vec();
        for (index, segment) in path.iter().enumerate() {
            match *segment {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" => {}
                name if self.0.contains_key(&[&module[..], &[name]].concat()) => module.push(name),
                name if index == 0 && name.starts_with("rondo_") => return None,
                name => {
                    let Some(origin) = self.0.get(&module)?.paths.imported.get(name) else { break };
                    let path = [origin, &path[index + 1..]].concat();
                    return self.resolve(&module, &path, reexports_left.checked_sub(1)?);
                }
            }
        }
        self.0.get(&module).map(|file| file.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sources(files: &[(&str, &str)]) -> Sources {
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    /// A crate whose files each import the next, and the last the first.
    fn ring_of(files: usize) -> Sources {
        (0..files).map(|file| (format!("m{file}.rs"), format!("use crate::m{};", (file + 1) % files))).collect()
    }

    #[test]
    fn a_circle_above_the_limit_fails_and_its_files_are_named() {
        assert_eq!(check("new/src", &ring_of(FILES_MAX)), Ok(FILES_MAX));
        let problem = check("new/src", &ring_of(FILES_MAX + 1)).expect_err("one file too many");
        assert!(problem.starts_with("new/src: 16 files import each other, at most 15 may: m0.rs m1.rs"), "{problem}");
    }

    #[test]
    fn paths_in_code_and_reexports_lead_to_the_defining_file() {
        let sources = sources(&[
            ("lib.rs", "mod a; mod b; pub use a::inner::Inner;"),
            ("a/mod.rs", "pub mod inner; fn f() { inner::g() }"),
            ("a/inner.rs", "fn g() { super::super::b::h() }"),
            ("b.rs", "use crate::Inner;"),
        ]);
        assert_eq!(largest_circle(&sources), ["a/inner.rs", "b.rs"]);
    }

    #[test]
    fn an_item_of_another_crate_closes_no_circle_through_the_file_that_reexports_it() {
        let circle = |imported: &str| {
            let root = "mod a; pub use a::A; pub use rondo_wire::node; struct Root;";
            largest_circle(&sources(&[("lib.rs", root), ("a.rs", &format!("use crate::{imported};"))])).len()
        };
        assert_eq!(["node::NodeId", "Root"].map(circle), [1, 2]);
    }

    #[test]
    fn tests_and_declarations_of_modules_close_no_circle() {
        let sources = sources(&[
            ("lib.rs", "mod a; mod b; struct Root;"),
            ("a.rs", "use crate::{Root, b::B};"),
            ("b.rs", "#[cfg(test)] mod tests { use crate::a::A; }"),
            ("b/tests.rs", "use crate::a::A;"),
        ]);
        assert_eq!(largest_circle(&sources).len(), 1);
    }
}
