//! Async listeners for Ctrl-C, SIGTERM and SIGHUP.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::{Failure, Outcome};

/// Listens for Ctrl-C and SIGTERM. Once a listener has been created, these signals no longer
/// terminate the process, even after the listener is dropped.
pub(crate) struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    /// Installs the signal handlers.
    pub(crate) fn listen() -> Outcome<Self> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::new(format!("cannot listen for signals: {error}")))
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Listens for SIGHUP. Once a listener has been created, the signal no longer terminates the
/// process, even after the listener is dropped.
pub(crate) struct HangUps(Signal);

impl HangUps {
    /// Installs the signal handler.
    pub(crate) fn listen() -> Outcome<Self> {
        let listen = signal(SignalKind::hangup());
        listen
            .map(Self)
            .map_err(|error| Failure::new(format!("cannot listen for signals: {error}")))
    }

    /// Calls `handler` for every SIGHUP. Never returns.
    pub(crate) async fn on_each(&mut self, mut handler: impl FnMut()) -> std::convert::Infallible {
        loop {
            self.0.recv().await;
            handler();
        }
    }
}
