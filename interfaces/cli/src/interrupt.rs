//! Ctrl-C, SIGTERM and SIGHUP, as futures.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::{Failure, Outcome};

/// Ctrl-C and SIGTERM. While this lives, and after, neither ends the process by itself.
pub(crate) struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    /// Listens from now on.
    pub(crate) fn listen() -> Outcome<Self> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::refused(format!("cannot listen for signals: {error}")))
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Ends when the next one comes.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// SIGHUP. While this lives, and after, it does not end the process.
pub(crate) struct HangUps(Signal);

impl HangUps {
    /// Listens from now on.
    pub(crate) fn listen() -> Outcome<Self> {
        let listen = signal(SignalKind::hangup());
        listen
            .map(Self)
            .map_err(|error| Failure::refused(format!("cannot listen for signals: {error}")))
    }

    /// Does something each time; never ends.
    pub(crate) async fn each(&mut self, mut act: impl FnMut()) -> std::convert::Infallible {
        loop {
            self.0.recv().await;
            act();
        }
    }
}
