//! OpenTelemetry tracing. Each client request gets a span, and so does each action that results
//! from the request. The spans join the client's trace, or start a new trace if the client sent
//! none. The Raft log carries the trace context to the engines.
//!
//! A member without a tracer creates no spans, but still propagates incoming trace context.

use std::{future::Future, sync::OnceLock};

use opentelemetry::{
    Context, KeyValue,
    global::{BoxedSpan, BoxedTracer},
    trace::{
        Span as _, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt as _,
        TraceFlags, TraceId, TraceState, Tracer as _,
    },
};
use tonic::{
    codegen::http::{HeaderMap, Request, Response},
    metadata::MetadataMap,
};

/// The W3C Trace Context header, which propagates a trace between processes.
const TRACEPARENT_HEADER: &str = "traceparent";

/// The process-wide tracer.
static TRACER: OnceLock<BoxedTracer> = OnceLock::new();

tokio::task_local! {
    /// Span context of the request being handled.
    static CURRENT_SPAN: SpanContext;
}

/// Installs the process-wide tracer. Only the first call has an effect.
pub fn install_tracer(tracer: BoxedTracer) {
    let _ = TRACER.set(tracer);
}

/// Tracing state of an incoming request.
pub struct TracedCall {
    span: Option<BoxedSpan>,
    context: Option<SpanContext>,
}

impl TracedCall {
    /// Starts a span for a gRPC request.
    pub fn grpc<B>(request: &Request<B>) -> Self {
        let path = request.uri().path().trim_start_matches('/');
        let attributes = || {
            let (service, method) = path.split_once('/').unwrap_or((path, ""));
            vec![
                KeyValue::new("rpc.system", "grpc"),
                KeyValue::new("rpc.service", service.to_owned()),
                KeyValue::new("rpc.method", method.to_owned()),
            ]
        };
        Self::start(path, request.headers(), attributes)
    }

    /// Starts a span for a plain HTTP request, such as a Heat API call.
    ///
    /// `redact` removes secrets from the URL path before the path is recorded.
    pub fn http<B>(request: &Request<B>, redact: fn(&str) -> String) -> Self {
        let method = request.method().as_str();
        let attributes = || {
            vec![
                KeyValue::new("http.request.method", method.to_owned()),
                KeyValue::new("url.path", redact(request.uri().path())),
            ]
        };
        Self::start(method, request.headers(), attributes)
    }

    fn start(name: &str, headers: &HeaderMap, attributes: impl FnOnce() -> Vec<KeyValue>) -> Self {
        let header = headers
            .get(TRACEPARENT_HEADER)
            .and_then(|header| header.to_str().ok());
        let parent = header.and_then(parse_traceparent);
        // Without a `traceparent` header, use the current task's span as the parent. This case
        // arises when the member serves a Heat request by calling its own API.
        let parent = parent.or_else(|| CURRENT_SPAN.try_with(SpanContext::clone).ok());
        let Some(tracer) = TRACER.get() else {
            return Self {
                span: None,
                context: parent,
            };
        };
        let span = SpanBuilder::from_name(name.to_owned())
            .with_kind(SpanKind::Server)
            .with_attributes(attributes());
        let span = tracer.build_with_context(span, &parent_context(parent));
        Self {
            context: Some(span.span_context().clone()),
            span: Some(span),
        }
    }

    /// Runs the request handler within the span. The span ends when the response starts.
    pub async fn run<B, E>(
        self,
        response: impl Future<Output = Result<Response<B>, E>>,
    ) -> Result<Response<B>, E> {
        let Some(span_context) = self.context else {
            return response.await;
        };
        let response = CURRENT_SPAN.scope(span_context, response).await;
        if let (Some(mut span), Ok(response)) = (self.span, &response) {
            record_status(&mut span, response);
        }
        response
    }
}

