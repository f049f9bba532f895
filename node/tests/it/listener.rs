//! Tests for the member's listener: health checks, reflection and TLS.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use crate::cluster::{config, propose, register, registered, start, until_leading, until_voters};
use anneal_node::{Config, Member, member::TlsFiles, replica::ReadError};
use anneal_proto::peer::v1::{
    AdmitRequest, IdentifyRequest, ReadIndexRequest, admission_client::AdmissionClient,
    peer_client::PeerClient,
};
use anneal_proto::v1::{ErrorDetail, StackVerbRequest, stacks_client::StacksClient};
use anneal_provider::Registry;
use anneal_test_support::{TEST_TIMEOUT, eventually_async};
use prost::Message as _;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::{
    Code,
    transport::{Certificate, Channel, ClientTlsConfig, Identity},
};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

async fn channel(address: &str) -> Channel {
    Channel::from_shared(format!("http://{address}"))
        .unwrap()
        .connect()
        .await
        .unwrap()
}

async fn health(address: &str) -> ServingStatus {
    let mut client = HealthClient::new(channel(address).await);
    let response = client
        .check(HealthCheckRequest {
            service: String::new(),
        })
        .await;
    response.unwrap().into_inner().status()
}

#[tokio::test(flavor = "multi_thread")]
async fn member_is_serving_only_while_it_has_a_leader() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    until_voters(first.replica(), 2).await;
    for address in [first.address(), second.address()] {
        eventually_async("the member is serving", async || {
            (health(address).await == ServingStatus::Serving).then_some(())
        })
        .await;
    }
    // Stop one of the two voters. Without a quorum, the cluster soon has no leader.
    first.shutdown().await.unwrap();
    eventually_async("the member stops serving", async || {
        (health(second.address()).await == ServingStatus::NotServing).then_some(())
    })
    .await;
    let read = second.replica().linearize().await;
    assert!(
        matches!(
            read,
            Err(ReadError::Unavailable(_) | ReadError::NotLeader(_))
        ),
        "a read without a quorum: {read:?}"
    );
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_starts_as_not_serving() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    until_voters(first.replica(), 2).await;
    first.shutdown().await.unwrap();
    let address = second.address().to_owned();
    second.shutdown().await.unwrap();
    // Without its peer the member has no leader, so even the first health check must fail.
    let again = Config {
        listen: Some(address),
        ..config(directories[1].path(), &[])
    };
    let second = start(again).await;
    assert_eq!(health(second.address()).await, ServingStatus::NotServing);
    second.shutdown().await.unwrap();
}

/// Asserts that the `v1alpha` reflection service works, because many tools support only that
/// version.
async fn assert_v1alpha_reflection(address: &str) {
    use tonic_reflection::pb::v1alpha::{
        ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
        server_reflection_request::MessageRequest,
    };
    let mut client = ServerReflectionClient::new(channel(address).await);
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::FileContainingSymbol(
            "anneal.v1.Stacks".into(),
        )),
    };
    let responses = client
        .server_reflection_info(tokio_stream::once(request))
        .await
        .unwrap();
    let response = responses.into_inner().message().await.unwrap().unwrap();
    let response = format!("{:?}", response.message_response);
    assert!(
        response.starts_with("Some(FileDescriptorResponse"),
        "{response}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_lists_every_service() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    let mut client = ServerReflectionClient::new(channel(member.address()).await);
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let responses = client
        .server_reflection_info(tokio_stream::once(request))
        .await
        .unwrap();
    let response = responses
        .into_inner()
        .message()
        .await
        .unwrap()
        .unwrap()
        .message_response;
    let Some(MessageResponse::ListServicesResponse(list)) = response else {
        panic!("{response:?}")
    };
    let names: Vec<_> = list
        .service
        .iter()
        .map(|service| service.name.as_str())
        .collect();
    for name in [
        "anneal.v1.Stacks",
        "anneal.peer.v1.Peer",
        "grpc.health.v1.Health",
    ] {
        assert!(names.contains(&name), "{names:?}");
    }

    assert_v1alpha_reflection(member.address()).await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn call_addressed_to_another_member_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let mut other = member.replica().addressee().clone();
    other.member_id += 1;
    let mut client = PeerClient::new(channel(member.address()).await);
    let refused = client
        .read_index(other.address(ReadIndexRequest {}))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let is_wrong_member =
        |status: &tonic::Status| status.message().contains("this is member 1 of cluster");
    assert!(is_wrong_member(&refused), "{refused}");
    // A forwarded client request names the member that it is meant for, and any other member
    // rejects it. A direct request skips that check, so the empty request below fails only at
    // argument validation.
    let mut clients = StacksClient::new(channel(member.address()).await);
    let direct = clients.pause(StackVerbRequest::default()).await;
    assert_eq!(direct.unwrap_err().code(), Code::InvalidArgument);
    let mut forwarded = other.address(StackVerbRequest::default());
    let header = "1".parse().unwrap();
    forwarded.metadata_mut().insert("anneal-forwarded", header);
    let refused = clients.pause(forwarded).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(is_wrong_member(&refused), "{refused}");
    let detail = ErrorDetail::decode(refused.details()).unwrap();
    assert_eq!(detail.reason, "wrong_member");
    let mut admission = AdmissionClient::new(channel(member.address()).await);
    let mut passed_on = other.address(AdmitRequest::default());
    let header = "1".parse().unwrap();
    passed_on.metadata_mut().insert("anneal-passed-on", header);
    let refused = admission.admit(passed_on).await.unwrap_err();
    assert!(is_wrong_member(&refused), "{refused}");
    let addressed = member.replica().addressee().address(ReadIndexRequest {});
    client.read_index(addressed).await.unwrap();
    member.shutdown().await.unwrap();
}

