//! Limits on the scripts of a node.

use core::time::Duration;

/// Maximum scripts cached for `EVALSHA`. Above the limit the least recently used script is evicted, and clients send
/// its text again.
pub const SCRIPTS_MAX: usize = 1000;
/// Maximum total bytes of the source text of cached scripts.
pub const SCRIPTS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum number of scripts whose Lua state is cached, so that they need not be recompiled. One state takes about 30
/// KiB.
pub const MACHINES_MAX: usize = 64;
/// Maximum Lua instructions per script run, excluding the sandbox's own code.
pub const INSTRUCTIONS_MAX: u32 = 100_000;
/// Number of Lua instructions between two checks of a script's limits. It is small because a single comparison of long
/// strings can take 10 ms. It is prime so that the checks do not always hit the same instruction of a loop, but reach
/// each in turn.
pub const INSTRUCTIONS_UNCHECKED: u32 = 17;
/// Lua's `table.insert` and `table.remove` may shift up to this many elements unchecked. A longer shift is refused if
/// the list has `nil` holes, because each hole can make Lua rebuild the table.
pub const MOVES_UNCHECKED: usize = 256;
/// Maximum CPU time per script run, for scripts with few but slow instructions.
pub const CPU_TIME_MAX: Duration = Duration::from_millis(100);
/// Maximum CPU time of a transaction that contains scripts. All other scripts wait while such a transaction runs.
pub const TRANSACTION_CPU_TIME_MAX: Duration = Duration::from_secs(1);
/// Maximum total bytes of the replies of a transaction that contains scripts. Transactions without scripts have the
/// same limit.
pub const TRANSACTION_REPLY_BYTES_MAX: usize = 4 * MEMORY_BYTES_MAX;
/// Maximum total bytes of the arguments of one `redis.call`. The script's memory limit does not bound them, because a
/// script can pass the same string many times.
pub const CALL_BYTES_MAX: usize = 2 * MEMORY_BYTES_MAX;
/// Maximum bytes logged per `redis.log` call.
pub const LOG_BYTES_MAX: usize = 4096;
/// Maximum memory of one script with its arguments and the data that it reads, in bytes.
pub const MEMORY_BYTES_MAX: usize = 1024 * 1024;
/// Maximum memory, in bytes, that a script's Lua state may use and still be cached for the script's next run.
pub const MEMORY_BYTES_KEPT: usize = 128 * 1024;
/// Maximum bytes of a script's reply. The memory limit does not bound it, because a table can reference another one
/// many times.
pub const REPLY_BYTES_MAX: usize = 2 * MEMORY_BYTES_MAX;
/// Maximum number of values in a script's reply. A separate limit is needed because a reply can reference the same
/// table many times.
pub const REPLY_ITEMS_MAX: usize = 65_536;
/// Maximum nesting depth of tables in a script's reply.
pub const REPLY_DEPTH_MAX: usize = 64;
/// Upper bound on the memory of an [`Interpreter`](crate::Interpreter), in bytes. It covers the cached scripts and Lua
/// states, one running script with its reply, and the replies of that script's transaction.
pub const INTERPRETER_BYTES_MAX: usize = SCRIPTS_BYTES_MAX
    + MACHINES_MAX * MEMORY_BYTES_KEPT
    + 2 * MEMORY_BYTES_MAX
    + REPLY_BYTES_MAX
    + TRANSACTION_REPLY_BYTES_MAX;
