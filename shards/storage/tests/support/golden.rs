//! Golden files as text: a line for each sixteen bytes that are not all zero, and the length at the end.

use std::fs;
use std::path::PathBuf;

/// The bytes of a golden file. With `RONDO_GOLDEN=write`, `bytes` are written to it first.
pub fn golden(name: &str, bytes: &[u8]) -> Vec<u8> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var("RONDO_GOLDEN").is_ok_and(|change| change == "write") {
        fs::write(&path, to_text(bytes)).expect("written");
    }
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    from_text(&text)
}

pub fn to_text(bytes: &[u8]) -> String {
    let rows = bytes.chunks(16).enumerate().filter(|(_, row)| row.iter().any(|byte| *byte != 0));
    let lines = rows.map(|(place, row)| {
        let hex: String = row.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{:08x} {hex}\n", place * 16)
    });
    lines.collect::<String>() + &format!("{:08x}\n", bytes.len())
}

pub fn from_text(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in text.lines() {
        let (at, hex) = line.split_once(' ').unwrap_or((line, ""));
        bytes.resize(usize::from_str_radix(at, 16).expect("an offset"), 0);
        let pairs = (0..hex.len() / 2).map(|at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).expect("a byte"));
        bytes.extend(pairs);
    }
    bytes
}
