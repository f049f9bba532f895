//! The files of TLS, read.
//!
//! Knows nothing of who uses them.

use std::path::Path;

use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::cli::Tls;
use crate::exit::{Failure, Outcome};

/// What the files hold, as PEM.
pub(crate) struct Pem {
    /// The authority that signed the other side's certificate.
    pub(crate) ca: Vec<u8>,
    /// This side's certificate, and its key; none for a client that has a token instead.
    pub(crate) own: Option<(Vec<u8>, Vec<u8>)>,
}

impl Pem {
    /// Reads those that are named.
    pub(crate) fn read(tls: &Tls) -> Outcome<Option<Self>> {
        match (&tls.tls_ca, &tls.tls_cert, &tls.tls_key) {
            (None, None, None) => Ok(None),
            (Some(ca), None, None) => Ok(Some(Self {
                ca: file(ca)?,
                own: None,
            })),
            (Some(ca), Some(cert), Some(key)) => Ok(Some(Self {
                ca: file(ca)?,
                own: Some((file(cert)?, file(key)?)),
            })),
            _ => Err(incomplete()),
        }
    }

    /// For the client side of connections.
    pub(crate) fn for_client(self) -> ClientTlsConfig {
        anneal_provider::choose_tls();
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.ca));
        match self.own {
            Some((cert, key)) => tls.identity(Identity::from_pem(cert, key)),
            None => tls,
        }
    }
}

/// Some of the files are named, and some are not.
pub(crate) fn incomplete() -> Failure {
    Failure::Usage(
        "mutual TLS needs all three of --tls-ca, --tls-cert and --tls-key; with a token, --tls-ca alone".into(),
    )
}

fn file(path: &Path) -> Outcome<Vec<u8>> {
    std::fs::read(path)
        .map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))
}
