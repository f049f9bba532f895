//! An incoming TCP connection that the member can close forcibly, and that times out if the client
//! stops sending.
//!
//! Forced closing is needed because long-lived streams would otherwise keep the connection open
//! after shutdown. This module assumes only two protocol facts: the length of the HTTP/2 preface,
//! and that an HTTP/1 client is silent while awaiting a response. TCP keepalive detects dead HTTP/1
//! clients.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Interval, MissedTickBehavior, interval},
};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::connections::ConnectionSlot;

/// Interval between idle checks. Timeouts are measured in checks rather than elapsed time, so that
/// connections do not time out merely because this process was suspended.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of bytes that a new client must send to keep its connection open. This is the length of
/// the HTTP/2 connection preface. A TLS handshake is longer, and so also meets the requirement.
const PREFACE_BYTES: usize = 24;
/// Time limit for a new client to send `PREFACE_BYTES` bytes, as a multiple of
/// `IDLE_CHECK_INTERVAL`. A slower client is disconnected.
const PREFACE_TIMEOUT_CHECKS: u32 = 2;
/// A client is considered dead after this many idle checks without sending data. A live HTTP/2
/// client acknowledges a ping every 2 s.
const IDLE_TIMEOUT_CHECKS: u32 = 4;

/// A TCP connection whose reads and writes fail once its cancellation token is cancelled.
pub(super) struct Connection {
    // The connection's registry entry, which is keyed by socket addresses. Keep this field above
    // `stream` so that the entry is dropped first. Once the socket closes, a new connection can
    // reuse the addresses.
    slot: ConnectionSlot,
    stream: TcpStream,
    cancelled: Pin<Box<WaitForCancellationFutureOwned>>,
    idle_timer: IdleTimer,
}

impl Connection {
    /// Wraps an accepted socket. Sets `TCP_NODELAY`, because Nagle's algorithm would add 40 ms to
    /// each Raft round trip.
    pub(super) fn new(stream: TcpStream, slot: ConnectionSlot) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let cancelled = Box::pin(slot.close.clone().cancelled_owned());
        Ok(Self {
            slot,
            stream,
            cancelled,
            idle_timer: IdleTimer::new(),
        })
    }

    /// Fails if the connection was cancelled. Writes check this too, so that a client cannot keep
    /// the connection open by not reading.
    fn ensure_open(&self) -> io::Result<()> {
        if self.slot.close.is_cancelled() {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }
}

/// Tracks how long a connection has received no data.
struct IdleTimer {
    ticks: Interval,
    /// Number of `IDLE_CHECK_INTERVAL` ticks for which the client has been idle. A new client
    /// counts as idle until it has sent `PREFACE_BYTES` bytes.
    idle_checks: u32,
    received_bytes: usize,
}

impl IdleTimer {
    fn new() -> Self {
        let mut ticks = interval(IDLE_CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Skip the first tick, which would fire immediately.
        ticks.reset();
        Self {
            ticks,
            idle_checks: 0,
            received_bytes: 0,
        }
    }

    fn record_received(&mut self, bytes: usize) {
        self.received_bytes = self.received_bytes.saturating_add(bytes);
        if self.received_bytes >= PREFACE_BYTES {
            self.idle_checks = 0;
        }
    }

    fn has_expired(&mut self, context: &mut Context<'_>) -> bool {
        while self.ticks.poll_tick(context).is_ready() {
            self.idle_checks += 1;
        }
        let limit = if self.received_bytes < PREFACE_BYTES {
            PREFACE_TIMEOUT_CHECKS
        } else {
            IDLE_TIMEOUT_CHECKS
        };
        self.idle_checks >= limit
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.cancelled.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            self.idle_timer
                .record_received(buffer.filled().len() - before);
            return read;
        }
        if self.idle_timer.has_expired(context) && !self.slot.is_awaiting_response() {
            Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
        } else {
            Poll::Pending
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.ensure_open()?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.ensure_open()?;
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
