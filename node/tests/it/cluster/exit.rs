//! Ends the test program without RocksDB's static destructors.
//!
//! A member that a test drops closes its database in the background. If the program exits at that
//! moment, the member uses a destroyed mutex and aborts the program.

#![allow(
    unsafe_code,
    reason = "no safe interface passes the exit status to a handler"
)]

use std::ffi::{c_int, c_void};

unsafe extern "C" {
    fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
    safe fn _exit(status: c_int) -> !;
}

/// Skips the destructors that are registered so far. Exit handlers run in reverse order.
pub(super) fn skip_static_destructors() {
    extern "C" fn exit_now(status: c_int, _: *mut c_void) {
        _exit(status)
    }
    // SAFETY: the handler does not read its argument.
    assert_eq!(unsafe { on_exit(exit_now, std::ptr::null_mut()) }, 0);
}
