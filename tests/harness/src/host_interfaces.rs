//! Keeps browsers and test networks from existing at the same time, in any test process.
//!
//! Chromium aborts its requests with `ERR_NETWORK_CHANGED` whenever an interface of the host gains
//! or loses an address, even if the requests go to loopback.

use std::{fs::File, io};

use anneal_file_lock::FileLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The test runs a browser. Browser requests fail if the host's network interfaces change.
    Browser,
    /// The test sets up a virtual network, which adds and removes network interfaces on the host.
    Network,
}

/// A guard that keeps browser tests and network partition tests from running at the same time.
/// Tests of the same kind can run concurrently, and share a lock on the file of their purpose.
#[derive(Debug)]
pub(crate) struct InterfacesGuard {
    _lock: FileLock,
}

impl InterfacesGuard {
    /// Acquires a guard for `purpose`. A browser blocks until no test network exists, and a test
    /// network blocks until no browser is running.
    pub(crate) fn acquire(purpose: Purpose) -> Self {
        let lock = match purpose {
            Purpose::Browser => lock("browsers.lock", "networks.lock"),
            Purpose::Network => lock("networks.lock", "browsers.lock"),
        };
        Self {
            _lock: lock.expect("the directory of the test program is writable"),
        }
    }
}

fn lock(own: &str, other: &str) -> io::Result<FileLock> {
    let program = std::env::current_exe()?;
    let open = |name: &str| File::create(program.with_file_name(name));
    loop {
        let decision = FileLock::exclusive(open("interfaces.lock")?)?;
        if FileLock::try_exclusive(open(other)?)?.is_some() {
            return FileLock::shared(open(own)?);
        }
        // A test that holds a guard must be able to acquire a second one while this test waits.
        drop(decision);
        FileLock::exclusive(open(other)?)?;
    }
}
