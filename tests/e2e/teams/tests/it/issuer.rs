//! Tests for `anneal cluster issuer`, and for the documents that members serve.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anneal_client::RequestId;
use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use reqwest::header::{CACHE_CONTROL, CONTENT_TYPE, HOST};
use serde_json::{Value, json};

const URL: &str = "https://id.example.com/anneal";
const DISCOVERY: &str = "/.well-known/openid-configuration";
const KEY_SET: &str = "/.well-known/jwks.json";

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(future)
}

/// Requests a document as a proxy would: anonymously, and with the public host name.
fn get(cluster: &Cluster, member: usize, path: &str) -> Result<Value, String> {
    let mut client = anneal_test_harness::http_client_builder();
    let mut scheme = "http";
    if let Some(credentials) = cluster.credentials() {
        let ca = fs::read(credentials.ca_file()).unwrap();
        client = client.tls_certs_only([reqwest::Certificate::from_pem(&ca).unwrap()]);
        scheme = "https";
    }
    let url = format!("{scheme}://{}{path}", cluster.members[member].address());
    block_on(async {
        let request = client.http1_only().build().unwrap().get(url);
        let response = request.header(HOST, "id.example.com").send().await;
        let response = response.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(response.status().as_str().to_owned());
        }
        assert_eq!(response.headers()[CONTENT_TYPE], "application/json");
        assert_eq!(response.headers()[CACHE_CONTROL], "public, max-age=60");
        Ok(serde_json::from_str(&response.text().await.unwrap()).unwrap())
    })
}

fn issuer(anneal: &Anneal, arguments: &[&str]) -> Value {
    let command = [&["cluster", "issuer"], arguments].concat();
    anneal.json(&command).unwrap()
}

fn column(document: &Value, field: &str) -> Vec<String> {
    let keys = document["keys"].as_array().unwrap().iter();
    keys.map(|key| key[field].as_str().unwrap().to_owned())
        .collect()
}

fn assert_fails(anneal: &Anneal, command: &str, reason: &str) {
    let result = anneal.run(&Vec::from_iter(command.split(' ')));
    assert!(
        result.code != 0 && result.err.contains(reason),
        "{result:?}"
    );
}

/// Returns whether a file below `path` holds the key in plain text. The stored private key contains
/// the modulus.
fn contains_key(cluster: &Cluster, path: &str, public_key: &Value) -> bool {
    let modulus = URL_SAFE_NO_PAD.decode(public_key["n"].as_str().unwrap());
    // `grep` cannot match across a newline.
    let modulus = modulus.unwrap();
    let part = modulus
        .split(|byte| *byte == b'\n')
        .max_by_key(|it| it.len());
    let pattern = cluster.dir().join("pattern");
    fs::write(&pattern, part.unwrap()).unwrap();
    let mut search = Command::new("grep");
    search.env("LC_ALL", "C").arg("-rqaFf").arg(pattern);
    let status = search.arg(cluster.dir().join(path)).status().unwrap();
    assert_ne!(status.code(), Some(2), "cannot search {path}");
    status.success()
}

