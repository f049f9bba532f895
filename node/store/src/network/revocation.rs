//! Ends an outgoing connection when the peer's certificate is revoked.

use std::{
    collections::HashSet,
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, PoisonError, RwLock},
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Digests of revoked certificates, according to this member's replica. Clones share the set.
#[derive(Clone, Default)]
pub(super) struct Revocations(Arc<RwLock<HashSet<String>>>);

impl Revocations {
    pub(super) fn set(&self, digests: HashSet<String>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = digests;
    }

    pub(super) fn contains(&self, digest: &str) -> bool {
        let digests = self.0.read().unwrap_or_else(PoisonError::into_inner);
        digests.contains(digest)
    }

    /// Wraps a connection whose peer has presented the certificate with this `digest`.
    pub(super) fn guard<S>(&self, stream: S, digest: String) -> RevocableStream<S> {
        RevocableStream {
            stream,
            digest,
            revocations: self.clone(),
        }
    }
}

/// A connection that fails every read and write once the peer's certificate is revoked. Keep-alive
/// pings make an idle connection fail too.
pub(super) struct RevocableStream<S> {
    stream: S,
    digest: String,
    revocations: Revocations,
}

impl<S: Unpin> RevocableStream<S> {
    fn unless_revoked(&mut self) -> io::Result<Pin<&mut S>> {
        if self.revocations.contains(&self.digest) {
            return Err(io::Error::other("the peer's certificate was revoked"));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for RevocableStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().unless_revoked()?.poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RevocableStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().unless_revoked()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = self.get_mut().unless_revoked()?;
        stream.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().unless_revoked()?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn open_connection_carries_nothing_after_revocation() {
        let revocations = Revocations::default();
        let (near, mut far) = tokio::io::duplex(64);
        let mut connection = revocations.guard(near, "peer".to_owned());
        revocations.set(["other".to_owned()].into());
        connection.write_all(b"before").await.unwrap();

        revocations.set(["peer".to_owned()].into());
        far.write_all(b"vote").await.unwrap();
        let error = connection.read_u8().await.unwrap_err();
        assert!(error.to_string().contains("revoked"), "{error}");
        let error = connection.write_all(b"after").await.unwrap_err();
        assert!(error.to_string().contains("revoked"), "{error}");
        drop(connection);
        let mut received = String::new();
        far.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "before");
    }
}
