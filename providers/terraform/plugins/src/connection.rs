//! gRPC over a Unix socket, with messages treated as opaque bytes.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::net::UnixStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

/// Maximum size of a gRPC message. Providers do not send larger messages, and the largest schemas
/// are a few tens of MiB.
pub(crate) const MESSAGE_MAX_BYTES: usize = 256 * 1024 * 1024;

/// Connects to `socket`. The channel never reconnects, because a later listener on the socket would
/// be a different process, so all calls fail once the connection closes.
pub(crate) async fn connect(socket: &Path) -> io::Result<Channel> {
    connect_to_user(socket, None).await
}

/// Like [`connect`], but if `uid` is set, also checks that the listening process runs as that user.
/// A plugin chooses its own socket path, and could otherwise trick Anneal into connecting to
/// another user's socket.
pub(crate) async fn connect_to_user(socket: &Path, uid: Option<u32>) -> io::Result<Channel> {
    let stream = UnixStream::connect(socket).await?;
    if let Some(uid) = uid
        && stream.peer_cred()?.uid() != uid
    {
        return Err(io::Error::other(
            "the plugin's socket belongs to another Unix user",
        ));
    }
    let mut stream = Some(TokioIo::new(stream));
    let once = tower::service_fn(move |_: Uri| {
        let stream = stream.take();
        async move { stream.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionReset)) }
    });
    let endpoint = Endpoint::from_static("http://provider");
    let connected = endpoint.connect_with_connector(once).await;
    connected.map_err(io::Error::other)
}

/// Sends a unary request.
pub(crate) async fn call(
    channel: &Channel,
    path: &str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let (mut grpc, path) = ready(channel, path).await?;
    grpc.unary(request, path, RawCodec).await
}

/// All messages of a response stream, combined into a single message.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CollectedStream {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) messages: Vec<Bytes>,
}

/// Sends a server-streaming request and returns the whole stream encoded as [`CollectedStream`].
pub(crate) async fn collect(
    channel: &Channel,
    path: &str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let (mut grpc, path) = ready(channel, path).await?;
    let mut stream = grpc.server_streaming(request, path, RawCodec).await?;
    let (mut all, mut bytes) = (CollectedStream::default(), 0);
    while let Some(message) = stream.get_mut().message().await? {
        bytes += size_of::<Bytes>() + message.len();
        if bytes > MESSAGE_MAX_BYTES {
            return Err(Status::resource_exhausted(
                "the response stream exceeds the size limit",
            ));
        }
        all.messages.push(message);
    }
    Ok(Response::new(all.encode_to_vec().into()))
}

async fn ready(channel: &Channel, path: &str) -> Result<(Grpc<Channel>, PathAndQuery), Status> {
    let path = PathAndQuery::try_from(path)
        .map_err(|error| Status::internal(format!("invalid gRPC method `{path}`: {error}")))?;
    let mut grpc = Grpc::new(channel.clone())
        .max_decoding_message_size(MESSAGE_MAX_BYTES)
        .max_encoding_message_size(MESSAGE_MAX_BYTES);
    grpc.ready()
        .await
        .map_err(|error| Status::from_error(Box::new(error)))?;
    Ok((grpc, path))
}

/// A codec that passes messages through without parsing them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_of_another_user_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let _listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let other = rustix::process::geteuid().as_raw() + 1;
        let error = connect_to_user(&socket, Some(other)).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the plugin's socket belongs to another Unix user"
        );
    }
}
