//! Tests the login methods, endpoint selection and TLS settings of `clouds.yaml`.

use std::fs;
use std::sync::Arc;

use anneal_openstack_fake::Fault;
use anneal_provider::FailureClass;
use rcgen::generate_simple_self_signed;
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::engine::{Engine, NET};
use crate::front::{ACCESS_TOKEN, Front};
use crate::support::{Cloud, values};

/// Returns a configuration that logs in through `front`, with additional `auth` settings.
fn login_config(front: &Front, auth_type: &str, settings: &Value) -> Value {
    let mut auth = values(settings);
    auth.insert("auth_url".into(), format!("{}/identity", front.url).into());
    json!({ "auth_type": auth_type, "auth": auth })
}

#[tokio::test]
async fn login_request_matches_the_openstack_command() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let front = Front::start(fake).await;
    let password = |user: Value| json!({ "methods": ["password"], "password": { "user": user } });
    let cases = [
        (
            "password",
            json!({ "user_id": "u1", "password": "x", "project_id": "p1", "project_name": "web" }),
            json!({
                "identity": password(json!({ "id": "u1", "password": "x" })),
                "scope": { "project": { "id": "p1" } },
            }),
        ),
        (
            "v3password",
            json!({ "username": "ann", "password": "x", "tenant_name": "web", "domain_name": "D" }),
            json!({
                "identity": password(json!({
                    "name": "ann", "password": "x", "domain": { "name": "D" },
                })),
                "scope": { "project": { "name": "web", "domain": { "name": "D" } } },
            }),
        ),
        (
            "v3token",
            json!({ "token": "t1", "domain_id": "d1" }),
            json!({
                "identity": { "methods": ["token"], "token": { "id": "t1" } },
                "scope": { "domain": { "id": "d1" } },
            }),
        ),
        (
            "v3applicationcredential",
            json!({
                "application_credential_id": "a1", "application_credential_secret": "x",
                "project_name": "web",
            }),
            json!({ "identity": {
                "methods": ["application_credential"],
                "application_credential": { "id": "a1", "secret": "x" },
            }}),
        ),
    ];
    for (auth_type, settings, expected) in cases {
        let stranger = engine.with(|it| *it = login_config(&front, auth_type, &settings));
        assert!(stranger.exists(&net).await.is_err());
        let exchanges = front.take_exchanges();
        let [login] = &exchanges[..] else {
            panic!("{exchanges:?}");
        };
        assert_eq!(login.path, "/identity/v3/auth/tokens");
        let sent: Value = serde_json::from_str(&login.request).expect("JSON");
        assert_eq!(sent["auth"], expected);
    }
    for (auth_type, named) in [("v3oidcpassword", "identity_provider"), ("saml", "saml")] {
        let incomplete = engine.with(|it| *it = login_config(&front, auth_type, &json!({})));
        let failure = incomplete.exists(&net).await.expect_err("no credentials");
        assert_eq!(failure.class, FailureClass::Permanent, "{failure}");
        assert!(failure.message.contains(named), "{failure}");
    }
    assert!(front.take_exchanges().is_empty());
}

fn oidc_config(front: &Front, auth_type: &str, settings: &Value) -> Value {
    let mut config = login_config(front, auth_type, settings);
    config["auth"]["identity_provider"] = "sso".into();
    config["auth"]["protocol"] = "openid".into();
    config["auth"]["project_name"] = "demo".into();
    config
}

#[tokio::test]
async fn openid_connect_flows_log_in_and_renew() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let front = Front::start(fake).await;
    let url = |path| format!("{}/sso/{path}", front.url);
    let cases = [
        (
            "v3oidcaccesstoken",
            json!({ "access_token": ACCESS_TOKEN }),
            None,
        ),
        (
            "v3oidcclientcredentials",
            json!({ "client_id": "c", "client_secret": "s", "access_token_endpoint": url("token") }),
            Some((
                "Basic Yzpz",
                "scope=openid%20profile&grant_type=client_credentials",
            )),
        ),
        (
            "v3oidcpassword",
            json!({
                "client_id": "c", "username": "ann", "password": "a&b", "openid_scope": "openid",
                "discovery_endpoint": url("discovery"),
            }),
            Some((
                "",
                "scope=openid&grant_type=password&username=ann&password=a%26b&client_id=c",
            )),
        ),
    ];
    for (auth_type, settings, grant) in cases {
        let federated = engine.with(|it| *it = oidc_config(&front, auth_type, &settings));
        assert_eq!(federated.exists(&net).await, Ok(true), "{auth_type}");
        fake.expire_tokens();
        assert_eq!(federated.exists(&net).await, Ok(true), "{auth_type}");
        let exchanges = front.take_exchanges();
        let sent = exchanges.iter().find(|it| it.path == "/sso/token");
        assert_eq!(sent.map(|it| (&*it.authorization, &*it.request)), grant);
    }
}

