//! Reads certificates and private keys from files, including files created by other tools.

use std::io::ErrorKind;
use std::path::Path;

use anneal_output::exit::{Failure, Outcome};
use anneal_x509::Identity;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A certificate and its parsed identity.
pub(crate) struct Certificate {
    pub der: CertificateDer<'static>,
    pub identity: Identity,
}

/// Result of loading the private key that accompanies a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyStatus {
    /// The key file does not exist.
    Missing,
    /// The file exists but contains no usable key. Holds the reason.
    Unreadable(String),
    /// The key is valid. Holds the corresponding public key.
    Public(Vec<u8>),
}

/// Reads all certificates from a PEM or DER file. The result is never empty.
pub(crate) fn read_certificates(path: &Path) -> Outcome<Vec<Certificate>> {
    let display_path = path.display();
    let bytes = std::fs::read(path)
        .map_err(|error| Failure::new(format!("cannot read {display_path}: {error}")))?;
    let sections = CertificateDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    let mut found = sections
        .map_err(|error| Failure::new(format!("{display_path} is not valid PEM: {error}")))?;
    if found.is_empty() && PrivateKeyDer::from_pem_slice(&bytes).is_ok() {
        return Err(Failure::new(format!(
            "{display_path} contains a private key but no certificate"
        )));
    }
    if found.is_empty() {
        // No PEM sections were found, so try the contents as raw DER.
        found.push(CertificateDer::from(bytes));
    }
    let read = |der: CertificateDer<'static>| match Identity::from_der(&der) {
        Ok(identity) => Ok(Certificate { der, identity }),
        Err(error) => Err(Failure::new(format!("{display_path}: {error}"))),
    };
    found.into_iter().map(read).collect()
}

/// Loads a private key in the same way as the TLS library does.
pub(crate) fn read_key(path: &Path) -> KeyStatus {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return KeyStatus::Missing,
        Err(error) => return KeyStatus::Unreadable(error.to_string()),
    };
    let Ok(der) = PrivateKeyDer::from_pem_slice(&bytes) else {
        return KeyStatus::Unreadable("the file contains no unencrypted PEM key".into());
    };
    let key = any_supported_type(&der).ok();
    match key.as_ref().and_then(|key| key.public_key()) {
        Some(public) => KeyStatus::Public(public.as_ref().to_vec()),
        None => KeyStatus::Unreadable("unsupported key type".into()),
    }
}
