//! The parts of the `anneal` binary that only a member needs: the bundled providers, process
//! settings, Keystone identities and trace export. The client is built without this module.
//!
//! This module knows nothing about commands or their flags.

pub(crate) mod encryption_key;
pub(crate) mod member_error;
mod open_files;
pub(crate) mod providers;
#[cfg(feature = "openstack")]
pub(crate) mod tenants;
pub(crate) mod traces;

use std::process::ExitCode;

/// Prepares the process for running a member. Must be the first call in `main`.
///
/// Providers run the binary again to start helper processes (companions) that outlive the engine. If
/// this process is such a helper, runs the helper and returns its exit code.
pub(crate) fn start_process() -> Option<ExitCode> {
    open_files::restore();
    if let Some(code) = anneal_provider::companion_main().or_else(anneal_terraform::companion_main)
    {
        return Some(code);
    }
    open_files::raise();
    encryption_key::take();
    None
}
