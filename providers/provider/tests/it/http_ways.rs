//! The way to a server: past the proxies or through them, and by whose certificates. Both are told by the environment of a
//! process, so some of it is asked by a process of its own.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::{env, fs, thread};

use crate::support::{Host, create, done, values};
use anneal_provider::{HttpProvider, Values};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

/// The properties of a page that a process of its own is to read.
const PAGE: &str = "ANNEAL_TEST_PAGE";

fn page(url: &str) -> Value {
    json!({"url": url, "read": {}})
}

/// Who answered, or what was said instead.
async fn read(page: &Values) -> String {
    let (host, provider) = (Host::new(), HttpProvider::default());
    match create(&provider, &host.call("1", 1), "Anneal::Http", page).await {
        Ok(applied) => done(Ok(applied)).attributes["body"].to_string(),
        Err(failure) => failure.message,
    }
}

#[tokio::test]
async fn in_a_process_of_its_own() {
    let Ok(page) = env::var(PAGE) else { return };
    let page = values(serde_json::from_str(&page).unwrap());
    println!("answered: {}", read(&page).await);
}

/// The same, asked with these variables and no others that matter.
fn read_with(variables: &[(&str, &str)], page: &Value) -> String {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args([
        "--exact",
        "http_ways::in_a_process_of_its_own",
        "--nocapture",
    ]);
    for name in ["HTTP_PROXY", "ALL_PROXY", "NO_PROXY"] {
        process.env_remove(name).env_remove(name.to_lowercase());
    }
    for name in ["SSL_CERT_FILE", "SSL_CERT_DIR"] {
        process.env_remove(name);
    }
    process.env(PAGE, page.to_string());
    process.envs(variables.iter().copied());
    let output = process.output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let answers = output
        .lines()
        .filter_map(|line| line.split_once("answered: "));
    let answer = answers.map(|(_, answer)| answer.to_owned()).next();
    answer.unwrap_or(output)
}

fn answer(stream: impl std::io::Read + Write, name: &str) -> std::io::Result<()> {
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

/// A server that says its name, until the test ends.
fn serve<S: std::io::Read + Write>(
    name: &'static str,
    session: impl Fn(TcpStream) -> S + Send + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming() {
            // Who does not trust it hangs up.
            let _ = answer(session(stream.unwrap()), name);
        }
    });
    port
}

/// A name of this host that only its table of hosts tells.
fn name_of_this_host() -> Option<String> {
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
        .filter(|(name, address)| address.starts_with("127.") && !name.contains("localhost"));
    ours.next().map(|(name, _)| (*name).to_owned())
}

#[test]
fn what_is_on_this_host_is_asked_without_a_proxy_and_the_rest_as_the_environment_says() {
    let server = serve("server", |stream| stream);
    let proxy = format!("http://127.0.0.1:{}", serve("proxy", |stream| stream));
    let through_proxy = [("HTTP_PROXY", proxy.as_str())];
    for host in ["127.0.0.1", "localhost"] {
        let here = page(&format!("http://{host}:{server}/"));
        assert_eq!(read_with(&through_proxy, &here), "\"server\"", "{host}");
    }
    // Nobody looks for its name here: that is the proxy's affair.
    let elsewhere = page("http://elsewhere.invalid/");
    assert_eq!(read_with(&through_proxy, &elsewhere), "\"proxy\"");
    let Some(name) = name_of_this_host() else {
        eprintln!("NO_PROXY is not tried: /etc/hosts has no other name of this host");
        return;
    };
    let named = page(&format!("http://{name}:{server}/"));
    assert_eq!(read_with(&through_proxy, &named), "\"proxy\"");
    let but_for_it = [("HTTP_PROXY", proxy.as_str()), ("NO_PROXY", name.as_str())];
    assert_eq!(read_with(&but_for_it, &named), "\"server\"");
}

/// A server whose certificate is signed by an authority that nobody knows, and that authority's own.
fn of_a_company() -> (u16, String) {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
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
async fn a_companys_own_authority_is_trusted_once_it_is_named() {
    let (port, authority) = of_a_company();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ca.pem");
    fs::write(&file, &authority).unwrap();
    let file = file.to_str().unwrap();
    let strange = page(&format!("https://127.0.0.1:{port}/"));
    let refused = read(&values(strange.clone())).await;
    assert!(
        refused.contains("UnknownIssuer") && refused.contains("`ca_file`"),
        "{refused}"
    );
    for named in [file, &authority] {
        let mut known = values(strange.clone());
        known.insert("ca_file".to_owned(), named.into());
        assert_eq!(read(&known).await, "\"company\"");
    }
    let by_environment = [("SSL_CERT_FILE", file)];
    assert_eq!(read_with(&by_environment, &strange), "\"company\"");
    let missing = read_with(&[("SSL_CERT_FILE", "/nowhere/ca.pem")], &strange);
    assert!(
        missing.contains("SSL_CERT_FILE names none that can be used"),
        "{missing}"
    );
}
