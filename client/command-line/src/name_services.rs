//! Restricts a statically linked program to the name services that are built into glibc.
//!
//! Otherwise glibc loads the modules listed in `/etc/nsswitch.conf`. Those modules belong to the machine's own glibc,
//! and can crash a program that is linked with another version.

use std::ffi::{c_char, c_int};

#[expect(unsafe_code, reason = "no crate wraps this function of glibc")]
pub(crate) fn use_built_in() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    if cfg!(target_feature = "crt-static") {
        for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
            // SAFETY: both arguments are C strings that live for the whole program.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
