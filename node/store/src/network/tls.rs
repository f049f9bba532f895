//! A member's certificates: read from their files, again when these have changed, and used on both sides of connections.
//!
//! A caller may show a certificate or none. One that is not to be believed does not end the connection: whoever shows it is told
//! why, in words, by the first call.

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
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject as _},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use super::{certificate::Identity, roles::Roles};

/// What both sides speak.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// A certificate that whoever shows it has the key of.
#[derive(Clone, Debug)]
pub enum Shown {
    /// The authority has signed it, and it holds.
    Good(Identity),
    /// It is not to be believed, and why.
    Bad(String),
}

/// Files with the certificates of a member, PEM.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// Whom to trust.
    pub ca: PathBuf,
    /// This member's certificate, and those between it and the authority.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Why certificates can't be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {path}: {why}")]
pub struct TlsError {
    /// The file.
    pub path: String,
    /// What is wrong, and what to do.
    pub why: String,
}

/// The certificates of one member; clones share them.
#[derive(Clone)]
pub struct Tls {
    files: TlsFiles,
    /// Certificates without a word of who they are for are taken for members' and administrators'.
    any_certificate: bool,
    loaded: Arc<RwLock<Arc<Loaded>>>,
    /// Digests of certificates that the cluster has revoked, as this member knows them.
    revoked: Arc<RwLock<HashSet<String>>>,
}

struct Loaded {
    texts: [Vec<u8>; 3],
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    callers: Arc<dyn ClientCertVerifier>,
    own: Identity,
    authorities: Vec<Identity>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// They can't be read, don't fit together, or are not those of a member.
    pub fn read(files: TlsFiles, any_certificate: bool) -> Result<Self, TlsError> {
        let loaded = Loaded::read(&files, any_certificate)?;
        Ok(Self {
            files,
            any_certificate,
            loaded: Arc::new(RwLock::new(Arc::new(loaded))),
            revoked: Arc::default(),
        })
    }

