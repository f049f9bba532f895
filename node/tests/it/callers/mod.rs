//! Test callers that cover each role with each authentication method.

use std::{fs, net::IpAddr, path::Path, sync::LazyLock};

use anneal_client::{Client, NewToken, RequestId, v1};
use anneal_node::{Config, Member, member::TlsFiles};
use anneal_proto::v1::ErrorDetail;
use anneal_statemachine::access::{Grant, Role};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, SanType,
};
use tonic::{
    Code, Request, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::{Certificate, Channel, ClientTlsConfig, Identity},
};

use crate::cluster::config;

/// Retries of a call after a transport error.
const MAX_RECONNECTS: usize = 3;

/// A caller with its grants and credentials.
pub(crate) struct Caller {
    pub(crate) name: String,
    pub(crate) grants: Vec<Grant>,
    pub(crate) is_member: bool,
    credentials: Credentials,
    channel: Option<Channel>,
    authorization: Option<String>,
}

enum Credentials {
    /// No credentials. The caller runs as the same OS user as the member.
    SameUser,
    Token,
    Certificate(ClientTlsConfig),
    /// A token sent over TLS.
    TokenOverTls(ClientTlsConfig),
}

/// Result of a call, without the response body.
#[derive(Debug)]
pub(crate) struct CallResult(Result<(), Status>);

impl CallResult {
    /// Returns whether the call failed authentication or authorization, as opposed to request
    /// validation.
    pub(crate) fn is_denied(&self) -> bool {
        let Err(status) = &self.0 else { return false };
        let detail = ErrorDetail::decode(status.details()).unwrap_or_default();
        match detail.reason.as_str() {
            "not_allowed" => status.code() == Code::PermissionDenied,
            "not_authenticated" => status.code() == Code::Unauthenticated,
            _ => false,
        }
    }
}

/// Returns the sets of grants to test. Each role appears in three scopes: the namespace that the
/// requests use (`default`), another namespace, and the whole cluster.
fn roles() -> Vec<Vec<Grant>> {
    let namespaces = [Some("default"), Some("elsewhere"), None];
    let all = Role::ALL.into_iter().flat_map(|role| {
        namespaces.map(|namespace| {
            vec![Grant {
                role,
                namespace: namespace.map(Into::into),
            }]
        })
    });
    let viewer = |namespace: &str| Grant {
        role: Role::Viewer,
        namespace: Some(namespace.into()),
    };
    let operator = Grant {
        role: Role::Operator,
        namespace: Some("elsewhere".into()),
    };
    // Add a caller with mixed roles: operator in another namespace, but only viewer in `default`,
    // the namespace that the test requests use.
    all.chain([vec![operator, viewer("default")]]).collect()
}

/// Returns the test cases to run in sequence. Each case pairs a member configuration with the
/// callers that send requests to that member.
pub(crate) fn test_cases(directory: &Path) -> Vec<(Config, Vec<Caller>)> {
    let cluster_admin = || {
        vec![Grant {
            role: Role::Admin,
            namespace: None,
        }]
    };
    let caller = |credentials, grants: Vec<Grant>, is_member, method: &str| {
        let roles: Vec<_> = grants.iter().map(ToString::to_string).collect();
        Caller {
            name: format!("{} by {method}", roles.join(", ")),
            grants,
            is_member,
            credentials,
            channel: None,
            authorization: None,
        }
    };
    let mut plain = vec![caller(
        Credentials::SameUser,
        cluster_admin(),
        true,
        "same OS user",
    )];
    plain.extend(
        roles()
            .into_iter()
            .map(|grants| caller(Credentials::Token, grants, false, "token")),
    );

    let files = TestCa::new(directory);
    let member = files.issue("member", &["anneal:member"], true);
    let mut secure = vec![
        caller(
            Credentials::Certificate(files.client(&member)),
            cluster_admin(),
            true,
            "a member's certificate",
        ),
        caller(
            Credentials::SameUser,
            cluster_admin(),
            true,
            "same OS user over TLS",
        ),
    ];
    for (n, grants) in roles().into_iter().enumerate() {
        let uris: Vec<String> = grants
            .iter()
            .map(|grant| format!("anneal:{grant}"))
            .collect();
        let uris: Vec<&str> = uris.iter().map(String::as_str).collect();
        let issued = files.issue(&format!("client-{n}"), &uris, false);
        let certificate = Credentials::Certificate(files.client(&issued));
        secure.push(caller(certificate, grants.clone(), false, "certificate"));
        secure.push(caller(
            Credentials::TokenOverTls(files.anonymous()),
            grants,
            false,
            "token over TLS",
        ));
    }
    let other_ca = TestCa::new(&directory.join("strange"));
    let issued = other_ca.issue("stranger", &["anneal:admin"], true);
    let stranger = files.client(&issued);
    secure.push(caller(
        Credentials::Certificate(stranger),
        Vec::new(),
        false,
        "a certificate from another CA",
    ));
    let without_roles = files.issue("nobody", &[], true);
    secure.push(caller(
        Credentials::Certificate(files.client(&without_roles)),
        Vec::new(),
        false,
        "a certificate without roles",
    ));

    let mut with_tls = config(&directory.join("secure"), &[]);
    with_tls.tls = Some(member);
    vec![
        (config(&directory.join("plain"), &[]), plain),
        (with_tls, secure),
    ]
}

