//! Tests for HTTP/1.1 access by Heat clients, and for the `Host`, `Origin` and token checks.

use crate::cluster::{config, start, until_leading};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

/// Sends a request with `headers` and returns the raw response.
pub(crate) async fn send(address: &str, request: &str, headers: &[&str]) -> String {
    let mut stream = TcpStream::connect(address)
        .await
        .expect("failed to connect");
    let headers = headers.join("\r\n");
    let text = format!("{request} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream
        .write_all(text.as_bytes())
        .await
        .expect("failed to send the request");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("failed to read the response");
    response
}

pub(crate) fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn heat_clients_are_served_and_cross_origin_requests_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let address = member.address();
    let own = format!("Host: {address}");
    let list = "GET /v1/default/stacks";
    let listed = send(address, list, &[&own]).await;
    assert_eq!(status(&listed), "200", "{listed}");
    assert!(listed.ends_with("{\"stacks\":[]}"), "{listed}");
    // A Keystone project id is accepted in the path.
    let project = "GET /v1/6b3f0a52c1de4a6f8d0e6cbb0f1f7f11/stacks";
    assert_eq!(status(&send(address, project, &[&own]).await), "200");
    let foreign = send(address, list, &["Host: evil.example:7400"]).await;
    assert_eq!(status(&foreign), "403", "{foreign}");
    let page = send(address, list, &[&own, "Origin: http://evil.example"]).await;
    assert_eq!(status(&page), "403", "{page}");
    // A token in Anneal's format that was never issued is rejected, even from a trusted caller.
    let secret = "x".repeat(44);
    let token = format!("X-Auth-Token: anneal_a1b2c3d4_{secret}");
    assert_eq!(status(&send(address, list, &[&own, &token]).await), "401");
    let other = "X-Auth-Token: whatever";
    assert_eq!(status(&send(address, list, &[&own, other]).await), "200");
    let missing = send(address, "GET /v1/default/stacks/nobody", &[&own]).await;
    assert_eq!(status(&missing), "404");
    assert!(missing.contains("EntityNotFound"), "{missing}");
    let wrong = send(address, "DELETE /v1/default/stacks", &[&own]).await;
    assert_eq!(status(&wrong), "405", "{wrong}");
    member.shutdown().await.unwrap();
}
