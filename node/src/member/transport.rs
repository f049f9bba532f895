//! The plaintext or TLS stream that is handed to the HTTP server, together with information about
//! the peer.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use anneal_api::access::connection_info::ConnectionInfo;
use anneal_store::network::Tls;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::connection::Connection;

/// An accepted connection that is ready for HTTP.
pub(super) struct Transport {
    info: ConnectionInfo,
    stream: Stream,
}

enum Stream {
    Plain(Connection),
    Secure(Box<TlsStream<Connection>>),
}

impl Transport {
    pub(super) fn plain(connection: Connection, info: ConnectionInfo) -> Self {
        Self {
            info,
            stream: Stream::Plain(connection),
        }
    }

    /// Wraps a connection whose TLS handshake has completed, and verifies the client certificate.
    pub(super) fn secure(
        stream: TlsStream<Connection>,
        mut info: ConnectionInfo,
        tls: &Tls,
    ) -> Self {
        let chain = stream.get_ref().1.peer_certificates();
        info.chain = chain.unwrap_or_default().iter().cloned().collect();
        info.is_secure = true;
        info.verify_certificate(tls);
        Self {
            info,
            stream: Stream::Secure(Box::new(stream)),
        }
    }
}

impl Connected for Transport {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Secure(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Secure(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_write_vectored(context, pieces),
            Stream::Secure(stream) => Pin::new(stream).poll_write_vectored(context, pieces),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Stream::Plain(stream) => stream.is_write_vectored(),
            Stream::Secure(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Secure(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Secure(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