/// A test CA that writes the certificates it issues to a directory.
struct TestCa {
    directory: std::path::PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl TestCa {
    fn new(directory: &Path) -> Self {
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::create_dir_all(directory).unwrap();
        Self {
            directory: directory.to_owned(),
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
        }
    }

    fn issue(&self, name: &str, uris: &[&str], for_servers: bool) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let uri = |uri: &&str| SanType::URI((*uri).try_into().unwrap());
        params.subject_alt_names = uris.iter().map(uri).collect();
        params
            .subject_alt_names
            .push(SanType::IpAddress(IpAddr::from([127, 0, 0, 1])));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if for_servers {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let write = |extension: &str, text: String| {
            let path = self.directory.join(format!("{name}.{extension}"));
            fs::write(&path, text).unwrap();
            path
        };
        TlsFiles {
            ca: write("ca", self.issuer.pem()),
            certificate: write("crt", certificate.pem()),
            key: write("key", key.serialize_pem()),
        }
    }

    fn anonymous(&self) -> ClientTlsConfig {
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.issuer.pem()))
    }

    fn client(&self, files: &TlsFiles) -> ClientTlsConfig {
        let read = |path| fs::read(path).unwrap();
        let identity = Identity::from_pem(read(&files.certificate), read(&files.key));
        self.anonymous().identity(identity)
    }
}

impl Caller {
    /// Creates the caller's token, if needed, and connects to `member`.
    pub(crate) async fn connect(mut self, member: &Member) -> Self {
        let address = member.address();
        if let Credentials::Token | Credentials::TokenOverTls(_) = &self.credentials {
            let token = NewToken::generate();
            let grant = |grant: &Grant| v1::Grant {
                role: grant.role.as_str().to_owned(),
                namespace: grant.namespace.as_ref().map(ToString::to_string),
            };
            let grants = self.grants.iter().map(grant).collect();
            // The client that creates the token is authorized because it runs as the same OS user
            // as the member. Over TLS, it therefore needs the CA certificate but no client
            // certificate.
            let mut builder = Client::builder(address).unwrap();
            if let Credentials::TokenOverTls(tls) = &self.credentials {
                builder = builder.tls(tls.clone());
            }
            let own = builder.build().unwrap();
            let request = RequestId::fresh();
            let created = own.create_token(&request, &token, &self.name, grants, None);
            created.await.unwrap();
            self.authorization = Some(format!("Bearer {}", token.text()));
        }
        let tls = match (&self.credentials, &member.context().config.tls) {
            (Credentials::Certificate(tls) | Credentials::TokenOverTls(tls), _) => {
                Some(tls.clone())
            }
            (Credentials::SameUser, Some(files)) => {
                let ca = Certificate::from_pem(fs::read(&files.ca).unwrap());
                Some(ClientTlsConfig::new().ca_certificate(ca))
            }
            _ => None,
        };
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut endpoint = Channel::from_shared(format!("{scheme}://{address}")).unwrap();
        if let Some(tls) = tls {
            endpoint = endpoint.tls_config(tls).unwrap();
        }
        self.channel = Some(endpoint.connect().await.unwrap());
        self
    }

    /// Calls `method` with a request whose nested messages are all present but empty.
    ///
    /// Retries after a transport error, because the member periodically closes the connections of
    /// untrusted callers, which interrupts any call in flight.
    pub(crate) async fn call(&self, service: &str, method: &str) -> CallResult {
        for _ in 0..MAX_RECONNECTS {
            match self.call_once(service, method).await {
                CallResult(Err(status)) if std::error::Error::source(&status).is_some() => {}
                result => return result,
            }
        }
        self.call_once(service, method).await
    }

    async fn call_once(&self, service: &str, method: &str) -> CallResult {
        let mut client = tonic::client::Grpc::new(self.channel.clone().unwrap());
        client.ready().await.unwrap();
        let request = tokio_stream::once(empty_request(service, method));
        let mut request = Request::new(request);
        if let Some(authorization) = &self.authorization {
            let metadata = request.metadata_mut();
            metadata.insert("authorization", authorization.parse().unwrap());
        }
        let path = format!("/{service}/{method}").parse().unwrap();
        CallResult(client.streaming(request, path, RawCodec).await.map(drop))
    }
}

fn empty_request(service: &str, method: &str) -> Vec<u8> {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap());
    let Some(service) = POOL.get_service_by_name(service) else {
        return Vec::new();
    };
    let method = service.methods().find(|it| it.name() == method).unwrap();
    with_empty_submessages(&method.input()).encode_to_vec()
}

fn with_empty_submessages(descriptor: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let chosen = |oneof: prost_reflect::OneofDescriptor| {
            oneof.fields().any(|other| message.has_field(&other))
        };
        if let Kind::Message(inner) = field.kind()
            && !field.is_list()
            && !field.containing_oneof().is_some_and(chosen)
        {
            message.set_field(&field, Value::Message(with_empty_submessages(&inner)));
        }
    }
    message
}

/// A codec that passes messages through as raw bytes.
#[derive(Clone, Copy, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        bytes::BufMut::put_slice(buffer, &item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let length = bytes::Buf::remaining(buffer);
        Ok(Some(bytes::Buf::copy_to_bytes(buffer, length).to_vec()))
    }
}
