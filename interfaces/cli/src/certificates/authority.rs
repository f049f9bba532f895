//! The cluster's certificate authority (CA): creates the CA certificate and signs other
//! certificates.

use std::sync::Arc;
use std::time::Duration;

use anneal_output::exit::{Failure, Outcome};
use anneal_x509::Identity;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _, SerialNumber, date_time_ymd,
};
use rustls::RootCertStore;
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use crate::certificates::pair::{CertificateFiles, IssuedCertificate};
use crate::certificates::subject::CertificateSubject;
use crate::certificates::{describe, now, pem};

/// Seconds by which the start of the validity period is backdated, to tolerate clock skew.
const BACKDATE_SECONDS: i64 = 5 * 60;
const DAY: i64 = 86_400;

/// Creates a self-signed CA certificate that is valid for `days` days.
pub(crate) fn create_ca(name: &str, days: u32) -> Outcome<IssuedCertificate> {
    let key = new_key()?;
    let mut parameters = parameters(name, now() + i64::from(days) * DAY);
    // Path length 0: the CA may sign member and client certificates, but no intermediate CAs.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = parameters.self_signed(&key).map_err(creation_error)?;
    to_issued(&certificate, &key)
}

/// An existing CA, loaded together with its private key.
pub(crate) struct Authority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    /// Expiry of the CA certificate, in seconds since the Unix epoch.
    pub not_after: i64,
}

impl Authority {
    /// Loads the CA from `files` and verifies that the CA can sign certificates.
    pub(crate) fn read(files: &CertificateFiles) -> Outcome<Self> {
        let (path, key_path) = (files.certificate.display(), files.key.display());
        let key = std::fs::read_to_string(&files.key)
            .map_err(|error| Failure::new(format!("cannot read {key_path}: {error}")))?;
        let key = KeyPair::from_pem(&key).map_err(|_| {
            Failure::with_hint(
                format!("{key_path} does not contain a supported private key"),
                "the key must be unencrypted PKCS #8, starting with BEGIN PRIVATE KEY",
            )
        })?;
        let public = key.subject_public_key_info();
        // During a CA rotation the file holds both CA certificates, so select the certificate that
        // matches the key.
        let certificate = pem::read_certificates(&files.certificate)?
            .into_iter()
            .find(|certificate| certificate.identity.public_key == public)
            .ok_or_else(|| {
                Failure::new(format!(
                    "the key {key_path} does not match the certificate {path}"
                ))
            })?;
        let identity = &certificate.identity;
        if !identity.is_authority {
            return Err(Failure::new(format!(
                "{path} is not a CA certificate and cannot sign other certificates"
            )));
        }
        if identity.not_after <= now() {
            return Err(Failure::with_hint(
                format!("{path} {}", describe::validity(identity, now())),
                "certificates signed by this CA are no longer accepted either; create a new \
                 CA with `anneal tls ca --dir DIR` and reissue all certificates",
            ));
        }
        Ok(Self {
            not_after: identity.not_after,
            issuer: Issuer::from_ca_cert_der(&certificate.der, key).map_err(creation_error)?,
            certificate: certificate.der,
        })
    }

    /// Issues a certificate that is valid for `days` days, or until the CA expires if that is
    /// sooner.
    pub(crate) fn sign(
        &self,
        holder: &CertificateSubject,
        days: u32,
    ) -> Outcome<IssuedCertificate> {
        let key = new_key()?;
        let not_after = self.not_after.min(now() + i64::from(days) * DAY);
        let mut parameters = parameters(&holder.name, not_after);
        parameters.subject_alt_names = holder.alt_names().map_err(creation_error)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = holder.usages();
        parameters.use_authority_key_identifier_extension = true;
        let certificate = parameters
            .signed_by(&key, &self.issuer)
            .map_err(creation_error)?;
        self.verify(certificate.der())?;
        to_issued(&certificate, &key)
    }

    /// Checks that a certificate that this CA has just signed passes TLS verification. Verification
    /// can fail if the CA was created with another tool, for example because of name constraints.
    fn verify(&self, certificate: &CertificateDer<'_>) -> Outcome {
        let mut roots = RootCertStore::empty();
        let checked = roots.add(self.certificate.clone()).and_then(|()| {
            #[expect(
                deprecated,
                reason = "the replacement, aws-lc-rs, takes minutes to compile"
            )]
            let provider = Arc::new(ring::default_provider());
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = verifier
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
            verifier.verify_client_cert(certificate, &[], UnixTime::now())
        });
        checked.map(drop).map_err(|error| {
            Failure::with_hint(
                format!("members would reject the certificate signed by this CA: {error}"),
                "create a compatible CA with `anneal tls ca`",
            )
        })
    }
}

/// Returns the parameters common to all issued certificates: common name, serial number and
/// validity period.
fn parameters(name: &str, not_after: i64) -> CertificateParams {
    let time = |seconds: i64| {
        date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    };
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.serial_number = Some(serial_number());
    parameters.not_before = time(now() - BACKDATE_SECONDS);
    parameters.not_after = time(not_after);
    parameters
}

/// Generates a random, positive serial number of fixed length.
fn serial_number() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    SerialNumber::from(bytes.to_vec())
}

fn new_key() -> Outcome<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(creation_error)
}

fn to_issued(certificate: &rcgen::Certificate, key: &KeyPair) -> Outcome<IssuedCertificate> {
    let identity = Identity::from_der(certificate.der())
        .map_err(|error| Failure::new(format!("cannot create a certificate: {error}")))?;
    Ok(IssuedCertificate {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
        identity,
    })
}

fn creation_error(error: rcgen::Error) -> Failure {
    Failure::new(format!("cannot create a certificate: {error}"))
}
