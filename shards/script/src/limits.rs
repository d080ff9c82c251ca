//! Limits on the scripts of a node.

use core::time::Duration;

/// Scripts that are kept for `EVALSHA`. Beyond it the one that was unused for longest is forgotten: clients then send its text again.
pub const SCRIPTS_MAX: usize = 1000;
/// Bytes of the texts of these scripts.
pub const SCRIPTS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Scripts whose interpreter state is kept, so that they need not be compiled again. A state takes some 30 KiB.
pub const MACHINES_MAX: usize = 64;
/// Instructions of one run, without those of the sandbox.
pub const INSTRUCTIONS_MAX: u32 = 100_000;
/// Instructions between two checks of a running script. One comparison of two long strings can take 10 ms. It is a prime, so that the
/// checks sample all instructions of a loop.
pub const INSTRUCTIONS_UNCHECKED: u32 = 17;
/// Elements that `table.insert` and `table.remove` move without a look for holes. Each hole can make Lua rebuild the table.
pub const MOVES_UNCHECKED: usize = 256;
/// CPU time of one run, for scripts whose few instructions take long.
pub const CPU_TIME_MAX: Duration = Duration::from_millis(100);
/// CPU time of a transaction with scripts, during which all other scripts wait.
pub const TRANSACTION_CPU_TIME_MAX: Duration = Duration::from_secs(1);
/// Bytes of the replies of such a transaction: as many as those of a transaction without scripts.
pub const TRANSACTION_REPLY_BYTES_MAX: usize = 4 * MEMORY_BYTES_MAX;
/// Bytes of the arguments of one `redis.call`, which may all be the same string.
pub const CALL_BYTES_MAX: usize = 2 * MEMORY_BYTES_MAX;
/// Bytes of one `redis.log` that are logged.
pub const LOG_BYTES_MAX: usize = 4096;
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
/// Upper bound of the memory of an [`Interpreter`](crate::Interpreter) in bytes: the scripts, the states that are kept, one run with its
/// reply, and the replies of its transaction.
pub const INTERPRETER_BYTES_MAX: usize = SCRIPTS_BYTES_MAX
    + MACHINES_MAX * MEMORY_BYTES_KEPT
    + 2 * MEMORY_BYTES_MAX
    + REPLY_BYTES_MAX
    + TRANSACTION_REPLY_BYTES_MAX;
