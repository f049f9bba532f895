//! Runs the protocol against an object store that follows the documented conditions of S3, GCS and
//! Azure.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use serde_json::{Value as Json, json};

use super::{Lock, Locking};
use crate::azure::{Azure, Cloud};
use crate::connection::{Backend, Client, Connection};
use crate::environment::Environment;

#[derive(Default)]
struct Object {
    body: Bytes,
    /// The headers of the last write.
    headers: HeaderMap,
    version: u64,
    lease: Option<String>,
}

type Store = Arc<Mutex<BTreeMap<String, Object>>>;

async fn answer(
    State(store): State<Store>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, HeaderMap, Bytes) {
    let mut store = store.lock().unwrap();
    let header = |name: &str| {
        headers
            .get(name)
            .map(|value| value.to_str().unwrap().to_owned())
    };
    let status = |code| {
        (
            StatusCode::from_u16(code).unwrap(),
            HeaderMap::new(),
            Bytes::new(),
        )
    };
    let (path, query) = (uri.path(), uri.query().unwrap_or_default());
    let version = store.get(path).map_or(0, |object| object.version);
    if version == 0 && (method != Method::PUT || !query.is_empty()) {
        let is_azure = header("x-ms-version").is_some();
        let code = if is_azure {
            "BlobNotFound"
        } else {
            "NoSuchKey"
        };
        return (
            StatusCode::NOT_FOUND,
            HeaderMap::new(),
            format!("<Code>{code}</Code>").into(),
        );
    }
    let absent = header("if-none-match").map(|_| "0".to_owned());
    let expected = absent
        .or(header("if-match"))
        .or(header("x-goog-if-generation-match"));
    if expected.is_some_and(|expected| expected != version.to_string()) {
        return status(412);
    }
    let object = store.entry(path.to_owned()).or_default();
    if method == Method::GET || method == Method::HEAD {
        let mut reply = HeaderMap::new();
        for (name, value) in &object.headers {
            if name.as_str().starts_with("x-ms-meta-") {
                reply.insert(name, value.clone());
            }
        }
        reply.insert("etag", version.into());
        reply.insert("x-goog-generation", version.into());
        if object.lease.is_some() {
            reply.insert("x-ms-lease-status", "locked".parse().unwrap());
        }
        return (StatusCode::OK, reply, object.body.clone());
    }
    if let Some(proposed) = header("x-ms-proposed-lease-id") {
        let is_granted = *object.lease.get_or_insert(proposed.clone()) == proposed;
        return status(if is_granted { 201 } else { 409 });
    }
    if object.lease != header("x-ms-lease-id") {
        return status(412);
    }
    match query {
        _ if method == Method::DELETE => drop(store.remove(path)),
        "comp=lease" => object.lease = None,
        "comp=metadata" => (object.headers, object.version) = (headers.clone(), version + 1),
        _ => (object.headers, object.version, object.body) = (headers.clone(), version + 1, body),
    }
    status(200)
}

async fn serve() -> (String, Store) {
    let store = Store::default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new()
        .fallback(answer)
        .with_state(Arc::clone(&store));
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, store)
}

fn backend(kind: &str, settings: &Json) -> Backend {
    Backend {
        kind: kind.to_owned(),
        settings: settings.as_object().unwrap().clone(),
        workspace: "default".to_owned(),
    }
}

async fn connect(kind: &str, settings: &Json) -> Connection {
    let environment = Environment::new(BTreeMap::new());
    backend(kind, settings).connect(&environment).await.unwrap()
}

/// Leaves the backend without a state and without a lock.
async fn check_deletion(connection: &Connection) {
    let [outdated, current] = [1, 2].map(|serial| {
        let text = json!({ "version": 4, "serial": serial }).to_string();
        crate::State::parse(text.into_bytes()).unwrap()
    });
    let writer = Lock::new("writer", "writer", SystemTime::UNIX_EPOCH);
    assert_eq!(connection.lock(&writer).await, Ok(Locking::Taken));
    let before = connection.content().await.unwrap();
    connection
        .write(&writer, &before, &current.bytes)
        .await
        .unwrap();
    connection.delete(&current).await.unwrap_err();
    connection.unlock(&writer).await.unwrap();
    connection.delete(&outdated).await.unwrap_err();
    assert_eq!(connection.content().await.unwrap().bytes, current.bytes);

    connection.delete(&current).await.unwrap();
    assert!(connection.content().await.unwrap().headers.is_none());
}

