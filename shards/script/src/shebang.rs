//! Parses the optional shebang line of a script, such as `#!lua flags=no-writes`.

/// The shebang flags that Redis defines. Only `no-writes` has an effect in rondo. The others do not apply, because a
/// script always has one key and is aborted when it runs out of memory.
const FLAGS: [&str; 5] = ["allow-cross-slot-keys", "allow-oom", "allow-stale", "no-cluster", "no-writes"];

/// A script's source with its shebang line, if any, parsed and removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Source<'a> {
    /// The Lua code. It keeps the newline of the shebang line, so that line numbers are unchanged.
    pub(crate) text: &'a [u8],
    pub(crate) is_read_only: bool,
}

impl Source<'_> {
    pub(crate) fn read(text: &[u8]) -> Result<Source<'_>, String> {
        if !text.starts_with(b"#!") {
            return Ok(Source { text, is_read_only: false });
        }
        let end = text.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?;
        let line = String::from_utf8_lossy(&text[..end]);
        let mut words = line.split_ascii_whitespace();
        let engine = words.next().unwrap_or_default();
        if engine != "#!lua" {
            return Err(format!("ERR Unexpected engine in script shebang: {}", engine.escape_debug()));
        }
        let mut source = Source { text: &text[end..], is_read_only: false };
        for word in words {
            let Some(flags) = word.strip_prefix("flags=") else {
                return Err(format!("ERR Unknown lua shebang option: {}", word.escape_debug()));
            };
            for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
                if !FLAGS.contains(&flag) {
                    return Err(format!("ERR Unexpected flag in script shebang: {}", flag.escape_debug()));
                }
                source.is_read_only |= flag == "no-writes";
            }
        }
        Ok(source)
    }
}
