//! Performs a mutual TLS handshake over loopback, as members and clients do.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, Stream,
};

/// Runs a TLS handshake. `server` and `client` name the certificate that each side presents, and
/// `name` is the expected server name. If both sides fail, returns the client's error.
pub(crate) fn run(tls: &Path, server: &str, client: &str, name: &str) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address");
    let server_side = server_config(tls, server);
    let server = thread::spawn(move || -> Result<(), String> {
        let (mut socket, _) = listener.accept().map_err(to_message)?;
        let mut connection = ServerConnection::new(server_side).map_err(to_message)?;
        let mut stream = Stream::new(&mut connection, &mut socket);
        let mut greeting = [0; 5];
        stream.read_exact(&mut greeting).map_err(to_message)?;
        stream.write_all(&greeting).map_err(to_message)
    });
    let client_result = connect(
        client_config(tls, client),
        name,
        TcpStream::connect(address).expect("a connection"),
    );
    let server_side = server.join().expect("no panic");
    client_result.and(server_side)
}

fn connect(config: Arc<ClientConfig>, name: &str, mut socket: TcpStream) -> Result<(), String> {
    let name = ServerName::try_from(name.to_owned()).map_err(to_message)?;
    let mut connection = ClientConnection::new(config, name).map_err(to_message)?;
    let mut stream = Stream::new(&mut connection, &mut socket);
    stream.write_all(b"hello").map_err(to_message)?;
    let mut echo = [0; 5];
    stream.read_exact(&mut echo).map_err(to_message)?;
    assert_eq!(&echo, b"hello");
    Ok(())
}

#[expect(
    deprecated,
    reason = "the replacement, aws-lc-rs, takes minutes to compile"
)]
fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn server_config(tls: &Path, name: &str) -> Arc<ServerConfig> {
    let provider = crypto_provider();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(tls), provider.clone());
    let (certificates, key) = identity(tls, name);
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier.build().expect("a valid CA certificate"))
        .with_single_cert(certificates, key);
    Arc::new(config.expect("the key matches the certificate"))
}

fn client_config(tls: &Path, name: &str) -> Arc<ClientConfig> {
    let (certificates, key) = identity(tls, name);
    let config = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots(tls))
        .with_client_auth_cert(certificates, key);
    Arc::new(config.expect("the key matches the certificate"))
}

fn roots(tls: &Path) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(tls.join("ca.crt")).expect("a file") {
        roots
            .add(certificate.expect("a certificate"))
            .expect("a valid CA certificate");
    }
    Arc::new(roots)
}

fn identity(tls: &Path, name: &str) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
    let certificate = CertificateDer::from_pem_file(tls.join(format!("{name}.crt")));
    let key = PrivateKeyDer::from_pem_file(tls.join(format!("{name}.key")));
    (
        vec![certificate.expect("a certificate")],
        key.expect("a key"),
    )
}

fn to_message(error: impl ToString) -> String {
    error.to_string()
}
