//! Traces for OpenTelemetry: a span for each call of a client, and one for each action that follows from it, in the trace that the
//! client began, or else in one that begins with the call. The log takes the trace from the call to whoever acts.
//!
//! A member that was given no tracer makes no spans, and passes on what others have begun.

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

/// By which a trace goes from one program to the next: W3C Trace Context.
const HEADER: &str = "traceparent";

/// The spans of this process go here.
static TRACER: OnceLock<BoxedTracer> = OnceLock::new();

tokio::task_local! {
    /// The span of the call that is being answered.
    static AROUND: SpanContext;
}

/// Has the spans of this process recorded. The first tracer counts.
pub fn record_with(tracer: BoxedTracer) {
    let _ = TRACER.set(tracer);
}

/// A call that is about to be answered.
pub struct TracedCall {
    span: Option<BoxedSpan>,
    around: Option<SpanContext>,
}

impl TracedCall {
    /// A call of gRPC.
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
        Self::begin(path, request.headers(), attributes)
    }

    /// Any other call, such as one of Heat's clients.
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
        Self::begin(method, request.headers(), attributes)
    }

    fn begin(name: &str, headers: &HeaderMap, attributes: impl FnOnce() -> Vec<KeyValue>) -> Self {
        let shown = headers.get(HEADER).and_then(|shown| shown.to_str().ok());
        let parent = shown.and_then(read);
        // A call that this member makes of itself, for a client of Heat's.
        let parent = parent.or_else(|| AROUND.try_with(SpanContext::clone).ok());
        let Some(tracer) = TRACER.get() else {
            return Self {
                span: None,
                around: parent,
            };
        };
        let span = SpanBuilder::from_name(name.to_owned())
            .with_kind(SpanKind::Server)
            .with_attributes(attributes());
        let span = tracer.build_with_context(span, &below(parent));
        Self {
            around: Some(span.span_context().clone()),
            span: Some(span),
        }
    }

    /// Answers it. It ends with the beginning of its answer.
    pub async fn answer<B, E>(
        self,
        answer: impl Future<Output = Result<Response<B>, E>>,
    ) -> Result<Response<B>, E> {
        let Some(around) = self.around else {
            return answer.await;
        };
        let answer = AROUND.scope(around, answer).await;
        if let (Some(mut span), Ok(answer)) = (self.span, &answer) {
            note_answer(&mut span, answer);
        }
        answer
    }
}

/// What a request ended with. What is the caller's own mistake is no error of the service.
fn note_answer<B>(span: &mut BoxedSpan, answer: &Response<B>) {
    // An answer that has a body says it there, at its end.
    let code = answer.headers().get("grpc-status");
    let code = code.and_then(|code| code.to_str().ok()?.parse::<i64>().ok());
    let is_fault = match code {
        Some(code) => {
            span.set_attribute(KeyValue::new("rpc.grpc.status_code", code));
            // Unknown, deadline exceeded, unimplemented, internal, unavailable, data loss.
            matches!(code, 2 | 4 | 12..=15)
        }
        None => {
            let status = answer.status().as_u16();
            span.set_attribute(KeyValue::new(
                "http.response.status_code",
                i64::from(status),
            ));
            status >= 500
        }
    };
    if is_fault {
        span.set_status(Status::error(""));
    }
}

/// The trace that the call that is being answered is a part of, for the log. `None`: nobody follows it.
pub fn current() -> Option<String> {
    let around = AROUND.try_with(|around| around.is_sampled().then(|| written(around)));
    around.ok().flatten()
}

/// Passes it on with a call to another member.
pub fn pass_on(metadata: &mut MetadataMap) {
    let around = AROUND.try_with(written);
    if let Ok(around) = around
        && let Ok(around) = around.parse()
    {
        metadata.insert(HEADER, around);
    }
}

/// The span of something that is done for a call of before, which has left this in the log. `None`: nobody follows it.
pub fn follow(
    trace: Option<&str>,
    name: impl FnOnce() -> String,
    attributes: impl FnOnce() -> Vec<KeyValue>,
) -> Option<BoxedSpan> {
    let tracer = TRACER.get()?;
    let parent = read(trace?)?;
    let span = SpanBuilder::from_name(name())
        .with_kind(SpanKind::Internal)
        .with_attributes(attributes());
    Some(tracer.build_with_context(span, &below(Some(parent))))
}

fn below(parent: Option<SpanContext>) -> Context {
    match parent {
        Some(parent) => Context::new().with_remote_span_context(parent),
        None => Context::new(),
    }
}

fn written(span: &SpanContext) -> String {
    let (trace, id, flags) = (span.trace_id(), span.span_id(), span.trace_flags());
    format!("00-{trace}-{id}-{:02x}", flags.to_u8())
}

/// Later versions may say more behind it.
fn read(shown: &str) -> Option<SpanContext> {
    let mut parts = shown.trim().split('-');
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

    const SHOWN: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn what_is_passed_on_is_what_was_shown() {
        let context = read(SHOWN).expect("an example of the specification");
        assert!(context.is_sampled() && context.is_remote());
        assert_eq!(written(&context), SHOWN);
        let later = format!("01{}-more", &SHOWN[2..]);
        assert_eq!(read(&later).map(|it| written(&it)).as_deref(), Some(SHOWN));
    }

    #[test]
    fn what_is_no_trace_begins_none() {
        for wrong in [
            "",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
        ] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
