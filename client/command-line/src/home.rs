//! Expands `~` to the home directory.

use std::path::{Path, PathBuf};

/// Returns `path` with a leading `~` replaced by the home directory.
///
/// # Errors
/// The home directory is unknown, or the path begins with `~user`. The message says what to write instead.
pub fn expand_home(path: &Path) -> Result<PathBuf, String> {
    expand(path, std::env::home_dir())
}

fn expand(path: &Path, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let mut parts = path.components();
    let first = parts.next().map(|part| part.as_os_str().as_encoded_bytes());
    let remedy = format!("use the full path, or ./{} for a file of that name", path.display());
    match first {
        Some(b"~") => match home.filter(|home| home.is_absolute()) {
            Some(home) => Ok(home.join(parts.as_path())),
            None => Err(format!("cannot expand ~ because this user has no home directory: {remedy}")),
        },
        Some([b'~', ..]) => Err(format!("cannot expand {} (another user's home directory): {remedy}", path.display())),
        Some(_) | None => Ok(path.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tilde_at_the_beginning_is_the_home_directory() {
        let home = || Some(PathBuf::from("/home/ada"));
        for (written, meant) in [
            ("~", "/home/ada"),
            ("~/data/n1", "/home/ada/data/n1"),
            ("./~", "./~"),
            ("/srv/~/x", "/srv/~/x"),
            ("data~", "data~"),
            ("", ""),
        ] {
            assert_eq!(expand(Path::new(written), home()), Ok(PathBuf::from(meant)), "{written}");
        }
    }

    #[test]
    fn a_home_directory_that_is_not_known_is_an_error_with_a_remedy() {
        let others = expand(Path::new("~bob/data"), Some(PathBuf::from("/home/ada"))).expect_err("it is not ours");
        assert!(others.contains("use the full path"), "{others}");
        for home in [None, Some(PathBuf::new())] {
            let none = expand(Path::new("~/data"), home).expect_err("there is none");
            assert!(none.contains("use the full path"), "{none}");
        }
    }
}