fn issuer() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue(issuer: &CertifiedIssuer<'static, KeyPair>, directory: &Path) -> TlsFiles {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let member = "anneal:member".try_into().unwrap();
    params.subject_alt_names.push(SanType::URI(member));
    let certificate = params.signed_by(&key, issuer).unwrap();
    let write = |name: &str, text: String| {
        let path = directory.join(name);
        fs::write(&path, text).unwrap();
        path
    };
    TlsFiles {
        ca: write("ca.pem", issuer.pem()),
        certificate: write("member.pem", certificate.pem()),
        key: write("member.key", key.serialize_pem()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_members_accept_only_trusted_peers() {
    let (files, directories) = (
        tempfile::tempdir().unwrap(),
        [(); 2].map(|()| tempfile::tempdir().unwrap()),
    );
    let tls = issue(&issuer(), files.path());
    let with_tls = |directory: &Path, join: &[&str]| Config {
        tls: Some(tls.clone()),
        ..config(directory, join)
    };
    let first = start(with_tls(directories[0].path(), &[])).await;
    let address = first.address().to_owned();
    let second = start(with_tls(directories[1].path(), &[&address])).await;
    until_voters(first.replica(), 2).await;
    propose(&[&first], register(1, "secret")).await;
    second.replica().linearize().await.unwrap();
    assert!(registered(second.replica(), 1));

    // Plaintext connections and certificates from another CA are both rejected.
    let plain = Channel::from_shared(format!("http://{address}"))
        .unwrap()
        .connect_lazy();
    assert!(
        AdmissionClient::new(plain)
            .identify(IdentifyRequest {})
            .await
            .is_err()
    );
    let untrusted_files = tempfile::tempdir().unwrap();
    let untrusted = issue(&issuer(), untrusted_files.path());
    let read = |path| fs::read(path).unwrap();
    let untrusted = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read(&tls.ca)))
        .identity(Identity::from_pem(
            read(&untrusted.certificate),
            read(&untrusted.key),
        ));
    let endpoint = Channel::from_shared(format!("https://{address}")).unwrap();
    let channel = endpoint.tls_config(untrusted).unwrap().connect_lazy();
    assert!(
        AdmissionClient::new(channel)
            .identify(IdentifyRequest {})
            .await
            .is_err()
    );
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_recovers_when_its_certificate_becomes_valid() {
    let (directory, issuer) = (tempfile::tempdir().unwrap(), issuer());
    let tls = issue(&issuer, directory.path());
    let data_dir = directory.path().join("data");
    let member = start(Config {
        tls: Some(tls),
        ..config(&data_dir, &[])
    })
    .await;
    // To the member, this looks like a clock that is behind and then catches up.
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params
        .subject_alt_names
        .push(SanType::URI("anneal:member".try_into().unwrap()));
    let valid_from = SystemTime::now() + Duration::from_secs(3);
    params.not_before = valid_from.into();
    let certificate = params.signed_by(&key, &issuer).unwrap();
    let early = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(issuer.pem()))
        .identity(Identity::from_pem(certificate.pem(), key.serialize_pem()));
    let endpoint = Channel::from_shared(format!("https://{}", member.address())).unwrap();
    let mut client =
        AdmissionClient::new(endpoint.tls_config(early).unwrap().connect().await.unwrap());
    let refused = client.identify(IdentifyRequest {}).await.is_err();
    assert!(refused || SystemTime::now() + Duration::from_secs(1) >= valid_from);
    eventually_async("the same connection is accepted", async || {
        client
            .identify(IdentifyRequest {})
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn public_plaintext_listener_requires_insecure_flag() {
    let directory = tempfile::tempdir().unwrap();
    let mut open = config(directory.path(), &[]);
    open.listen = Some("0.0.0.0:0".into());
    let error = Member::start(open, Registry::empty())
        .await
        .err()
        .expect("the start should fail");
    assert!(error.to_string().contains("--insecure"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_connection_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    let mut stream = TcpStream::connect(member.address()).await.unwrap();
    // Send the HTTP/2 preface and an empty SETTINGS frame, then stop responding.
    stream
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await
        .unwrap();
    stream
        .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0])
        .await
        .unwrap();
    let mut received = Vec::new();
    let ended = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut received)).await;
    // Both a clean close and a reset are acceptable.
    ended.expect("the connection should be closed").ok();
    member.shutdown().await.unwrap();
}
