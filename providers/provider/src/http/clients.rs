//! The ways to HTTP servers: whose certificates are trusted, and which calls go past the proxies.

use std::env;
use std::fs;
use std::sync::{Arc, LazyLock};

use reqwest::{Client, ClientBuilder};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore, crypto::ring};

use crate::failure::{Failure, FailureClass};

/// Name certificates to trust in place of the system's, as for OpenSSL.
const NAMED_BY: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
/// The beginning of a certificate's text.
const PEM: &str = "-----BEGIN ";

/// Whom this process trusts, as of its first call: the certificates of the system, or those that are named in their place.
static TRUSTED: LazyLock<Trusted> = LazyLock::new(Trusted::by_this_system);

/// For health checks, which ask this host as a rule. A proxy would answer for itself.
pub(crate) static PROBES: LazyLock<Client> = LazyLock::new(|| {
    let client = trusting(&TRUSTED.roots).no_proxy();
    client.build().expect("its settings are constants")
});

struct Trusted {
    roots: Arc<RootCertStore>,
    /// Why there are none, if there are none.
    missing: Option<String>,
}

impl Trusted {
    fn by_this_system() -> Self {
        let mut roots = RootCertStore::empty();
        let found = rustls_native_certs::load_native_certs();
        // Each store has some that nobody can read.
        roots.add_parsable_certificates(found.certs);
        let named_by = NAMED_BY
            .into_iter()
            .find(|name| env::var_os(name).is_some());
        let missing = match named_by.filter(|_| roots.is_empty()) {
            Some(name) => {
                let why = found.errors.first().map(ToString::to_string);
                let why = why.unwrap_or_else(|| "there is no certificate".to_owned());
                Some(format!("{name} names none that can be used: {why}"))
            }
            None => {
                if roots.is_empty() {
                    // Small containers have no store at all.
                    roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
                }
                None
            }
        };
        Self {
            roots: Arc::new(roots),
            missing,
        }
    }
}

/// Those that trust whom this system trusts.
static OWN: LazyLock<Clients> = LazyLock::new(|| Clients::trusting(&TRUSTED.roots));

/// Clients that differ only in whether they heed `HTTP_PROXY` and its like.
#[derive(Clone)]
pub(super) struct Clients {
    through_proxies: Client,
    direct: Client,
}

impl Clients {
    /// Those that trust whom this system trusts, and the certificates in this file, or in this text, if there is one.
    pub(super) fn with(ca_file: Option<&str>) -> Result<Self, Failure> {
        let Some(ca_file) = ca_file else {
            return Ok(OWN.clone());
        };
        let wrong = |why: String| Failure::refused(format!("property `ca_file`: {why}"));
        let pem = if ca_file.trim_start().starts_with(PEM) {
            ca_file.as_bytes().to_vec()
        } else {
            // It may be put there a little later.
            fs::read(ca_file).map_err(|error| {
                let message = format!("cannot read the `ca_file` {ca_file}: {error}");
                Failure::nothing_done(FailureClass::Transient, message)
            })?
        };
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
        let certificates = certificates.map_err(|error| wrong(error.to_string()))?;
        if certificates.is_empty() {
            return Err(wrong("there is no certificate in it (PEM)".to_owned()));
        }
        let mut roots = RootCertStore::clone(&TRUSTED.roots);
        for certificate in certificates {
            roots
                .add(certificate)
                .map_err(|error| wrong(error.to_string()))?;
        }
        Ok(Self::trusting(&Arc::new(roots)))
    }

    fn trusting(roots: &Arc<RootCertStore>) -> Self {
        // A redirect may turn a change into a read, so it is an answer like any other.
        let client = || trusting(roots).redirect(reqwest::redirect::Policy::none());
        let built = |client: ClientBuilder| client.build().expect("its settings are constants");
        Self {
            through_proxies: built(client()),
            direct: built(client().no_proxy()),
        }
    }

    /// The one for a URL. What is on this very host, a proxy would look for on its own.
    pub(super) fn to(&self, url: &str) -> &Client {
        if is_this_host(url) {
            &self.direct
        } else {
            &self.through_proxies
        }
    }
}

/// The client for a URL that no resource names: it trusts whom this system trusts.
pub fn client_for(url: &str) -> Client {
    OWN.to(url).clone()
}

/// Has all TLS of this process use one implementation. Several are built in, and rustls ends a process that has not said which.
pub fn choose_tls() {
    // Fails if it was said before.
    let _ = ring::default_provider().install_default();
}

fn trusting(roots: &Arc<RootCertStore>) -> ClientBuilder {
    let provider = Arc::new(ring::default_provider());
    let mut tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring knows them all")
        .with_root_certificates(Arc::clone(roots))
        .with_no_client_auth();
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // A kept connection may close under a request, and then nobody knows whether that was taken.
    Client::builder()
        .pool_max_idle_per_host(0)
        .tls_backend_preconfigured(tls)
}

/// What to do about a certificate that is not trusted.
pub(super) fn advice() -> String {
    let missing = TRUSTED.missing.as_ref().map(|why| format!(" ({why})"));
    format!(
        "its authority is not among those that this engine trusts{}: add it to the system's (update-ca-certificates) and start \
         the engine anew, or name it in `ca_file`",
        missing.unwrap_or_default()
    )
}

fn is_this_host(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else {
        return false;
    };
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_start_matches('[').trim_end_matches(']');
    match address.parse::<std::net::IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_asked_for_this_very_host() {
        for url in [
            "http://127.0.0.1:80/x",
            "http://127.8.9.1",
            "https://[::1]:443/",
            "http://[::ffff:127.0.0.1]/",
            "http://0.0.0.0:8080/",
            "http://localhost:8080",
            "http://api.localhost/",
        ] {
            assert!(is_this_host(url), "{url}");
        }
        for url in ["http://10.0.0.1/", "http://localhost.example/", "x"] {
            assert!(!is_this_host(url), "{url}");
        }
    }

    #[test]
    fn a_file_without_a_certificate_is_refused_in_words() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("ca.pem");
        let refused = || Clients::with(file.to_str()).err().unwrap();
        assert_eq!(refused().class, FailureClass::Transient);
        fs::write(&file, "nothing").unwrap();
        let failure = refused();
        assert_eq!(failure.class, FailureClass::Permanent);
        assert!(failure.message.contains("no certificate"), "{failure}");
    }
}