#[tokio::test]
async fn password_that_the_identity_provider_rejects_is_sent_once() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let front = Front::start(fake).await;
    let settings = json!({
        "client_id": "c", "username": "ann", "password": "wrong",
        "access_token_endpoint": format!("{}/sso/token", front.url),
    });
    let federated = engine.with(|it| *it = oidc_config(&front, "v3oidcpassword", &settings));
    for _ in 0..3 {
        let failure = federated.exists(&net).await.expect_err("a wrong password");
        assert!(failure.message.contains("invalid_grant"), "{failure}");
    }
    assert_eq!(front.take_exchanges().len(), 1);
}

#[tokio::test]
async fn redirected_login_and_create_keep_their_method_and_body() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let redirected = engine.with(|config| {
        config["auth"]["auth_url"] = format!("{}/moved/identity", front.url).into();
        config["network_endpoint_override"] = format!("{}/moved/network", front.url).into();
    });
    let net = redirected.create("net", NET, json!({})).await;
    assert_eq!(redirected.exists(&net).await, Ok(true));
}

#[tokio::test]
async fn token_is_renewed_before_a_service_rejects_it() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let front = Front::start(fake).await;
    let url = format!("{}/expiring/identity", front.url);
    let expiring = engine.with(|config| config["auth"]["auth_url"] = url.into());
    assert_eq!(expiring.exists(&net).await, Ok(true));
    front.take_exchanges();
    assert_eq!(expiring.exists(&net).await, Ok(true));
    assert!(!front.take_exchanges().is_empty(), "no second login");

    // A failed renewal does not fail a request whose token is still valid.
    fake.fault(Fault::on("identity", "POST", "tokens$").refused(503));
    assert_eq!(expiring.exists(&net).await, Ok(true));
}

/// Forwards TLS connections to `upstream` if the client presents `client`'s certificate. Returns
/// the port and the server's certificate, which is a self-signed CA as from `openssl req -x509`.
async fn require_certificate(upstream: String, client: &rcgen::Certificate) -> (u16, String) {
    anneal_provider::choose_tls();
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let server_key = rcgen::KeyPair::generate().expect("a key");
    let server = params.self_signed(&server_key).expect("a certificate");
    let mut clients = RootCertStore::empty();
    clients.add(client.der().clone()).expect("a trust anchor");
    #[expect(
        deprecated,
        reason = "the replacement, aws-lc-rs, takes minutes to compile"
    )]
    let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let verifier =
        WebPkiClientVerifier::builder_with_provider(clients.into(), provider.clone()).build();
    let key = PrivatePkcs8KeyDer::from(server_key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier.expect("a verifier"))
        .with_single_cert(vec![server.der().clone()], key.into());
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("a valid key")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (handshake, upstream) = (acceptor.accept(stream), upstream.clone());
            tokio::spawn(async move {
                let mut stream = handshake.await?;
                copy_bidirectional(&mut stream, &mut TcpStream::connect(upstream).await?).await
            });
        }
    });
    (port, server.pem())
}

#[tokio::test]
async fn client_certificate_is_presented_to_keystone_and_the_services() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let client = generate_simple_self_signed(["engine".to_owned()]).expect("a certificate");
    let upstream = fake.auth_url().split('/').nth(2).map(str::to_owned);
    let (port, authority) = require_certificate(upstream.expect("a host"), &client.cert).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str, pem: &str| {
        let path = directory.path().join(name);
        fs::write(&path, pem).expect("the file can be written");
        json!(path)
    };
    let (cert, key) = (client.cert.pem(), client.signing_key.serialize_pem());
    let secured = engine.with(|config| {
        config["auth"]["auth_url"] = format!("https://127.0.0.1:{port}/identity/v3").into();
        config["network_endpoint_override"] = format!("https://127.0.0.1:{port}/network").into();
        config["cacert"] = file("ca.pem", &authority);
        config["cert"] = file("cert.pem", &cert);
        config["key"] = file("key.pem", &key);
    });
    let (null, both) = (Value::Null, file("both.pem", &format!("{key}{cert}")));
    for (changes, is_accepted) in [
        (json!({}), true),
        (
            json!({ "cert": both, "key": null, "cacert": authority }),
            true,
        ),
        (json!({ "cacert": null, "insecure": true }), true),
        (json!({ "cacert": null, "verify": false }), true),
        (
            json!({ "cacert": null, "verify": file("ca.pem", &authority) }),
            true,
        ),
        (json!({ "cacert": null }), false),
        (json!({ "cert": null }), false),
        (json!({ "key": null }), false),
    ] {
        let mut config = values(&secured.config);
        config.extend(values(&changes));
        config.retain(|_, value| *value != null);
        let exists = secured.with(|it| *it = config.into()).exists(&net).await;
        assert_eq!(
            exists.clone().ok(),
            is_accepted.then_some(true),
            "{changes}: {exists:?}"
        );
    }
}
