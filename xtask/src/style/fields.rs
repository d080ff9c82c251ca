//! Limits the number of files that use each field of the types through which a whole crate shares its state.
//!
//! A file uses a field if it destructures the type, or names the field behind `self` in an `impl` of the type or behind
//! a *holder*. A holder is a field, variable or function that any file of the crate declares with the type, or a
//! variable to which a `let` of the same file assigns a holder. Tests do not count.
//!
//! The check infers no types. It finds a closure's parameter only if that has the name of a holder, and it counts a
//! value of another type if both its name and its field's name match.

use std::collections::BTreeSet;

use super::circles::Sources;
use super::paths::{TEST_MODULE, is_word, skip_item, tokens_of};

/// The checked types, each after the source folder of its crate.
pub const SHARED_TYPES: [(&str, &str); 2] = [("protocol/src", "CoreState"), ("shards/src", "Reactor")];
/// The maximum number of files that use one field.
const FILES_MAX: usize = 15;

/// Returns the most used field of the struct `name` with its number of files, or a line for each field above the limit.
pub fn check<'a>(name: &str, sources: &'a Sources) -> Result<(&'a str, usize), String> {
    let users = users_by_field(name, sources);
    let mut problems = Vec::new();
    for (field, files) in users.iter().filter(|(_, files)| FILES_MAX < files.len()) {
        let count = files.len();
        problems.push(format!("{name}::{field}: {count} files use it, at most {FILES_MAX} may: {}", files.join(" ")));
    }
    if !problems.is_empty() {
        return Err(problems.join("\n"));
    }
    let most_used = users.iter().map(|(field, files)| (*field, files.len())).max_by_key(|(_, count)| *count);
    most_used.ok_or_else(|| format!("no struct {name} with fields is found: update SHARED_TYPES"))
}

/// The fields of the struct `name`, each with the files that use it.
fn users_by_field<'a>(name: &str, sources: &'a Sources) -> Vec<(&'a str, Vec<&'a str>)> {
    let is_test = |file: &str| file.trim_end_matches(".rs").split('/').any(|module| module == "tests");
    let sources = sources.iter().filter(|(file, _)| !is_test(file));
    let files: Vec<_> = sources.map(|(file, text)| (file.as_str(), code_of(text))).collect();
    let holders = files.iter().flat_map(|(_, code)| declared_holders(name, code)).collect();
    let uses: Vec<_> = files.iter().map(|(file, code)| (*file, used_fields(name, code, &holders))).collect();
    let users_of = |field| uses.iter().filter(|(_, used)| used.contains(field)).map(|(file, _)| *file).collect();
    files.iter().flat_map(|(_, code)| declared_fields(name, code)).map(|field| (field, users_of(field))).collect()
}

/// The tokens of a file without test modules, and without the lifetimes, `&`, `*`, `mut` and `ref` around names.
fn code_of(source: &str) -> Vec<&str> {
    let tokens = tokens_of(source);
    let mut rest = &tokens[..];
    let mut code = Vec::new();
    loop {
        rest = match rest {
            [] => return code,
            _ if rest.starts_with(&TEST_MODULE) => skip_item(rest),
            ["'", _, after @ ..] | ["&" | "*" | "mut" | "ref", after @ ..] => after,
            [token, after @ ..] => {
                code.push(*token);
                after
            }
        };
    }
}

fn declared_fields<'a>(name: &str, code: &[&'a str]) -> Vec<&'a str> {
    let Some(start) = code.windows(2).position(|pair| pair == ["struct", name]) else { return Vec::new() };
    let end = code.len() - skip_item(&code[start..]).len();
    code[start..end].windows(2).filter(|pair| pair[1] == ":").map(|pair| pair[0]).collect()
}

/// The fields and variables that `code` declares with the type `name`, and the functions that return it.
fn declared_holders<'a>(name: &str, code: &[&'a str]) -> Vec<&'a str> {
    let mut holders = Vec::new();
    let mut function = None;
    for tokens in code.windows(4) {
        match *tokens {
            ["fn", declared, ..] => function = Some(declared),
            ["-", ">", returned, _] if returned == name => holders.extend(function),
            [holder, ":", declared, next] if declared == name && is_word(holder) && next != "::" => {
                holders.push(holder)
            }
            _ => {}
        }
    }
    holders
}

