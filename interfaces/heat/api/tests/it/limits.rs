//! Tests the limits that stop a request from exhausting a member's memory or blocking other
//! projects.

use std::{convert::Infallible, time::Duration};

use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    http::{Request, StatusCode},
};
use serde_json::{Map, Value, json};
use tower::ServiceExt as _;

use crate::heat_harness::router;

async fn validate(api: Router, project: &str, body: Body) -> (StatusCode, String) {
    let request = Request::post(format!("/v1/{project}/validate?show_nested=true"));
    let Ok(response) = api.oneshot(request.body(body).unwrap()).await;
    let status = response.status();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8_lossy(&body).into_owned())
}

fn includes_twice(file: &str) -> Value {
    json!({ "resources": { "a": { "type": file }, "b": { "type": file } } })
}

#[tokio::test]
async fn validate_describes_a_recursive_template_once() {
    let template = includes_twice("self.yaml");
    let body = json!({ "template": template, "files": { "self.yaml": template } });
    let (status, body) = validate(router(), "demo", body.to_string().into()).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    let body: Value = serde_json::from_str(&body).unwrap();
    let inner = &body["NestedParameters"]["a"]["NestedParameters"]["b"];
    assert_eq!(inner["Type"], "self.yaml");
    assert_eq!(inner.get("NestedParameters"), None);
}

#[tokio::test]
async fn validate_rejects_a_description_of_a_billion_nested_templates() {
    let file = |n: usize| {
        (
            format!("{n}.yaml"),
            includes_twice(&format!("{}.yaml", n + 1)),
        )
    };
    let files: Map<String, Value> = (0..30).map(file).collect();
    let body = json!({ "template": includes_twice("0.yaml"), "files": files });
    let (status, body) = validate(router(), "demo", body.to_string().into()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(body.contains("too many nested templates"), "{body}");
}

#[tokio::test]
async fn validate_rejects_many_copies_of_a_large_environment() {
    let environment = format!(
        "a: &a {}\nb: [{}]",
        "x".repeat(1 << 16),
        "*a,".repeat(1_000)
    );
    let names = vec!["e"; 1_000];
    let body = json!({ "template": {}, "files": { "e": environment }, "environment_files": names });
    let (status, body) = validate(router(), "demo", body.to_string().into()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(body.contains("working memory"), "{body}");
}

#[tokio::test]
async fn body_with_too_many_values_is_rejected_before_it_is_parsed() {
    let many = "0,".repeat(4_000_001);
    let as_values = format!(r#"{{"template": {{}}, "x": [{many}0]}}"#);
    let (status, body) = validate(router(), "demo", as_values.into()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(body.contains("RequestLimitExceeded"), "{body}");
    let as_string = format!(r#"{{"template": {{}}, "x": "\"{many}"}}"#);
    let (status, body) = validate(router(), "demo", as_string.into()).await;
    assert_eq!(status, StatusCode::OK, "{body}");
}

#[tokio::test]
async fn stalled_uploads_do_not_block_another_project() {
    let api = router();
    for _ in 0..20 {
        let stalled = futures_util::stream::pending::<Result<Bytes, Infallible>>();
        tokio::spawn(validate(api.clone(), "slow", Body::from_stream(stalled)));
    }
    // Let the stalled uploads acquire their permits for large request bodies. Yielding once is
    // enough, because the runtime is single-threaded.
    tokio::task::yield_now().await;
    let large = json!({ "template": {}, "files": { "x": "x".repeat(2 << 20) } });
    let other = validate(api, "other", large.to_string().into());
    let answered = tokio::time::timeout(Duration::from_secs(60), other).await;
    assert_eq!(
        answered.expect("the request should not be blocked").0,
        StatusCode::OK
    );
}