#[test]
fn members_publish_the_keys_through_a_rotation() {
    let cluster = Cluster::start_secure(Vec::new(), 2, &[]);
    let anneal = cluster.anneal();
    let follower = 1 - cluster.leader();
    assert_eq!(get(&cluster, 0, DISCOVERY), Err("404".to_owned()));
    assert_fails(&anneal, "cluster issuer rotate", "issuer enable URL");
    assert_fails(&anneal, "cluster issuer export site", "the issuer is off");
    assert_fails(&anneal, "cluster issuer enable http://a.example", "https");
    let zero = format!("cluster issuer enable {URL} --token-lifetime 0");
    assert_fails(&anneal, &zero, "invalid token lifetime");

    let enabled = anneal.ok(&["cluster", "issuer", "enable", &format!("{URL}/")]);
    assert!(enabled.err.contains("exactly this spelling"), "{enabled:?}");
    assert!(enabled.err.contains("--preset restricted"), "{enabled:?}");
    assert!(enabled.out.contains("namespace credentials"), "{enabled:?}");
    let first = issuer(&anneal, &["enable", URL]);
    assert_eq!(first["changed"], false);
    assert_eq!(first["token_lifetime_ms"], 900_000);
    assert_fails(&anneal, "cluster issuer activate", "no key to activate");

    // A late retry of either step, through a follower, must not start another rotation.
    let connector = cluster.connector().at(cluster.members[follower].address());
    block_on(async {
        let client = connector.client(Duration::from_secs(30)).unwrap();
        let rotation = RequestId::fresh();
        let activation = RequestId::fresh();
        for _ in 0..2 {
            client.rotate_issuer_key(&rotation).await.unwrap();
            client.activate_issuer_key(&activation).await.unwrap();
        }
    });
    let rotated = issuer(&anneal, &["rotate"]);
    assert_eq!(column(&rotated, "state"), ["active", "next", "retired"]);
    assert_eq!(rotated["keys"][2]["id"], first["keys"][0]["id"]);
    let shown = anneal.ok(&["cluster", "issuer", "show"]).out;
    assert!(shown.contains("anneal cluster issuer activate"), "{shown}");

    issuer(&anneal, &["export", "site"]);
    let exported = |path: &str| -> Value {
        let file = fs::read(cluster.dir().join(format!("site{path}")));
        serde_json::from_slice(&file.unwrap()).unwrap()
    };
    assert_eq!(exported(DISCOVERY)["issuer"], URL);
    assert_eq!(exported(DISCOVERY)["jwks_uri"], format!("{URL}{KEY_SET}"));
    assert_eq!(column(&exported(KEY_SET), "kid"), column(&rotated, "id"));
    for (member, prefix) in [(0, ""), (1, "/anneal")] {
        for path in [DISCOVERY, KEY_SET] {
            eventually("the member serves the document", TEST_TIMEOUT, || {
                let served = get(&cluster, member, &format!("{prefix}{path}"))?;
                let is_current = served == exported(path);
                is_current.then_some(()).ok_or(served.to_string())
            });
        }
    }
    let elsewhere = get(&cluster, 0, &format!("/other{KEY_SET}"));
    assert_eq!(elsewhere, Err("404".to_owned()));

    let moved = anneal.ok(&["cluster", "issuer", "enable", "https://example.org"]);
    assert!(moved.err.contains("reject the new tokens"), "{moved:?}");
    assert_eq!(issuer(&anneal, &["disable"])["keys"], json!([]));
    assert_eq!(get(&cluster, 1 - follower, KEY_SET), Err("404".to_owned()));
    assert_eq!(issuer(&anneal, &["disable"])["changed"], false);

    let audit = anneal.json(&["cluster", "audit"]).unwrap().to_string();
    for (action, count) in [
        ("enable_issuer", 2),
        ("rotate_issuer_key", 2),
        ("activate_issuer_key", 1),
        ("disable_issuer", 1),
    ] {
        assert_eq!(audit.matches(action).count(), count, "{action}: {audit}");
    }
}

#[test]
fn key_is_sealed_and_survives_a_restore_only_on_request() {
    let mut cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    let original = issuer(&anneal, &["enable", URL, "--token-lifetime", "10s"]);
    anneal.ok(&["cluster", "backup", "backup"]);
    let key_set = get(&cluster, 0, KEY_SET).unwrap();
    for path in ["backup", "member-0"] {
        assert!(!contains_key(&cluster, path, &key_set["keys"][0]), "{path}");
    }

    let key = cluster.credentials().unwrap().encryption_key_file();
    let mut restore = |data_dir: &str, flags: &[&str]| {
        let command = ["cluster", "restore", "backup", "--data-dir", data_dir];
        let access = ["--encryption-key-file", &key, "--keep-certificates"];
        let output = anneal.ok(&[&command, flags, &access].concat());
        let data_dir = cluster.dir().join(data_dir);
        cluster.members[0].restart_with_data_dir(data_dir, Vec::new());
        cluster.wait_for_voters(1);
        output.out
    };
    let output = restore("kept", &["--keep-tokens"]);
    assert!(output.contains("signing keys are kept"), "{output}");
    assert_eq!(issuer(&anneal, &["show"])["keys"], original["keys"]);

    let output = restore("discarded", &[]);
    assert!(output.contains("signing keys are discarded"), "{output}");
    let expected = json!({ "enabled": true, "url": URL, "token_lifetime_ms": 10_000, "keys": [] });
    assert_eq!(issuer(&anneal, &["show"]), expected);
    assert_fails(&anneal, "cluster issuer export site", "has no keys");
    issuer(&anneal, &["rotate"]);
    let repaired = issuer(&anneal, &["activate"]);
    assert_eq!(column(&repaired, "state"), ["active"]);
    assert_ne!(column(&repaired, "id"), column(&original, "id"));
}

#[test]
fn member_without_encryption_neither_gets_a_new_key_nor_hands_one_out() {
    let key = format!("echo {:032}", 7);
    let mut cluster = Cluster::start(1, &["--encryption-key-command", &key]);
    issuer(&cluster.anneal(), &["enable", URL]);
    cluster.add(&[]);
    cluster.wait_for_voters(2);

    let [sealed, plain] =
        [0, 1].map(|it| Anneal::against(cluster.members[it].address(), cluster.dir()));
    assert_fails(&sealed, "cluster issuer rotate", "does not encrypt");
    assert_fails(&plain, "cluster backup backup", "signing key");
    sealed.ok(&["cluster", "backup", "backup"]);
    let key_set = get(&cluster, 0, KEY_SET).unwrap();
    assert!(contains_key(&cluster, "member-1", &key_set["keys"][0]));

    issuer(&sealed, &["disable"]);
    let enable = format!("cluster issuer enable {URL}");
    assert_fails(&sealed, &enable, "does not encrypt");
    plain.ok(&["cluster", "backup", "backup"]);
}
