//! Tests that a plan does not take revoked credentials for a missing object.

use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode};
use serde_json::json;

use super::Fixture;

#[tokio::test(flavor = "multi_thread")]
async fn object_that_only_the_new_token_finds_is_not_created_again() {
    let token = Arc::new(Mutex::new("old"));
    let valid = Arc::clone(&token);
    let router = axum::Router::new().fallback(move |headers: HeaderMap| {
        let is_valid = headers["token"] == *valid.lock().unwrap();
        std::future::ready(
            is_valid
                .then_some(r#"{"id": 1}"#)
                .ok_or(StatusCode::NOT_FOUND),
        )
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    let resources = |token: &str| {
        json!({"db": {"type": "Anneal::Http", "properties": {
            "url": url, "headers": {"token": token}, "create": {}, "read": {"path": "/{id}"},
        }}})
    };
    let fixture = Fixture::with(&resources("old")).await;
    *token.lock().unwrap() = "new";
    let plan = fixture.plan_refreshed(&resources("new")).await;
    assert_eq!(plan.resources["db"].action, "update");
    fixture.apply(&plan).await;
}
