//! Parses the identity fields of an X.509 certificate.
//!
//! This crate performs no I/O and verifies neither signatures nor validity periods. The TLS layer
//! verifies certificates that are received over a connection.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use sha2::{Digest as _, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

/// The identity fields of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The first common name of the subject, if any.
    pub common_name: Option<String>,
    /// Subject alternative names of type URI. Anneal encodes roles as URIs such as `anneal:member`
    /// and `anneal:viewer/shop`.
    pub uris: Vec<String>,
    /// Subject alternative names of type DNS name.
    pub dns_names: Vec<String>,
    /// Subject alternative names of type IP address.
    pub addresses: Vec<IpAddr>,
    /// Start of the validity period, in seconds since the Unix epoch.
    pub not_before: i64,
    /// End of the validity period, in seconds since the Unix epoch.
    pub not_after: i64,
    /// Whether the certificate is valid for server authentication. A certificate without an
    /// extended key usage is valid for both servers and clients.
    pub for_servers: bool,
    /// Whether the certificate is valid for client authentication.
    pub for_clients: bool,
    /// Whether this is a CA certificate.
    pub is_authority: bool,
    /// The DER-encoded `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// SHA-256 of the DER-encoded certificate in lower-case hexadecimal, which is the conventional
    /// fingerprint.
    pub fingerprint: String,
    /// SHA-256 of the signed part of the certificate (`TBSCertificate`) in lower-case hexadecimal.
    ///
    /// Revocation uses this digest because signatures are malleable: the holder could re-encode the
    /// signature to obtain an equally valid certificate with a different fingerprint.
    pub tbs_digest: String,
}

/// An error from parsing a certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateParseError(String);

impl Identity {
    /// Parses a single DER-encoded certificate.
    ///
    /// # Errors
    ///
    /// Returns an error if `der` is not exactly one certificate, or if a name or key usage
    /// extension is malformed or duplicated. Such extensions are not skipped, because a partial
    /// identity could be mistaken for a complete one.
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateParseError> {
        let (rest, certificate) = X509Certificate::from_der(der).map_err(|_| {
            CertificateParseError("the data is not a valid X.509 certificate".into())
        })?;
        if !rest.is_empty() {
            return Err(CertificateParseError(
                "unexpected trailing bytes after the certificate".into(),
            ));
        }
        let usage = certificate.extended_key_usage().map_err(malformed)?;
        let constraints = certificate.basic_constraints().map_err(malformed)?;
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
            fingerprint: sha256_hex(der),
            tbs_digest: sha256_hex(certificate.tbs_certificate.as_ref()),
        };
        if let Some(names) = certificate.subject_alternative_name().map_err(malformed)? {
            for name in &names.value.general_names {
                identity.add_alternative_name(name)?;
            }
        }
        Ok(identity)
    }

    /// Returns the common name, or a placeholder if the certificate has none.
    pub fn name(&self) -> &str {
        self.common_name.as_deref().unwrap_or("an unnamed subject")
    }

    /// Returns the start of the validity period.
    pub fn valid_from(&self) -> SystemTime {
        from_unix_seconds(self.not_before)
    }

    /// Returns the end of the validity period.
    pub fn valid_until(&self) -> SystemTime {
        from_unix_seconds(self.not_after)
    }

    fn add_alternative_name(
        &mut self,
        name: &GeneralName<'_>,
    ) -> Result<(), CertificateParseError> {
        match name {
            GeneralName::URI(uri) => self.uris.push((*uri).to_owned()),
            GeneralName::DNSName(name) => self.dns_names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => self.addresses.push(parse_ip_address(bytes)?),
            GeneralName::Invalid(..) => {
                return Err(CertificateParseError(
                    "the certificate contains a malformed subject alternative name".into(),
                ));
            }
            // Other name types, such as email addresses, are not used for identification.
            _ => {}
        }
        Ok(())
    }
}

fn from_unix_seconds(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
}

fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn parse_ip_address(bytes: &[u8]) -> Result<IpAddr, CertificateParseError> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .map_err(|_| {
            CertificateParseError("the certificate contains a malformed IP address".into())
        })
}

fn sha256_hex(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn malformed(error: X509Error) -> CertificateParseError {
    CertificateParseError(format!("malformed certificate: {error}"))
}
