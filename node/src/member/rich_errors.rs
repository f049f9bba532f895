//! Sends error details to the official gRPC libraries in their standard form, `google.rpc.Status`.
//!
//! Anneal's released clients and members decode the details trailer as a bare `ErrorDetail`, and Go's
//! library reports that form as `INTERNAL`. No encoding is valid as both messages, because their
//! first three fields conflict. The services therefore produce the bare form, and the port converts
//! it for the callers that expect the standard form.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use prost::Message;
use tonic::{
    Status,
    body::Body,
    codegen::http::{HeaderMap, HeaderValue, Response, header::USER_AGENT},
    metadata::BinaryMetadataValue,
};

const DETAILS: &str = "grpc-status-details-bin";
const TYPE_URL: &str = "type.googleapis.com/anneal.v1.ErrorDetail";

/// `google.rpc.Status`.
#[derive(Message)]
struct StandardStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`.
#[derive(Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// Returns whether a request comes from an official gRPC library. The protocol's specification has
/// these libraries name themselves `grpc-LANGUAGE/VERSION`, after any product of the application.
///
/// Anneal's Rust client and members send `tonic/VERSION`. The Python package sends no user agent,
/// except on a worker's stream, whose error details it never reads.
pub(super) fn is_expected(request: &HeaderMap) -> bool {
    let agent = request.get(USER_AGENT).map(HeaderValue::as_bytes);
    let agent = String::from_utf8_lossy(agent.unwrap_or_default());
    let names = |prefix: &str| agent.split(' ').any(|product| product.starts_with(prefix));
    names("grpc-") && !names("tonic/")
}

/// Converts the error of a call that fails before its first response message.
pub(super) fn convert_head<B>(mut response: Response<B>) -> Response<B> {
    convert(response.headers_mut());
    response
}

/// Converts the error that ends a response stream.
pub(super) fn convert_trailers(body: Body) -> Body {
    Body::new(ConvertedBody(body))
}

fn convert(headers: &mut HeaderMap) {
    if !headers.contains_key(DETAILS) {
        return;
    }
    let Some(status) = Status::from_header_map(headers) else {
        return;
    };
    let standard = StandardStatus {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: vec![Any {
            type_url: TYPE_URL.to_owned(),
            value: status.details().to_vec(),
        }],
    };
    let encoded = BinaryMetadataValue::from_bytes(&standard.encode_to_vec());
    let value = HeaderValue::from_bytes(encoded.as_encoded_bytes());
    headers.insert(DETAILS, value.expect("Base64 is valid in a header"));
}

struct ConvertedBody(Body);

impl HttpBody for ConvertedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.0).poll_frame(context);
        polled.map_ok(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                convert(trailers);
            }
            frame
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn released_clients_keep_the_bare_form() {
        assert!(!is_expected(&HeaderMap::new()));
        for (agent, expected) in [
            ("grpcurl/v1.9.3 grpc-go/1.61.0", true),
            ("grpc-python/1.60.0 grpc-c/37.0.0 (linux; chttp2)", true),
            ("grpc-java-netty/1.62.2", true),
            ("tonic/0.14.2", false),
            ("grpc-gateway/1 tonic/0.14.2", false),
        ] {
            let headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static(agent))]);
            assert_eq!(is_expected(&headers), expected, "{agent}");
        }
    }

    struct Trailers(HeaderMap);

    impl HttpBody for Trailers {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(Some(Ok(Frame::trailers(self.0.clone()))))
        }
    }

    #[tokio::test]
    async fn headers_and_trailers_repeat_the_status_and_wrap_the_details() {
        let bare = Status::with_details(Code::NotFound, "größe", Bytes::from_static(b"\n\x01x"));
        let response = bare.into_http::<Body>();
        let mut body = convert_trailers(Body::new(Trailers(response.headers().clone())));
        let frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        let trailers = frame.unwrap().unwrap().into_trailers().unwrap();
        for headers in [convert_head(response).headers(), &trailers] {
            let status = Status::from_header_map(headers).unwrap();
            let standard = StandardStatus::decode(status.details()).unwrap();
            assert_eq!((standard.code, &*standard.message), (5, "größe"));
            assert_eq!(standard.details[0].type_url, TYPE_URL);
            assert_eq!(standard.details[0].value, b"\n\x01x");
        }
    }
}
