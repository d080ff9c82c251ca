//! Limits on the scripts of a node.

use core::time::Duration;

/// Scripts that are kept for `EVALSHA`. Beyond it the one that was unused for longest is forgotten: clients then send its text again.
pub const SCRIPTS_MAX: usize = 1000;
/// Bytes of the texts of these scripts.
pub const SCRIPTS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Scripts whose interpreter state is kept, so that they need not be compiled again. A state takes some 30 KiB.
pub const MACHINES_MAX: usize = 64;
/// Instructions of one run: 0.3 ms.
pub const INSTRUCTIONS_MAX: u32 = 100_000;
/// Instructions between two checks of a running script.
pub const INSTRUCTIONS_UNCHECKED: u32 = 1000;
/// CPU time of one run, for scripts whose few instructions copy much.
pub const CPU_TIME_MAX: Duration = Duration::from_millis(100);
/// Memory of one script with its arguments and what it reads, in bytes.
pub const MEMORY_BYTES_MAX: usize = 1024 * 1024;
/// Memory of an interpreter state that is kept after a run, in bytes.
pub const MEMORY_BYTES_KEPT: usize = 128 * 1024;
/// Bytes of a reply. A table can contain another one many times.
pub const REPLY_BYTES_MAX: usize = 2 * MEMORY_BYTES_MAX;
/// Values in a reply, for the same reason.
pub const REPLY_ITEMS_MAX: usize = 65_536;
/// Tables inside each other in a reply.
pub const REPLY_DEPTH_MAX: usize = 64;
/// Upper bound of the memory of an [`Interpreter`](crate::Interpreter) in bytes: the scripts, the states that are kept, and one run with its
/// reply.
pub const INTERPRETER_BYTES_MAX: usize =
    SCRIPTS_BYTES_MAX + MACHINES_MAX * MEMORY_BYTES_KEPT + 2 * MEMORY_BYTES_MAX + REPLY_BYTES_MAX;
