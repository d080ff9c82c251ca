//! Whether this process may use io_uring.
//!
//! The default seccomp profiles of Docker (`EPERM`) and podman (`ENOSYS`) forbid it, as do gVisor and `kernel.io_uring_disabled`.

use std::io;
use std::sync::LazyLock;

use io_uring::{IoUring, Probe, opcode};

/// True if this process may use io_uring. The first call probes the kernel, and logs a refusal.
pub(crate) fn is_io_uring_available() -> bool {
    static IS_AVAILABLE: LazyLock<bool> = LazyLock::new(|| {
        let Err(error) = probe() else { return true };
        tracing::warn!(
            %error,
            "io_uring is not available; disk reads use threads, at about twice the CPU per read. To enable it, allow \
             io_uring_setup, io_uring_enter and io_uring_register in the seccomp profile, and set \
             kernel.io_uring_disabled to 0"
        );
        false
    });
    *IS_AVAILABLE
}

/// Probes io_uring with each of its three system calls, because a seccomp filter may forbid any of them. glommio panics
/// or exits if one fails.
fn probe() -> io::Result<()> {
    let (ring, mut operations) = (IoUring::new(2)?, Probe::new());
    ring.submitter().register_probe(&mut operations)?;
    ring.submit()?;
    // `Recv` is the newest io_uring operation that glommio requires; it was added in Linux 5.6.
    if !operations.is_supported(opcode::Recv::CODE) {
        return Err(io::Error::new(io::ErrorKind::Unsupported, "the kernel is older than Linux 5.6"));
    }
    Ok(())
}
