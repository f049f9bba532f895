//! Keeps browsers and test networks from existing at the same time in a process.
//!
//! Chromium aborts its requests with `ERR_NETWORK_CHANGED` whenever an interface of the host gains
//! or loses an address, even if the requests go to loopback.

use std::sync::{Condvar, Mutex, PoisonError};

/// Has an entry for each live `InterfacesGuard`. The entries are either all browsers or all test
/// networks.
static USERS: Mutex<Vec<Purpose>> = Mutex::new(Vec::new());
static RELEASED: Condvar = Condvar::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A browser needs the interfaces to stay unchanged.
    Browser,
    /// A test network adds and removes interfaces.
    Network,
}

/// While a browser holds this guard, no test network can be created, and vice versa.
#[derive(Debug)]
pub(crate) struct InterfacesGuard(());

impl InterfacesGuard {
    /// Blocks until all guards that were acquired for the other purpose have been dropped.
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
