//! Restricts a statically linked program to the name services that are built into glibc.
//!
//! Otherwise glibc loads the modules listed in `/etc/nsswitch.conf`. Those modules belong to the machine's own glibc,
//! and can crash a program that is linked with another version.

use std::ffi::{c_char, c_int, c_ulong};

/// The entry of the auxiliary vector that has the address of the dynamic loader, or 0 in a static program.
const AT_BASE: c_ulong = 7;

#[expect(unsafe_code, reason = "no crate wraps this function of glibc")]
pub(crate) fn use_built_in() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        safe fn getauxval(entry: c_ulong) -> c_ulong;
    }
    // `cfg!` cannot tell: static and dynamic programs share one build of this library.
    if getauxval(AT_BASE) == 0 {
        for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
            // SAFETY: both arguments are C strings that live for the whole program.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
