//! The authority of a cluster: its own certificate, and what it signs.

use std::sync::Arc;
use std::time::Duration;

use anneal_node::access::certificate::Identity;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _, SerialNumber, date_time_ymd,
};
use rustls::RootCertStore;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use super::holder::Holder;
use super::pair::Pair;
use super::{now, pem, words};
use crate::exit::{Failure, Outcome};

/// A certificate is valid from a little before it was made on: clocks differ.
const BEFORE: i64 = 5 * 60;
const DAY: i64 = 86_400;

/// A certificate and its key that were just made.
pub(crate) struct Made {
    /// As PEM.
    pub(crate) certificate: String,
    /// As PEM (PKCS #8).
    pub(crate) key: String,
    /// The names, identities and dates in the certificate.
    pub(crate) identity: Identity,
}

/// Makes a new authority.
pub(crate) fn found(name: &str, days: u32) -> Outcome<Made> {
    let key = new_key()?;
    let mut parameters = parameters(name, now() + i64::from(days) * DAY);
    // This authority signs members and clients, and no further authorities.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = parameters.self_signed(&key).map_err(cannot_make)?;
    made(&certificate, &key)
}

/// An authority that exists already, with its key.
pub(crate) struct Authority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    /// Until when it is valid, in seconds since 1970.
    pub(crate) ends: i64,
}

impl Authority {
    /// Reads it, and checks that it can sign.
    pub(crate) fn read(files: &Pair) -> Outcome<Self> {
        let (path, key_path) = (files.certificate.display(), files.key.display());
        let key = std::fs::read_to_string(&files.key)
            .map_err(|error| Failure::refused(format!("cannot read {key_path}: {error}")))?;
        let key = KeyPair::from_pem(&key).map_err(|_| {
            Failure::refused_with(
                format!("{key_path} holds no key that can be used here"),
                "it has to begin with BEGIN PRIVATE KEY (PKCS #8), without a password",
            )
        })?;
        let public = key.subject_public_key_info();
        // While one authority takes over from another, the file holds both.
        let certificate = pem::certificates(&files.certificate)?
            .into_iter()
            .find(|certificate| certificate.identity.public_key == public)
            .ok_or_else(|| Failure::refused(format!("{key_path} is not the key of {path}")))?;
        let identity = &certificate.identity;
        if !identity.is_authority {
            return Err(Failure::refused(format!(
                "{path} is not the certificate of an authority: it can't sign others"
            )));
        }
        if identity.not_after <= now() {
            return Err(Failure::refused_with(
                format!("{path} {}", words::end(identity, now())),
                "what it signed is no longer accepted either: make a new authority with `anneal tls ca --dir DIR`, and new \
                 certificates for all",
            ));
        }
        Ok(Self {
            ends: identity.not_after,
            issuer: Issuer::from_ca_cert_der(&certificate.der, key).map_err(cannot_make)?,
            certificate: certificate.der,
        })
    }

    /// Makes a certificate for so many days, or until the authority's own ends.
    pub(crate) fn sign(&self, holder: &Holder, days: u32) -> Outcome<Made> {
        let key = new_key()?;
        let ends = self.ends.min(now() + i64::from(days) * DAY);
        let mut parameters = parameters(&holder.name, ends);
        parameters.subject_alt_names = holder.names().map_err(cannot_make)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = holder.usages();
        parameters.use_authority_key_identifier_extension = true;
        let certificate = parameters
            .signed_by(&key, &self.issuer)
            .map_err(cannot_make)?;
        self.check(certificate.der())?;
        made(&certificate, &key)
    }

    /// Authorities of other makers may have names or limits that what was signed here doesn't keep to.
    fn check(&self, certificate: &CertificateDer<'_>) -> Outcome {
        let mut roots = RootCertStore::empty();
        let checked = roots.add(self.certificate.clone()).and_then(|()| {
            let provider = Arc::new(default_provider());
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = verifier
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
            verifier.verify_client_cert(certificate, &[], UnixTime::now())
        });
        checked.map(drop).map_err(|error| {
            Failure::refused_with(
                format!("members would not accept what this authority signs here: {error}"),
                "`anneal tls ca` makes one that they do accept",
            )
        })
    }
}

/// Every certificate made here has these: a common name, a serial number, and the time in which it is valid.
fn parameters(name: &str, ends: i64) -> CertificateParams {
    let time = |seconds: i64| {
        date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    };
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.serial_number = Some(serial_number());
    parameters.not_before = time(now() - BEFORE);
    parameters.not_after = time(ends);
    parameters
}

/// Random, positive and of one length.
fn serial_number() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    SerialNumber::from(bytes.to_vec())
}

fn new_key() -> Outcome<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(cannot_make)
}

fn made(certificate: &rcgen::Certificate, key: &KeyPair) -> Outcome<Made> {
    let identity = Identity::from_der(certificate.der())
        .map_err(|error| Failure::refused(format!("cannot make a certificate: {error}")))?;
    Ok(Made {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
        identity,
    })
}

fn cannot_make(error: rcgen::Error) -> Failure {
    Failure::refused(format!("cannot make a certificate: {error}"))
}