/// Records the response status on `span`. Client errors do not mark the span as failed.
fn record_status<B>(span: &mut BoxedSpan, response: &Response<B>) {
    // Use the `grpc-status` header if present, and the HTTP status otherwise. A gRPC response with
    // a body lacks the header, because its status is in the trailers.
    let code = response.headers().get("grpc-status");
    let code = code.and_then(|code| code.to_str().ok()?.parse::<i64>().ok());
    let is_server_error = match code {
        Some(code) => {
            span.set_attribute(KeyValue::new("rpc.grpc.status_code", code));
            // These gRPC codes count as server errors: `UNKNOWN`, `DEADLINE_EXCEEDED`,
            // `UNIMPLEMENTED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`.
            matches!(code, 2 | 4 | 12..=15)
        }
        None => {
            let status = response.status().as_u16();
            span.set_attribute(KeyValue::new(
                "http.response.status_code",
                i64::from(status),
            ));
            status >= 500
        }
    };
    if is_server_error {
        span.set_status(Status::error(""));
    }
}

/// Returns the `traceparent` of the current request, to be stored in the Raft log. Returns `None`
/// if the request is not sampled.
pub fn current_traceparent() -> Option<String> {
    let span_context = CURRENT_SPAN.try_with(|span_context| {
        span_context
            .is_sampled()
            .then(|| format_traceparent(span_context))
    });
    span_context.ok().flatten()
}

/// Adds the current trace context to a request for another member.
pub fn propagate(metadata: &mut MetadataMap) {
    let span_context = CURRENT_SPAN.try_with(format_traceparent);
    if let Ok(span_context) = span_context
        && let Ok(span_context) = span_context.parse()
    {
        metadata.insert(TRACEPARENT_HEADER, span_context);
    }
}

/// Starts a span for work caused by an earlier request, whose `traceparent` was stored in the log.
/// Returns `None` without a tracer or a valid `trace`.
pub fn start_child_span(
    trace: Option<&str>,
    name: impl FnOnce() -> String,
    attributes: impl FnOnce() -> Vec<KeyValue>,
) -> Option<BoxedSpan> {
    let tracer = TRACER.get()?;
    let parent = parse_traceparent(trace?)?;
    let span = SpanBuilder::from_name(name())
        .with_kind(SpanKind::Internal)
        .with_attributes(attributes());
    Some(tracer.build_with_context(span, &parent_context(Some(parent))))
}

fn parent_context(parent: Option<SpanContext>) -> Context {
    match parent {
        Some(parent) => Context::new().with_remote_span_context(parent),
        None => Context::new(),
    }
}

fn format_traceparent(span: &SpanContext) -> String {
    let (trace, id, flags) = (span.trace_id(), span.span_id(), span.trace_flags());
    format!("00-{trace}-{id}-{:02x}", flags.to_u8())
}

/// Parses a `traceparent` header. Versions after `00` may append further fields.
fn parse_traceparent(header: &str) -> Option<SpanContext> {
    let mut parts = header.trim().split('-');
    let mut part = |digits: usize| {
        let part = parts.next()?;
        let is_hex = part
            .bytes()
            .all(|digit| digit.is_ascii_digit() || (b'a'..=b'f').contains(&digit));
        (part.len() == digits && is_hex).then_some(part)
    };
    let (version, trace, span, flags) = (part(2)?, part(32)?, part(16)?, part(2)?);
    if version == "ff" || (version == "00" && parts.next().is_some()) {
        return None;
    }
    let flags = TraceFlags::new(u8::from_str_radix(flags, 16).ok()?);
    let context = SpanContext::new(
        TraceId::from_hex(trace).ok()?,
        SpanId::from_hex(span).ok()?,
        flags & TraceFlags::SAMPLED,
        true,
        TraceState::NONE,
    );
    context.is_valid().then_some(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn traceparent_round_trips() {
        let context =
            parse_traceparent(EXAMPLE).expect("the example from the specification should parse");
        assert!(context.is_sampled() && context.is_remote());
        assert_eq!(format_traceparent(&context), EXAMPLE);
        let later = format!("01{}-more", &EXAMPLE[2..]);
        assert_eq!(
            parse_traceparent(&later)
                .map(|it| format_traceparent(&it))
                .as_deref(),
            Some(EXAMPLE)
        );
    }

    #[test]
    fn invalid_traceparent_is_rejected() {
        for invalid in [
            "",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
        ] {
            assert_eq!(parse_traceparent(invalid), None, "{invalid}");
        }
    }
}
