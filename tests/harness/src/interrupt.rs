//! Termination signal handling for the harness binaries.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for Ctrl-C or `SIGTERM`. If the signal handler cannot be installed, prints a warning
/// prefixed with `program` and never returns.
pub async fn interrupted(program: &str) {
    let mut terminate = match signal(SignalKind::terminate()) {
        Ok(terminate) => terminate,
        Err(error) => {
            eprintln!("{program}: failed to install the SIGTERM handler: {error}");
            return std::future::pending().await;
        }
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}
