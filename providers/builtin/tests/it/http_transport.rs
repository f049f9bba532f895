//! Tests for the proxy and CA settings of `Anneal::Http`. Both come from environment variables, so
//! some requests run in a child process.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::{env, fs, thread};

use crate::support::{Host, create, expect_done, values};
use anneal_provider::{HttpProvider, Values};
use anneal_test_support::skip;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

/// Environment variable that passes the resource properties to the child process.
const PAGE_VAR: &str = "ANNEAL_TEST_PAGE";

fn page(url: &str) -> Value {
    json!({"url": url, "read": {}})
}

/// Fetches the page and returns the response body or the error message.
async fn read(page: &Values) -> String {
    let (host, provider) = (Host::new(), HttpProvider::default());
    match create(&provider, &host.call("1", 1), "Anneal::Http", page).await {
        Ok(applied) => expect_done(Ok(applied)).attributes["body"].to_string(),
        Err(failure) => failure.message,
    }
}

#[tokio::test]
async fn connection_error_omits_the_path() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hooks/swordfish", listener.local_addr().unwrap());
    let server = thread::spawn(move || drop(listener.accept()));
    let message = read(&values(page(&url))).await;
    assert!(message.starts_with("GET request failed"), "{message}");
    assert!(!message.contains("swordfish"), "{message}");
    server.join().unwrap();
}

#[tokio::test]
#[ignore = "entry point of a child process"]
async fn client_process() {
    let page = env::var(PAGE_VAR).expect("the parent test sets the variable");
    let page = values(serde_json::from_str(&page).unwrap());
    println!("answered: {}", read(&page).await);
}

/// Like [`read`], but in a child process whose only proxy and CA variables are `variables`.
fn read_with(variables: &[(&str, &str)], page: &Value) -> String {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args([
        "--exact",
        "--ignored",
        "http_transport::client_process",
        "--nocapture",
    ]);
    for name in ["HTTP_PROXY", "ALL_PROXY", "NO_PROXY"] {
        process.env_remove(name).env_remove(name.to_lowercase());
    }
    for name in ["SSL_CERT_FILE", "SSL_CERT_DIR"] {
        process.env_remove(name);
    }
    process.env(PAGE_VAR, page.to_string());
    process.envs(variables.iter().copied());
    let output = process.output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let answers = output
        .lines()
        .filter_map(|line| line.split_once("answered: "));
    let answer = answers.map(|(_, answer)| answer.to_owned()).next();
    answer.unwrap_or(output)
}

fn respond(stream: impl std::io::Read + Write, name: &str) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    while stream.read_line(&mut line)? > 2 {
        line.clear();
    }
    let (stream, length) = (stream.get_mut(), name.len() + 2);
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n\"{name}\""
    )?;
    stream.flush()
}

/// Starts a server that responds with `name`, and returns its port.
fn serve<S: std::io::Read + Write>(
    name: &'static str,
    session: impl Fn(TcpStream) -> S + Send + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming() {
            // A client that does not trust the certificate closes the connection.
            let _ = respond(session(stream.unwrap()), name);
        }
    });
    port
}

/// Returns a name of 127.0.0.1 from `/etc/hosts` other than `localhost`.
fn loopback_alias() -> Option<String> {
    let table = fs::read_to_string("/etc/hosts").ok()?;
    let mut hosts = BTreeMap::new();
    for line in table.lines() {
        let mut words = line.split('#').next()?.split_whitespace();
        if let Some(address) = words.next() {
            for name in words {
                hosts.entry(name).or_insert(address);
            }
        }
    }
    let mut ours = hosts
        .iter()
        .filter(|(name, address)| **address == "127.0.0.1" && !name.contains("localhost"));
    ours.next().map(|(name, _)| (*name).to_owned())
}

#[test]
fn loopback_bypasses_proxy_and_other_hosts_follow_environment() {
    let server = serve("server", |stream| stream);
    let proxy = format!("http://127.0.0.1:{}", serve("proxy", |stream| stream));
    let through_proxy = [("HTTP_PROXY", proxy.as_str())];
    for host in ["127.0.0.1", "localhost"] {
        let here = page(&format!("http://{host}:{server}/"));
        assert_eq!(read_with(&through_proxy, &here), "\"server\"", "{host}");
    }
    // The name does not need to resolve locally, because the proxy resolves it.
    let elsewhere = page("http://elsewhere.invalid/");
    assert_eq!(read_with(&through_proxy, &elsewhere), "\"proxy\"");
}

#[test]
fn host_in_no_proxy_bypasses_proxy() {
    let Some(name) = loopback_alias() else {
        skip("needs a name for 127.0.0.1 other than localhost in /etc/hosts");
    };
    let server = serve("server", |stream| stream);
    let proxy = format!("http://127.0.0.1:{}", serve("proxy", |stream| stream));
    let through_proxy = [("HTTP_PROXY", proxy.as_str())];
    let named = page(&format!("http://{name}:{server}/"));
    assert_eq!(read_with(&through_proxy, &named), "\"proxy\"");
    let with_no_proxy = [("HTTP_PROXY", proxy.as_str()), ("NO_PROXY", name.as_str())];
    assert_eq!(read_with(&with_no_proxy, &named), "\"server\"");
}

/// Starts a TLS server with a certificate from a private CA. Returns the port and the CA
/// certificate.
fn serve_with_private_ca() -> (u16, String) {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
    #[expect(
        deprecated,
        reason = "the replacement, aws-lc-rs, takes minutes to compile"
    )]
    let tls =
        ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
    let tls = Arc::new(tls);
    let port = serve("company", move |stream| {
        StreamOwned::new(ServerConnection::new(Arc::clone(&tls)).unwrap(), stream)
    });
    (port, issuer.pem())
}

#[tokio::test]
async fn private_ca_is_trusted_once_configured() {
    let (port, ca_pem) = serve_with_private_ca();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ca.pem");
    fs::write(&file, &ca_pem).unwrap();
    let file = file.to_str().unwrap();
    let untrusted = page(&format!("https://127.0.0.1:{port}/"));
    let refused = read(&values(untrusted.clone())).await;
    assert!(
        refused.contains("UnknownIssuer") && refused.contains("`ca_file`"),
        "{refused}"
    );
    for named in [file, &ca_pem] {
        let mut known = values(untrusted.clone());
        known.insert("ca_file".to_owned(), named.into());
        assert_eq!(read(&known).await, "\"company\"");
    }
    let by_environment = [("SSL_CERT_FILE", file)];
    assert_eq!(read_with(&by_environment, &untrusted), "\"company\"");
    let missing = read_with(&[("SSL_CERT_FILE", "/nowhere/ca.pem")], &untrusted);
    assert!(
        missing.contains("no usable certificates in SSL_CERT_FILE"),
        "{missing}"
    );
}
