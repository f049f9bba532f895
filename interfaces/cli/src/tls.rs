//! Loads the client's TLS files.

use std::path::Path;

use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::cli::TlsArgs;
use crate::exit::{Failure, Outcome};

/// The PEM contents of the TLS files.
pub(crate) struct ClientPem {
    /// CA certificates used to verify the member.
    pub(crate) ca: Vec<u8>,
    /// The client's certificate and key, or `None` if the client authenticates with a token.
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl ClientPem {
    /// Reads the files given by the TLS flags. Returns `None` if no TLS flag is set.
    pub(crate) fn read(tls: &TlsArgs) -> Outcome<Option<Self>> {
        match (&tls.tls_ca, &tls.tls_cert, &tls.tls_key) {
            (None, None, None) => Ok(None),
            (Some(ca), None, None) => Ok(Some(Self {
                ca: read_file(ca)?,
                identity: None,
            })),
            (Some(ca), Some(cert), Some(key)) => Ok(Some(Self {
                ca: read_file(ca)?,
                identity: Some((read_file(cert)?, read_file(key)?)),
            })),
            _ => Err(incomplete()),
        }
    }

    /// Builds the client TLS configuration.
    pub(crate) fn into_client_config(self) -> ClientTlsConfig {
        anneal_provider_core::choose_tls();
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.ca));
        match self.identity {
            Some((cert, key)) => tls.identity(Identity::from_pem(cert, key)),
            None => tls,
        }
    }
}

/// Returns the usage error for an incomplete set of TLS flags.
pub(crate) fn incomplete() -> Failure {
    Failure::Usage(
        "mutual TLS requires --tls-ca, --tls-cert and --tls-key; with a token, pass only --tls-ca"
            .into(),
    )
}

fn read_file(path: &Path) -> Outcome<Vec<u8>> {
    std::fs::read(path)
        .map_err(|error| Failure::new(format!("cannot read {}: {error}", path.display())))
}