async fn check_protocol(connection: &Connection) {
    check_deletion(connection).await;
    let [own, other] = ["own", "other"].map(|id| Lock::new(id, id, SystemTime::UNIX_EPOCH));
    for _ in 0..2 {
        assert_eq!(connection.lock(&own).await, Ok(Locking::Taken));
    }
    let first = connection.content().await.unwrap();
    assert!(first.bytes.is_empty());
    connection.write(&own, &first, b"1").await.unwrap();
    let Ok(Locking::HeldBy(holder)) = connection.lock(&other).await else {
        panic!("the lock should be held");
    };
    assert_eq!(holder.who, "own");
    let _ = connection.unlock(&other).await;
    assert_eq!(connection.lock_holder().await, Ok(Some(holder)));

    let second = connection.content().await.unwrap();
    connection.write(&own, &second, b"2").await.unwrap();
    for outdated in [first, second] {
        connection.write(&own, &outdated, b"3").await.unwrap_err();
    }
    assert_eq!(connection.content().await.unwrap().bytes, b"2");
    connection.unlock(&own).await.unwrap();
    assert_eq!(connection.lock(&other).await, Ok(Locking::Taken));
}

#[tokio::test]
async fn s3_locks_and_writes_with_encryption_and_acl() {
    let (url, store) = serve().await;
    let settings = json!({
        "bucket": "b", "key": "k", "region": "r", "endpoint": url, "access_key": "a",
        "secret_key": "s", "use_lockfile": true, "encrypt": true, "kms_key_id": "kms",
        "acl": "private", "state_tags": { "team": "a&b" },
    });
    check_protocol(&connect("s3", &settings).await).await;
    let store = store.lock().unwrap();
    let headers = &store["/b/k"].headers;
    assert_eq!(headers["x-amz-server-side-encryption"], "aws:kms");
    assert_eq!(
        headers["x-amz-server-side-encryption-aws-kms-key-id"],
        "kms"
    );
    assert_eq!(headers["x-amz-acl"], "private");
    assert_eq!(headers["x-amz-tagging"], "team=a%26b");
    assert!(store.contains_key("/b/k.tflock"));
}

#[tokio::test]
async fn gcs_locks_and_writes_with_its_key() {
    let (url, store) = serve().await;
    let settings = json!({
        "bucket": "b", "storage_custom_endpoint": url, "access_token": "t",
        "kms_encryption_key": "kms",
    });
    check_protocol(&connect("gcs", &settings).await).await;
    let store = store.lock().unwrap();
    let headers = &store["/b/default.tfstate"].headers;
    assert_eq!(headers["x-goog-encryption-kms-key-name"], "kms");
}

#[tokio::test]
async fn azure_leases_and_writes_a_new_blob() {
    let (url, _) = serve().await;
    let cloud = Cloud {
        blobs: url.clone(),
        login: url.clone(),
        management: url,
    };
    let settings = json!({
        "storage_account_name": "a", "container_name": "c", "key": "k", "access_key": "a2V5",
    });
    let (settings, environment) = (
        settings.as_object().unwrap(),
        Environment::new(BTreeMap::new()),
    );
    let azure = Azure::connect_to(&cloud, settings, "default", &environment);
    let client = Client::Azure(azure.await.unwrap());
    check_protocol(&Connection { client }).await;
}

#[test]
fn destination_is_copied_from_the_environment_without_the_login() {
    let names = ["ADDRESS", "LOCK_ADDRESS", "PASSWORD"];
    let variables = names.map(|name| (format!("TF_HTTP_{name}"), "variable".to_owned()));
    let backend = backend("http", &json!({ "address": "block" }));
    let backend = backend.with_destination_from(&Environment::new(variables.into()));
    let expected = json!({ "address": "block", "lock_address": "variable" });
    assert_eq!(Json::from(backend.settings), expected);
}
