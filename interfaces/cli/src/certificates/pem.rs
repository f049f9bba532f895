//! Certificates and keys, read from files of any maker.

use std::io::ErrorKind;
use std::path::Path;

use anneal_node::access::certificate::Identity;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::exit::{Failure, Outcome};

/// A certificate, and what it says.
pub(crate) struct Certificate {
    /// Its bytes.
    pub(crate) der: CertificateDer<'static>,
    /// What it says.
    pub(crate) identity: Identity,
}

/// What a private key is to a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Key {
    /// There is no such file.
    Missing,
    /// There is one, but no key that can be read: why.
    Unreadable(String),
    /// It is a key, with this public one.
    Public(Vec<u8>),
}

/// The certificates of a file: at least one.
pub(crate) fn certificates(path: &Path) -> Outcome<Vec<Certificate>> {
    let shown = path.display();
    let bytes = std::fs::read(path)
        .map_err(|error| Failure::refused(format!("cannot read {shown}: {error}")))?;
    let sections = CertificateDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    let mut found =
        sections.map_err(|error| Failure::refused(format!("{shown} is damaged: {error}")))?;
    if found.is_empty() && PrivateKeyDer::from_pem_slice(&bytes).is_ok() {
        return Err(Failure::refused(format!(
            "{shown} is a private key, and has no certificate in it"
        )));
    }
    if found.is_empty() {
        // Some tools write the bytes as they are.
        found.push(CertificateDer::from(bytes));
    }
    let read = |der: CertificateDer<'static>| match Identity::from_der(&der) {
        Ok(identity) => Ok(Certificate { der, identity }),
        Err(error) => Err(Failure::refused(format!("{shown}: {error}"))),
    };
    found.into_iter().map(read).collect()
}

/// The key in a file, as TLS would take it.
pub(crate) fn key(path: &Path) -> Key {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Key::Missing,
        Err(error) => return Key::Unreadable(error.to_string()),
    };
    let Ok(der) = PrivateKeyDer::from_pem_slice(&bytes) else {
        return Key::Unreadable("it holds no key in PEM, or one with a password".into());
    };
    let key = any_supported_type(&der).ok();
    match key.as_ref().and_then(|key| key.public_key()) {
        Some(public) => Key::Public(public.as_ref().to_vec()),
        None => Key::Unreadable("it is of a kind that can't be used here".into()),
    }
}
