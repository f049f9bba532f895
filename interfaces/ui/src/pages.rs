//! The files of the pages. They come with the strictest rules that browsers know: nothing is loaded from elsewhere, nothing of a
//! page is run that is no file of it, and no text becomes markup.

use axum::{
    extract::Path,
    http::{
        HeaderMap, HeaderName, HeaderValue, StatusCode,
        header::{
            CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
            REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
        },
    },
    response::{IntoResponse as _, Response},
};
use rust_embed::{EmbeddedFile, RustEmbed};

/// Part of the binary; a debug build reads them as they are now, so that a change is seen at once.
#[derive(RustEmbed)]
#[folder = "web/"]
struct Files;

const INDEX: &str = "index.html";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; manifest-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const RULES: [(HeaderName, HeaderValue); 6] = [
    (CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        HeaderValue::from_static("same-origin"),
    ),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        HeaderValue::from_static("same-origin"),
    ),
    // Asked for again each time: after an upgrade the old scripts would not fit the new member.
    (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
];

pub(crate) async fn page(headers: HeaderMap) -> Response {
    answer(INDEX, &headers)
}

pub(crate) async fn file(Path(path): Path<String>, headers: HeaderMap) -> Response {
    answer(&path, &headers)
}

fn answer(path: &str, headers: &HeaderMap) -> Response {
    let Some(file) = Files::get(path) else {
        return (StatusCode::NOT_FOUND, RULES, "there is no such file\n").into_response();
    };
    let tag = tag(&file);
    if headers
        .get(IF_NONE_MATCH)
        .is_some_and(|it| it.as_bytes() == tag.as_bytes())
    {
        return (StatusCode::NOT_MODIFIED, RULES, [(ETAG, tag)]).into_response();
    }
    let content = [(CONTENT_TYPE, kind(path).to_owned()), (ETAG, tag)];
    (RULES, content, file.data.into_owned()).into_response()
}

fn tag(file: &EmbeddedFile) -> String {
    let digest = file.metadata.sha256_hash();
    let digest: String = digest[..16].iter().map(|it| format!("{it:02x}")).collect();
    format!("\"{digest}\"")
}

fn kind(path: &str) -> &'static str {
    match path.rsplit_once('.').map_or("", |(_, ending)| ending) {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "application/json",
    }
}
