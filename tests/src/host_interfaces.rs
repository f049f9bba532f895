//! Keeps browsers and test networks from existing at the same time in a process.
//!
//! Chromium aborts its requests with `ERR_NETWORK_CHANGED` whenever an interface of the host gains
//! or loses an address, even if the requests go to loopback.

use std::sync::{Condvar, Mutex, PoisonError};

/// The current users of the host's interfaces, which all have the same purpose.
static USERS: Mutex<Vec<Purpose>> = Mutex::new(Vec::new());
static RELEASED: Condvar = Condvar::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A browser needs the interfaces to stay unchanged.
    Browser,
    /// A test network adds and removes interfaces.
    Network,
}

/// Excludes users with a different purpose until the guard is dropped.
#[derive(Debug)]
pub(crate) struct InterfacesGuard(());

impl InterfacesGuard {
    /// Blocks until no user with a different purpose remains.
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
