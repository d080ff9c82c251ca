//! Classifies the files of a node's data directory.
//!
//! An unknown file stops the campaign. When you add a file to the node, classify it here and describe the effect of its
//! damage in `docs/faults.md`.

use clap::ValueEnum;
use std::io;
use std::path::{Path, PathBuf};

/// The role of a file. A file and its redundant copy are one kind; a fault hits either of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Debug, ValueEnum)]
pub enum FileKind {
    Identity,
    Manifest,
    Wounds,
    Inventory,
    Replaced,
    Filter,
    Outline,
    // The kinds from here on are longer than a page.
    LogSegment,
    LogReserve,
    Run,
    Catalogue,
}

impl FileKind {
    /// Classifies the file at `path`, which is relative to the node's directory.
    fn of(path: &Path) -> Option<FileKind> {
        if path.iter().any(|part| part == rondo_storage::catalogue::CATALOGUE_DIR) {
            return Some(FileKind::Catalogue);
        }
        let directory = path.parent()?.file_name().unwrap_or_default().to_string_lossy();
        let name = path.file_name()?.to_string_lossy();
        Some(match (directory.as_ref(), name.as_ref()) {
            ("wal", "reserve" | "spare") => FileKind::LogReserve,
            ("wal", _) => FileKind::LogSegment,
            ("runs", "replaced") => FileKind::Replaced,
            ("runs", name) if name.starts_with("filter-") => FileKind::Filter,
            ("runs", name) if name.starts_with("outline-") => FileKind::Outline,
            ("runs", name) if name.starts_with("run-") => FileKind::Run,
            (_, "identity" | "identity.copy") => FileKind::Identity,
            (_, "manifest" | "manifest.copy") => FileKind::Manifest,
            (_, "inventory") => FileKind::Inventory,
            (_, "wounds" | "wounds.copy") => FileKind::Wounds,
            _ => return None,
        })
    }
}

/// The files of a directory.
#[derive(Debug, Default)]
pub struct Listing {
    /// The files that the node reads, relative to the directory and sorted by path.
    pub files: Vec<(FileKind, PathBuf)>,
    /// The number of files that were set aside as damaged.
    pub set_aside: usize,
}

impl Listing {
    pub fn of(root: &Path) -> Result<Listing, String> {
        let mut paths = Vec::new();
        walk(root, &mut paths).map_err(|error| format!("cannot list {}: {error}", root.display()))?;
        paths.sort();
        let mut listing = Listing::default();
        for path in paths {
            let path = path.strip_prefix(root).expect("it was found there");
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if rondo_storage::is_set_aside(&name) {
                listing.set_aside += 1;
            } else if name != "LOCK" && !["new-", "seal-", "has-"].iter().any(|prefix| name.starts_with(prefix)) {
                let kind = FileKind::of(path).ok_or_else(|| format!("what is {} for?", path.display()))?;
                listing.files.push((kind, path.to_owned()));
            }
        }
        Ok(listing)
    }
}

/// Collects all non-empty files below `directory`.
fn walk(directory: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if metadata.is_dir() {
            walk(&path, paths)?;
        } else if metadata.len() > 0 {
            paths.push(path);
        }
    }
    Ok(())
}
