//! HTTP/1.1 on the one port, as Heat's clients speak it, and who is kept out.

use crate::cluster::{config, start, until_leading};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

/// What a member answers to a request with these headers.
async fn answer(address: &str, request: &str, headers: &[&str]) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let headers = headers.join("\r\n");
    let text = format!("{request} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream.write_all(text.as_bytes()).await.expect("it reads");
    let mut answer = String::new();
    stream
        .read_to_string(&mut answer)
        .await
        .expect("it answers");
    answer
}

fn status(answer: &str) -> &str {
    answer.split(' ').nth(1).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn heats_clients_are_answered_and_web_pages_are_not() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let address = member.address();
    let own = format!("Host: {address}");
    let list = "GET /v1/default/stacks";
    let listed = answer(address, list, &[&own]).await;
    assert_eq!(status(&listed), "200", "{listed}");
    assert!(listed.ends_with("{\"stacks\":[]}"), "{listed}");
    // The id of a project in Keystone.
    let project = "GET /v1/6b3f0a52c1de4a6f8d0e6cbb0f1f7f11/stacks";
    assert_eq!(status(&answer(address, project, &[&own]).await), "200");
    let foreign = answer(address, list, &["Host: evil.example:7400"]).await;
    assert_eq!(status(&foreign), "403", "{foreign}");
    let page = answer(address, list, &[&own, "Origin: http://evil.example"]).await;
    assert_eq!(status(&page), "403", "{page}");
    // A token that nobody made is not taken for one, whoever shows it.
    let secret = "x".repeat(44);
    let token = format!("X-Auth-Token: anneal_a1b2c3d4_{secret}");
    assert_eq!(status(&answer(address, list, &[&own, &token]).await), "401");
    let other = "X-Auth-Token: whatever";
    assert_eq!(status(&answer(address, list, &[&own, other]).await), "200");
    let missing = answer(address, "GET /v1/default/stacks/nobody", &[&own]).await;
    assert_eq!(status(&missing), "404");
    assert!(missing.contains("EntityNotFound"), "{missing}");
    let wrong = answer(address, "DELETE /v1/default/stacks", &[&own]).await;
    assert_eq!(status(&wrong), "405", "{wrong}");
    member.shutdown().await.unwrap();
}
