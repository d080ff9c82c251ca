//! The program `rondo`: joins the command line (`rondo-commands`) and the server (`lib.rs`).

use std::process::ExitCode;

use mimalloc::MiMalloc;
use rondo_commands::ServerFunctions;

/// Use mimalloc, because a put allocates memory on one thread and frees it on another. With the system allocator, that
/// pattern takes a quarter of the node's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Runs before all constructors, of which the allocator has one.
#[cfg(target_env = "gnu")]
#[used]
#[expect(unsafe_code, reason = "nothing else runs before the allocator starts")]
#[unsafe(link_section = ".preinit_array")]
static AT_START: unsafe extern "C" fn(std::ffi::c_int, *const *const std::ffi::c_char) =
    rondo::refuse_huge_pages_at_start;

fn main() -> ExitCode {
    rondo_commands::run(ServerFunctions { serve: rondo::serve, metrics_page: rondo::metrics_page })
}
