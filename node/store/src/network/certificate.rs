//! What a certificate says of its holder, read from its bytes.
//!
//! Does no I/O, and checks neither signatures nor times: a certificate that came over a connection was checked by TLS.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use sha2::{Digest as _, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

/// What a certificate says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The common name of the subject, if it has one; the first, if it has several.
    pub common_name: Option<String>,
    /// The URIs among the subject's alternative names. Anneal's identities are such: `anneal:member`, `anneal:viewer/shop`.
    pub uris: Vec<String>,
    /// The host names among them.
    pub dns_names: Vec<String>,
    /// The IP addresses among them.
    pub addresses: Vec<IpAddr>,
    /// From when on it is valid, in seconds since 1970.
    pub not_before: i64,
    /// Until when it is valid, in seconds since 1970.
    pub not_after: i64,
    /// Whether a server may show it. One that doesn't say what it is for may be shown by both sides.
    pub for_servers: bool,
    /// Whether a client may show it.
    pub for_clients: bool,
    /// Whether it may sign other certificates.
    pub is_authority: bool,
    /// The public key with its algorithm (SubjectPublicKeyInfo), as DER.
    pub public_key: Vec<u8>,
    /// The SHA-256 of the certificate's DER bytes, in lower-case hexadecimal: as people know it.
    pub fingerprint: String,
    /// The same of what its authority has signed (`TBSCertificate`). By this it is revoked: whoever has a certificate can write the
    /// signature in another way that is as good, and it must not pass for another certificate then.
    pub signed: String,
}

/// Why bytes tell nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(String);

impl Identity {
    /// Reads one certificate, encoded as DER.
    ///
    /// # Errors
    /// If the bytes are not exactly one certificate, or if its names or uses are damaged or there twice: half an identity could be
    /// taken for a whole one.
    pub fn from_der(der: &[u8]) -> Result<Self, Unreadable> {
        let (rest, certificate) = X509Certificate::from_der(der)
            .map_err(|_| Unreadable("this is no certificate, or a damaged one".into()))?;
        if !rest.is_empty() {
            return Err(Unreadable("more bytes follow the certificate".into()));
        }
        let usage = certificate.extended_key_usage().map_err(damaged)?;
        let constraints = certificate.basic_constraints().map_err(damaged)?;
        let mut identity = Self {
            common_name: common_name(&certificate),
            uris: Vec::new(),
            dns_names: Vec::new(),
            addresses: Vec::new(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            for_servers: usage.as_ref().is_none_or(|usage| usage.value.server_auth),
            for_clients: usage.as_ref().is_none_or(|usage| usage.value.client_auth),
            is_authority: constraints.is_some_and(|constraints| constraints.value.ca),
            public_key: certificate.public_key().raw.to_vec(),
            fingerprint: digest_of(der),
            signed: digest_of(certificate.tbs_certificate.as_ref()),
        };
        if let Some(names) = certificate.subject_alternative_name().map_err(damaged)? {
            for name in &names.value.general_names {
                identity.add(name)?;
            }
        }
        Ok(identity)
    }

    /// Whose it is, for people.
    pub fn name(&self) -> &str {
        self.common_name
            .as_deref()
            .unwrap_or("somebody without a name")
    }

    /// From when on it is valid.
    pub fn begins(&self) -> SystemTime {
        since_1970(self.not_before)
    }

    /// Until when.
    pub fn ends(&self) -> SystemTime {
        since_1970(self.not_after)
    }

    fn add(&mut self, name: &GeneralName<'_>) -> Result<(), Unreadable> {
        match name {
            GeneralName::URI(uri) => self.uris.push((*uri).to_owned()),
            GeneralName::DNSName(name) => self.dns_names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => self.addresses.push(address(bytes)?),
            GeneralName::Invalid(..) => {
                return Err(Unreadable("a name in the certificate is damaged".into()));
            }
            // Mail addresses and the like name nobody here.
            _ => {}
        }
        Ok(())
    }
}

fn since_1970(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
}

fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn address(bytes: &[u8]) -> Result<IpAddr, Unreadable> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .map_err(|_| Unreadable("an address in the certificate is damaged".into()))
}

fn digest_of(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn damaged(error: X509Error) -> Unreadable {
    Unreadable(format!("the certificate is damaged: {error}"))
}
