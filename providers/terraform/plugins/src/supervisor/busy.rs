//! Tracks whether a supervisor is in use. Open connections count as use, and so do running calls,
//! even if their caller has disconnected.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::transport::server::Connected;

/// A count of active connections and calls. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(super) struct ActivityCounter(watch::Sender<usize>);

/// Keeps the supervisor marked as in use until dropped.
#[derive(Debug)]
pub(super) struct ActivityGuard(watch::Sender<usize>);

impl ActivityCounter {
    pub(super) fn begin(&self) -> ActivityGuard {
        self.0.send_modify(|active| *active += 1);
        ActivityGuard(self.0.clone())
    }

    pub(super) fn is_idle(&self) -> bool {
        *self.0.borrow() == 0
    }

    /// Waits until the supervisor is no longer in use, that is, until every `ActivityGuard` has
    /// been dropped.
    pub(super) async fn idle(&self) {
        // The result can be ignored: `wait_for` fails only after all senders are dropped, and
        // `self` holds a sender.
        let _ = self.0.subscribe().wait_for(|active| *active == 0).await;
    }

    /// Waits until the supervisor has had no connections and no running calls for `duration`.
    pub(super) async fn idle_for(&self, duration: Duration) {
        let mut count = self.0.subscribe();
        loop {
            self.idle().await;
            let active = count.wait_for(|active| *active > 0);
            if tokio::time::timeout(duration, active).await.is_err() {
                return;
            }
        }
    }
}

impl Drop for ActivityGuard {
    fn drop(&mut self) {
        self.0.send_modify(|active| *active -= 1);
    }
}

/// Accepts engine connections. Each connection keeps the supervisor active while open.
pub(super) fn connections(
    listener: UnixListener,
    busy: ActivityCounter,
) -> impl Stream<Item = io::Result<Connection>> {
    UnixListenerStream::new(listener).map(move |stream| {
        stream.map(|stream| Connection {
            stream,
            _activity: busy.begin(),
        })
    })
}

/// An engine's connection to the supervisor.
pub(super) struct Connection {
    stream: UnixStream,
    _activity: ActivityGuard,
}

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
