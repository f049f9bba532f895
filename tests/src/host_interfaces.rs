//! Keeps browsers and test networks from existing at the same time in a process.
//!
//! Chromium aborts its requests with `ERR_NETWORK_CHANGED` whenever an interface of the host gains
//! or loses an address, even if the requests go to loopback.

use std::sync::{Condvar, Mutex, PoisonError};

/// One entry for each live `InterfacesGuard`. Browsers and test networks cannot be active together,
/// so the entries are either all `Browser` or all `Network`.
static USERS: Mutex<Vec<Purpose>> = Mutex::new(Vec::new());
static RELEASED: Condvar = Condvar::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The test runs a browser. Browser requests fail if the host's network interfaces change.
    Browser,
    /// The test sets up a virtual network, which adds and removes network interfaces on the host.
    Network,
}

/// A guard that keeps browser tests and network partition tests from running at the same time.
/// Tests of the same kind can run concurrently.
#[derive(Debug)]
pub(crate) struct InterfacesGuard(());

impl InterfacesGuard {
    /// Acquires a guard for `purpose`. A browser blocks until no test network exists, and a test
    /// network blocks until no browser is running.
    pub(crate) fn acquire(purpose: Purpose) -> Self {
        let users = USERS.lock().unwrap_or_else(PoisonError::into_inner);
        let users = RELEASED.wait_while(users, |users| users.iter().any(|it| *it != purpose));
        users.unwrap_or_else(PoisonError::into_inner).push(purpose);
        Self(())
    }
}

impl Drop for InterfacesGuard {
    fn drop(&mut self) {
        USERS.lock().unwrap_or_else(PoisonError::into_inner).pop();
        RELEASED.notify_all();
    }
}