/// The names that `code` uses as fields of the type `name`.
fn used_fields<'a>(name: &str, code: &[&'a str], holders: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let mut holders = holders.clone();
    let mut used = BTreeSet::new();
    let mut impl_end = 0;
    for index in 0..code.len() {
        let rest = &code[index..];
        let is_holder = |word| holders.contains(word) || word == "self" && index < impl_end;
        match *rest {
            ["impl" | "for", implemented, "{", ..] if implemented == name => {
                impl_end = code.len() - skip_item(rest).len()
            }
            [word, "{", ..] if word == name || word == "Self" && index < impl_end => used.extend(destructured(rest)),
            [holder, ".", field, next, ..] | [holder, "(", ")", ".", field, next, ..]
                if is_holder(holder) && next != "(" =>
            {
                used.insert(field);
            }
            ["let", variable, "=", ..] => {
                let statement = rest.iter().copied().take_while(|token| *token != ";");
                if let [.., "=" | ".", value] | [.., value, "(", ")"] = statement.collect::<Vec<_>>()[..]
                    && is_holder(value)
                {
                    holders.insert(variable);
                }
            }
            _ => {}
        }
    }
    used
}

/// The fields in the braces behind the type's name with which `code` begins, if they form a pattern.
fn destructured<'a>(code: &[&'a str]) -> Vec<&'a str> {
    let after = skip_item(code);
    let braces = &code[..code.len() - after.len()];
    if !braces.ends_with(&[".", ".", "}"]) && !matches!(after, ["=" | ":" | "|", ..]) {
        return Vec::new();
    }
    braces.windows(2).filter(|pair| matches!(pair[0], "{" | ",")).map(|pair| pair[1]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECLARATIONS: &str = "
        struct Shared { pub(crate) log: Map<u8, u8>, clock: u8 }
        struct Context<'a> { state: &'a mut Shared }
        impl Core { fn shared(&self) -> &Shared { &self.0 } }";

    /// A crate with `files` files of the same `text`.
    fn crate_of(files: usize, text: &str) -> Sources {
        let users = (0..files).map(|file| (format!("m{file}.rs"), text.to_owned()));
        users.chain([("lib.rs".to_owned(), DECLARATIONS.to_owned())]).collect()
    }

    #[test]
    fn each_kind_of_use_fails_in_one_file_too_many() {
        for text in [
            "impl Shared { fn f(&self) { self.log.len() + self.log.len() } }",
            "impl Drop for Shared { fn drop(&mut self) { let Self { log, .. } = self; } }",
            "fn f(cx: &mut Context) { cx\n.state\n.log.clear() }",
            "fn f(all: &Shared) { all.log }",
            "fn f(core: &Core) { core.shared().log }",
            "fn f(cx: &mut Context) { let alias = &mut *cx.state; alias.log }",
            "fn f() { with(|state| state.log) }",
            "fn f(Shared { log: renamed, .. }: &Shared) {}",
        ] {
            assert_eq!(check("Shared", &crate_of(FILES_MAX, text)), Ok(("log", FILES_MAX)), "{text}");
            let problem = check("Shared", &crate_of(FILES_MAX + 1, text)).expect_err(text);
            assert!(problem.starts_with("Shared::log: 16 files use it, at most 15 may: m0.rs m1.rs"), "{problem}");
        }
    }

    #[test]
    fn other_types_methods_comments_and_tests_use_no_field() {
        let text = "
            impl Shared { fn f(&self) { self.log() } }
            impl Other { fn f(&self, other: &Other) { self.log + other.log } } // state.log
            fn f(state: &Shared) { let part = part_of(state); part.log }
            #[cfg(test)]
            mod tests { fn f(state: &Shared) { state.log } }";
        let mut sources = crate_of(1, text);
        sources.insert("m0/tests.rs".to_owned(), "fn f(state: &Shared) { state.log }".to_owned());
        assert_eq!(users_by_field("Shared", &sources), [("log", vec![]), ("clock", vec![])]);
    }

    #[test]
    fn a_renamed_type_fails() {
        assert!(check("Renamed", &crate_of(0, "")).is_err());
    }
}
