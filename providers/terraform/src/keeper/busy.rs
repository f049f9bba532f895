//! Whether anybody wants anything of a keeper: a connection, or a call that nobody waits for any more.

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

/// How many want something. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Busy(watch::Sender<usize>);

/// One that does, until it is dropped.
#[derive(Debug)]
pub(super) struct Wanted(watch::Sender<usize>);

impl Busy {
    pub(super) fn begin(&self) -> Wanted {
        self.0.send_modify(|wanted| *wanted += 1);
        Wanted(self.0.clone())
    }

    /// Waits until nobody does.
    pub(super) async fn idle(&self) {
        // Fails only without a sender, and this is one.
        let _ = self.0.subscribe().wait_for(|wanted| *wanted == 0).await;
    }

    /// Waits until nobody has done for so long.
    pub(super) async fn idle_for(&self, long: Duration) {
        let mut count = self.0.subscribe();
        loop {
            self.idle().await;
            let wanted = count.wait_for(|wanted| *wanted > 0);
            if tokio::time::timeout(long, wanted).await.is_err() {
                return;
            }
        }
    }
}

impl Drop for Wanted {
    fn drop(&mut self) {
        self.0.send_modify(|wanted| *wanted -= 1);
    }
}

/// The connections of engines, each of which keeps the keeper busy.
pub(super) fn connections(
    listener: UnixListener,
    busy: Busy,
) -> impl Stream<Item = io::Result<Connection>> {
    UnixListenerStream::new(listener).map(move |stream| {
        stream.map(|stream| Connection {
            stream,
            _wanted: busy.begin(),
        })
    })
}

/// One of them.
pub(super) struct Connection {
    stream: UnixStream,
    _wanted: Wanted,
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
