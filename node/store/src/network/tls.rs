//! Loads and reloads a member's TLS certificates, for both incoming and outgoing connections.
//!
//! Client certificates are optional. An untrusted certificate does not fail the handshake. The
//! caller's first request fails instead, with a message that explains the problem.

use std::{
    collections::HashSet,
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
    time::SystemTime,
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject as _},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use super::{certificate::Identity, revocation::Revocations, roles::CertificateRoles};

/// ALPN identifier of HTTP/2, which both the client and the server offer.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// The result of verifying a peer's certificate. Even if the certificate is invalid, the peer has
/// proven that it holds the private key.
#[derive(Clone, Debug)]
pub enum PeerCertificate {
    /// The certificate is signed by a trusted CA and is currently valid.
    Valid(Identity),
    /// The certificate is not trusted, for the given reason.
    Invalid(String),
}

/// Paths of a member's PEM files.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// Trusted CA certificates.
    pub ca: PathBuf,
    /// The member's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The member's private key.
    pub key: PathBuf,
}

/// Error returned when a certificate or key file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {path}: {why}")]
pub struct TlsError {
    /// Path of the offending file.
    pub path: String,
    /// Description of the problem and how to fix it.
    pub why: String,
}

/// TLS configuration of a member. Clones share the loaded certificates.
#[derive(Clone)]
pub struct Tls {
    files: TlsFiles,
    /// Whether a certificate that specifies no role gets both member and administrator access.
    any_certificate: bool,
    loaded: Arc<RwLock<Arc<LoadedCertificates>>>,
    pub(super) revoked: Revocations,
}

struct LoadedCertificates {
    file_contents: [Vec<u8>; 3],
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    own: Identity,
    authorities: Vec<Identity>,
}

impl Tls {
    /// Loads the certificates and the private key.
    ///
    /// # Errors
    ///
    /// Returns an error if the files cannot be read, do not match each other, or do not identify a
    /// member.
    pub fn read(files: TlsFiles, any_certificate: bool) -> Result<Self, TlsError> {
        let loaded = LoadedCertificates::read(&files, any_certificate)?;
        Ok(Self {
            files,
            any_certificate,
            loaded: Arc::new(RwLock::new(Arc::new(loaded))),
            revoked: Revocations::default(),
        })
    }

    /// Reloads the files and returns whether they changed. Only new connections use the new
    /// certificates.
    ///
    /// # Errors
    ///
    /// Returns an error in the same cases as [`read`](Self::read). The previous certificates then
    /// remain in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        if self.current().file_contents == read_files(&self.files)? {
            return Ok(false);
        }
        let loaded = Arc::new(LoadedCertificates::read(&self.files, self.any_certificate)?);
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(true)
    }

    fn current(&self) -> Arc<LoadedCertificates> {
        let loaded = self.loaded.read();
        Arc::clone(&loaded.unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the TLS configuration for the listener.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// Returns the TLS configuration for connections to other members.
    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current().client)
    }

    /// Verifies the certificate chain presented by a caller. The handshake has already proved that
    /// the caller holds the private key.
    pub fn verify_caller(&self, chain: &[CertificateDer<'_>]) -> Option<PeerCertificate> {
        let (first, intermediates) = chain.split_first()?;
        let certificate = match Identity::from_der(first) {
            Ok(certificate) => certificate,
            Err(reason) => return Some(PeerCertificate::Invalid(reason.to_string())),
        };
        let client_verifier = Arc::clone(&self.current().client_verifier);
        Some(
            match client_verifier.verify_client_cert(first, intermediates, UnixTime::now()) {
                Ok(_) => PeerCertificate::Valid(certificate),
                Err(error) => PeerCertificate::Invalid(describe_error(&error, &certificate)),
            },
        )
    }

    /// Verifies that a server's certificate belongs to a member. TLS verification alone is not
    /// enough, because a certificate issued to a client may also be valid for server
    /// authentication. Returns the certificate's digest.
    ///
    /// # Errors
    ///
    /// Returns an error if the certificate is missing, revoked or not a member certificate.
    pub(crate) fn check_member(&self, chain: &[CertificateDer<'_>]) -> Result<String, String> {
        let first = chain.first().ok_or("the peer presented no certificate")?;
        let certificate = Identity::from_der(first).map_err(|error| error.to_string())?;
        let roles = CertificateRoles::parse(&certificate)?;
        let name = certificate.name();
        if self.revoked.contains(&certificate.tbs_digest) {
            return Err(format!("the certificate of {name} was revoked"));
        }
        if roles.is_member || (self.any_certificate && roles.grants.is_empty()) {
            Ok(certificate.tbs_digest.clone())
        } else {
            Err(format!(
                "the certificate of {name} is not a member certificate"
            ))
        }
    }

    /// Replaces the set of revoked certificates. Outgoing connections to their holders then fail.
    pub fn set_revoked(&self, digests: HashSet<String>) {
        self.revoked.set(digests);
    }

    /// Returns the file, name and expiry time of each CA certificate and of the member's
    /// certificate, earliest expiry first.
    pub fn expirations(&self) -> Vec<(&Path, String, SystemTime)> {
        let now = self.current();
        let end = |file, it: &Identity| (file, it.name().to_owned(), it.valid_until());
        let mut ends: Vec<_> = now
            .authorities
            .iter()
            .map(|it| end(&*self.files.ca, it))
            .collect();
        ends.push(end(&*self.files.certificate, &now.own));
        ends.sort_by_key(|(_, _, at)| *at);
        ends
    }
}

fn read_files(files: &TlsFiles) -> Result<[Vec<u8>; 3], TlsError> {
    let read = |path: &Path| fs::read(path).map_err(|error| unusable(path, error));
    Ok([
        read(&files.ca)?,
        read(&files.certificate)?,
        read(&files.key)?,
    ])
}

/// Returns the process's default crypto provider, or `ring` if the process has not chosen one.
#[expect(
    deprecated,
    reason = "the replacement, aws-lc-rs, takes minutes to compile"
)]
fn crypto_provider() -> Arc<CryptoProvider> {
    let installed = CryptoProvider::get_default().cloned();
    installed.unwrap_or_else(|| Arc::new(ring::default_provider()))
}

