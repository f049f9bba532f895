//! Callers of every kind, each by every way in.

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

/// Somebody who calls.
pub(crate) struct Way {
    pub(crate) name: String,
    pub(crate) grants: Vec<Grant>,
    pub(crate) is_member: bool,
    shows: Shows,
    channel: Option<Channel>,
    authorization: Option<String>,
}

enum Shows {
    /// It is of the member's own user.
    Nothing,
    Token,
    Certificate(ClientTlsConfig),
    /// A token, over TLS.
    TokenToo(ClientTlsConfig),
}

/// What came of a call.
#[derive(Debug)]
pub(crate) struct Answer(Result<(), Status>);

impl Answer {
    /// For who asked, and not for what was asked.
    pub(crate) fn is_refused(&self) -> bool {
        let Err(status) = &self.0 else { return false };
        let detail = ErrorDetail::decode(status.details()).unwrap_or_default();
        match detail.reason.as_str() {
            "not_allowed" => status.code() == Code::PermissionDenied,
            "not_authenticated" => status.code() == Code::Unauthenticated,
            _ => false,
        }
    }
}

/// Roles of every kind: in the namespace that is asked for, in another one, and in all.
fn roles() -> Vec<Vec<Grant>> {
    let places = [Some("default"), Some("elsewhere"), None];
    let all = Role::ALL.into_iter().flat_map(|role| {
        places.map(|namespace| {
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
    // Operator here, and only viewer there.
    all.chain([vec![operator, viewer("default")]]).collect()
}

/// Members to start one after the other, and who calls each.
pub(crate) fn ways(directory: &Path) -> Vec<(Config, Vec<Way>)> {
    let everybody = || {
        vec![Grant {
            role: Role::Admin,
            namespace: None,
        }]
    };
    let way = |shows, grants: Vec<Grant>, is_member, how: &str| {
        let roles: Vec<_> = grants.iter().map(ToString::to_string).collect();
        Way {
            name: format!("{} by {how}", roles.join(", ")),
            grants,
            is_member,
            shows,
            channel: None,
            authorization: None,
        }
    };
    let mut plain = vec![way(
        Shows::Nothing,
        everybody(),
        true,
        "being the same user",
    )];
    plain.extend(
        roles()
            .into_iter()
            .map(|grants| way(Shows::Token, grants, false, "token")),
    );

    let files = Files::new(directory);
    let member = files.issue("member", &["anneal:member"], true);
    let mut secure = vec![
        way(
            Shows::Certificate(files.client(&member)),
            everybody(),
            true,
            "a member's certificate",
        ),
        way(
            Shows::Nothing,
            everybody(),
            true,
            "being the same user, over TLS",
        ),
    ];
    for (n, grants) in roles().into_iter().enumerate() {
        let uris: Vec<String> = grants
            .iter()
            .map(|grant| format!("anneal:{grant}"))
            .collect();
        let uris: Vec<&str> = uris.iter().map(String::as_str).collect();
        let shown = files.issue(&format!("client-{n}"), &uris, false);
        let certificate = Shows::Certificate(files.client(&shown));
        secure.push(way(certificate, grants.clone(), false, "certificate"));
        secure.push(way(
            Shows::TokenToo(files.anonymous()),
            grants,
            false,
            "token over TLS",
        ));
    }
    let strange = Files::new(&directory.join("strange"));
    let shown = strange.issue("stranger", &["anneal:admin"], true);
    let stranger = files.client(&shown);
    secure.push(way(
        Shows::Certificate(stranger),
        Vec::new(),
        false,
        "another authority's certificate",
    ));
    let nobody = files.issue("nobody", &[], true);
    secure.push(way(
        Shows::Certificate(files.client(&nobody)),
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

/// An authority, and what it signs.
struct Files {
    directory: std::path::PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Files {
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
        let write = |end: &str, text: String| {
            let path = self.directory.join(format!("{name}.{end}"));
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

impl Way {
    /// Gets what it shows, and connects.
    pub(crate) async fn open(mut self, member: &Member) -> Self {
        let address = member.address();
        if let Shows::Token | Shows::TokenToo(_) = &self.shows {
            let token = NewToken::draw();
            let grant = |grant: &Grant| v1::Grant {
                role: grant.role.word().to_owned(),
                namespace: grant.namespace.as_ref().map(ToString::to_string),
            };
            let grants = self.grants.iter().map(grant).collect();
            // As the member's own user: over TLS with its authority alone.
            let mut builder = Client::builder(address).unwrap();
            if let Shows::TokenToo(tls) = &self.shows {
                builder = builder.tls(tls.clone());
            }
            let own = builder.build().unwrap();
            let request = RequestId::fresh();
            let made = own.create_token(&request, &token, &self.name, grants, None);
            made.await.unwrap();
            self.authorization = Some(format!("Bearer {}", token.text()));
        }
        let tls = match (&self.shows, &member.context().config.tls) {
            (Shows::Certificate(tls) | Shows::TokenToo(tls), _) => Some(tls.clone()),
            (Shows::Nothing, Some(files)) => {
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

    /// Makes a call with a request in which everything that there may be is there, and empty.
    ///
    /// The member periodically closes the connections of untrusted callers. A call that is in flight
    /// at that moment gets no response, and is sent again.
    pub(crate) async fn call(&self, service: &str, method: &str) -> Answer {
        for _ in 0..MAX_RECONNECTS {
            match self.call_once(service, method).await {
                Answer(Err(status)) if std::error::Error::source(&status).is_some() => {}
                answer => return answer,
            }
        }
        self.call_once(service, method).await
    }

    async fn call_once(&self, service: &str, method: &str) -> Answer {
        let mut client = tonic::client::Grpc::new(self.channel.clone().unwrap());
        client.ready().await.unwrap();
        let request = tokio_stream::once(empty_request(service, method));
        let mut request = Request::new(request);
        if let Some(authorization) = &self.authorization {
            let metadata = request.metadata_mut();
            metadata.insert("authorization", authorization.parse().unwrap());
        }
        let path = format!("/{service}/{method}").parse().unwrap();
        Answer(client.streaming(request, path, Bytes).await.map(drop))
    }
}

fn empty_request(service: &str, method: &str) -> Vec<u8> {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(anneal_proto::DESCRIPTORS).unwrap());
    let Some(service) = POOL.get_service_by_name(service) else {
        return Vec::new();
    };
    let method = service.methods().find(|it| it.name() == method).unwrap();
    whole(&method.input()).encode_to_vec()
}

fn whole(descriptor: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let chosen = |oneof: prost_reflect::OneofDescriptor| {
            oneof.fields().any(|other| message.has_field(&other))
        };
        if let Kind::Message(inner) = field.kind()
            && !field.is_list()
            && !field.containing_oneof().is_some_and(chosen)
        {
            message.set_field(&field, Value::Message(whole(&inner)));
        }
    }
    message
}

/// Messages as they are.
#[derive(Clone, Copy, Default)]
struct Bytes;

impl Codec for Bytes {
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

impl Encoder for Bytes {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        bytes::BufMut::put_slice(buffer, &item);
        Ok(())
    }
}

impl Decoder for Bytes {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let length = bytes::Buf::remaining(buffer);
        Ok(Some(bytes::Buf::copy_to_bytes(buffer, length).to_vec()))
    }
}
