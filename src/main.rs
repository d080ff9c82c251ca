//! The program `rondo`: joins the command line (`rondo-commands`) and the server (`lib.rs`).

use std::process::ExitCode;

use mimalloc::MiMalloc;
use rondo_commands::ServerFunctions;

/// Use mimalloc, because a put allocates memory on one thread and frees it on another. With the system allocator, that
/// pattern takes a quarter of the node's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    rondo_commands::run(ServerFunctions { serve: rondo::serve, metrics_page: rondo::metrics_page })
}