    /// Reads them again. Connections that are open go on; new ones have the new certificates. Whether there were any.
    ///
    /// # Errors
    /// As [`read`](Self::read); what was there before stays in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        if self.now().texts == texts(&self.files)? {
            return Ok(false);
        }
        let loaded = Arc::new(Loaded::read(&self.files, self.any_certificate)?);
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(true)
    }

    fn now(&self) -> Arc<Loaded> {
        let loaded = self.loaded.read();
        Arc::clone(&loaded.unwrap_or_else(PoisonError::into_inner))
    }

    /// For the listener.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.now().server)
    }

    /// For calls to other members.
    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.now().client)
    }

    /// What to think of a chain of certificates that a caller has shown, the key of which it has.
    pub fn judge(&self, chain: &[CertificateDer<'_>]) -> Option<Shown> {
        let (first, between) = chain.split_first()?;
        let certificate = match Identity::from_der(first) {
            Ok(certificate) => certificate,
            Err(why) => return Some(Shown::Bad(why.to_string())),
        };
        let callers = Arc::clone(&self.now().callers);
        Some(
            match callers.verify_client_cert(first, between, UnixTime::now()) {
                Ok(_) => Shown::Good(certificate),
                Err(error) => Shown::Bad(in_words(&error, &certificate)),
            },
        )
    }

    /// Whoever answers has to be a member: a client's certificate may be good for a server too.
    ///
    /// # Errors
    /// It is none.
    pub(crate) fn check_member(&self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        let first = chain.first().ok_or("it has shown no certificate")?;
        let certificate = Identity::from_der(first).map_err(|error| error.to_string())?;
        let roles = Roles::of(&certificate)?;
        let name = certificate.name();
        let revoked = self.revoked.read().unwrap_or_else(PoisonError::into_inner);
        if revoked.contains(&certificate.signed) {
            return Err(format!("the certificate of {name} was revoked"));
        }
        match roles.is_member || (self.any_certificate && roles.grants.is_empty()) {
            true => Ok(()),
            false => Err(format!("the certificate of {name} is not a member's")),
        }
    }

    /// Says which certificates were revoked, also for calls to other members.
    pub fn set_revoked(&self, digests: HashSet<String>) {
        *self.revoked.write().unwrap_or_else(PoisonError::into_inner) = digests;
    }

    /// Files of which a certificate ends, with whose it is and when; the first to end first.
    pub fn ends(&self) -> Vec<(&Path, String, SystemTime)> {
        let now = self.now();
        let end = |file, it: &Identity| (file, it.name().to_owned(), it.ends());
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

fn texts(files: &TlsFiles) -> Result<[Vec<u8>; 3], TlsError> {
    let read = |path: &Path| fs::read(path).map_err(|error| unusable(path, error));
    Ok([
        read(&files.ca)?,
        read(&files.certificate)?,
        read(&files.key)?,
    ])
}

impl Loaded {
    fn read(files: &TlsFiles, any_certificate: bool) -> Result<Self, TlsError> {
        let texts = texts(files)?;
        let [ca, certificate, key] = &texts;
        let authorities = certificates(&files.ca, ca)?;
        let chain = certificates(&files.certificate, certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key);
        let key = key.map_err(|_| unusable(&files.key, "it has no private key"))?;

        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            let added = roots.add(authority.clone());
            added.map_err(|error| unusable(&files.ca, error))?;
        }
        let roots = Arc::new(roots);
        let callers = WebPkiClientVerifier::builder(Arc::clone(&roots)).build();
        let callers = callers.map_err(|error| unusable(&files.ca, error))?;
        let own = Identity::from_der(&chain[0]);
        let own = own.map_err(|error| unusable(&files.certificate, error))?;
        check_own(&own, any_certificate).map_err(|why| unusable(&files.certificate, why))?;
        // What other members would say of it, told here and now. An end that has come is told by them: files may be replaced.
        match callers.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()) {
            Err(error) if !is_of_time(&error) => {
                return Err(unusable(&files.certificate, in_words(&error, &own)));
            }
            _ => {}
        }

        let mismatch = |error| match error {
            Error::InconsistentKeys(_) => {
                unusable(&files.key, "it is not the key of the certificate")
            }
            error => unusable(&files.certificate, error),
        };
        let server = ServerConfig::builder()
            .with_client_cert_verifier(Arc::new(Undecided(Arc::clone(&callers))))
            .with_single_cert(chain.clone(), key.clone_key());
        let mut server = server.map_err(mismatch)?;
        server.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
        let client = ClientConfig::builder()
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key);
        let mut client = client.map_err(mismatch)?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        let authorities = authorities.iter().map(|it| Identity::from_der(it));
        let authorities = authorities.collect::<Result<_, _>>();
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            callers,
            own,
            authorities: authorities.map_err(|error| unusable(&files.ca, error))?,
            texts,
        })
    }
}

/// Whether other members will take it for one.
fn check_own(own: &Identity, any_certificate: bool) -> Result<(), String> {
    let make = "`anneal tls member HOST` makes one";
    if !own.for_servers {
        return Err(format!(
            "this certificate is for clients only, and a member needs one for members: {make}"
        ));
    }
    if Roles::of(own)?.is_member || any_certificate {
        return Ok(());
    }
    Err(format!(
        "this certificate does not say that it is a member's: {make}. As long as a cluster has such certificates, start all its \
         members with --any-certificate"
    ))
}

fn certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|error| unusable(path, format!("it is no PEM file: {error}")))?;
    match all.is_empty() {
        true => Err(unusable(path, "it has no certificate")),
        false => Ok(all),
    }
}

fn unusable(path: &Path, why: impl fmt::Display) -> TlsError {
    TlsError {
        path: path.display().to_string(),
        why: why.to_string(),
    }
}

fn is_of_time(error: &Error) -> bool {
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

/// What is wrong with a certificate, for whoever has it.
fn in_words(error: &Error, certificate: &Identity) -> String {
    let at = |time: SystemTime| humantime::format_rfc3339_seconds(time);
    let name = certificate.name();
    match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                format!(
                    "the certificate of {name} ended at {}",
                    at(certificate.ends())
                )
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => format!(
                "the certificate of {name} begins at {}: do the clocks differ?",
                at(certificate.begins())
            ),
            CertificateError::UnknownIssuer => format!(
                "the certificate of {name} is not signed by the authority that members trust (their --tls-ca)"
            ),
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                format!("the certificate of {name} is for servers only")
            }
            other => format!("the certificate of {name} can't be used: {other}"),
        },
        other => format!("the certificate of {name} can't be used: {other}"),
    }
}

/// Lets every certificate pass whose key the caller has. What it is worth is decided by [`Tls::judge`].
#[derive(Debug)]
struct Undecided(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for Undecided {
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