impl LoadedCertificates {
    fn read(files: &TlsFiles, any_certificate: bool) -> Result<Self, TlsError> {
        let file_contents = read_files(files)?;
        let [ca, certificate, key] = &file_contents;
        let authorities = certificates(&files.ca, ca)?;
        let chain = certificates(&files.certificate, certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key);
        let key = key.map_err(|_| unusable(&files.key, "the file contains no private key"))?;

        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            let added = roots.add(authority.clone());
            added.map_err(|error| unusable(&files.ca, error))?;
        }
        let roots = Arc::new(roots);
        let provider = crypto_provider();
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider.clone())
                .build();
        let client_verifier = client_verifier.map_err(|error| unusable(&files.ca, error))?;
        let own = Identity::from_der(&chain[0]);
        let own = own.map_err(|error| unusable(&files.certificate, error))?;
        check_own_certificate(&own, any_certificate)
            .map_err(|reason| unusable(&files.certificate, reason))?;
        // Fail early if other members would reject this certificate. An expired or not yet valid
        // certificate is tolerated here and reported by the peers, because it can be replaced while
        // the member runs.
        match client_verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()) {
            Err(error) if !is_validity_period_error(&error) => {
                return Err(unusable(&files.certificate, describe_error(&error, &own)));
            }
            _ => {}
        }

        let mismatch = |error| match error {
            Error::InconsistentKeys(_) => {
                unusable(&files.key, "the private key does not match the certificate")
            }
            error => unusable(&files.certificate, error),
        };
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(mismatch)?
            .with_client_cert_verifier(Arc::new(DeferredVerifier(Arc::clone(&client_verifier))))
            .with_single_cert(chain.clone(), key.clone_key());
        let mut server = server.map_err(mismatch)?;
        server.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(mismatch)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key);
        let mut client = client.map_err(mismatch)?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        let authorities = authorities.iter().map(|it| Identity::from_der(it));
        let authorities = authorities.collect::<Result<_, _>>();
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            client_verifier,
            own,
            authorities: authorities.map_err(|error| unusable(&files.ca, error))?,
            file_contents,
        })
    }
}

/// Checks that other members will accept `own` as a member certificate.
fn check_own_certificate(own: &Identity, any_certificate: bool) -> Result<(), String> {
    let hint = "create a member certificate with `anneal tls member HOST`";
    if !own.for_servers {
        return Err(format!(
            "this certificate is for clients only and cannot be used by a member; {hint}"
        ));
    }
    if CertificateRoles::parse(own)?.is_member || any_certificate {
        return Ok(());
    }
    Err(format!(
        "this certificate does not have the member role; {hint}. While the cluster still \
         uses certificates without roles, start all members with --any-certificate"
    ))
}

fn certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|error| unusable(path, format!("invalid PEM file: {error}")))?;
    if all.is_empty() {
        Err(unusable(path, "the file contains no certificate"))
    } else {
        Ok(all)
    }
}

fn unusable(path: &Path, reason: impl fmt::Display) -> TlsError {
    TlsError {
        path: path.display().to_string(),
        why: reason.to_string(),
    }
}

fn is_validity_period_error(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        )
    )
}

/// Describes a certificate verification error for the certificate's holder.
fn describe_error(error: &Error, certificate: &Identity) -> String {
    let at = |time: SystemTime| humantime::format_rfc3339_seconds(time);
    let name = certificate.name();
    match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                format!(
                    "the certificate of {name} expired at {}",
                    at(certificate.valid_until())
                )
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => format!(
                "the certificate of {name} is not valid until {}; check that the clocks are \
                 synchronized",
                at(certificate.valid_from())
            ),
            CertificateError::UnknownIssuer => format!(
                "the certificate of {name} is not signed by the CA that the members trust \
                 (their --tls-ca)"
            ),
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                format!(
                    "the certificate of {name} is for servers only and cannot authenticate a client"
                )
            }
            other => format!("the certificate of {name} is invalid: {other}"),
        },
        other => format!("the certificate of {name} is invalid: {other}"),
    }
}

/// Client certificate verifier that only checks possession of the private key. Chain verification
/// is deferred to [`Tls::verify_caller`].
#[derive(Debug)]
struct DeferredVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for DeferredVerifier {
    fn offer_client_auth(&self) -> bool {
        true
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
