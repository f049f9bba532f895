//! TLS certificates and encryption keys for a test cluster. They are generated as an administrator
//! would generate them, and can be rotated while the cluster runs.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use anneal_client::Client;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::{Anneal, Variables, binary};

/// Name in the client certificate.
const CLIENT: &str = "tester";

/// Certificate and key files of a cluster. All members share a single certificate.
#[derive(Debug)]
pub struct Credentials {
    /// The `anneal` binary that issues the certificates.
    anneal: PathBuf,
    dir: PathBuf,
    hosts: Vec<String>,
    /// Number of encryption keys generated so far.
    keys: AtomicU32,
}

impl Credentials {
    /// Generates credentials in the new directory `dir`, with a member certificate that is valid
    /// for `hosts`.
    pub fn generate(dir: &Path, hosts: Vec<String>) -> Self {
        Self::generate_with(binary(), dir, hosts)
    }

    /// Like [`Self::generate`], but runs the given `anneal` binary.
    pub fn generate_with(anneal: &Path, dir: &Path, hosts: Vec<String>) -> Self {
        let credentials = Self {
            anneal: anneal.to_owned(),
            dir: dir.to_owned(),
            hosts,
            keys: AtomicU32::new(0),
        };
        fs::create_dir(dir).expect("failed to create the credentials directory");
        credentials.tls(&["ca"]);
        credentials.tls(&["client", CLIENT, "--role", "admin"]);
        credentials.tls(&credentials.member_args(&[]));
        credentials.new_key();
        credentials
    }

    fn tls(&self, arguments: &[&str]) {
        let dir = self.dir.to_string_lossy();
        let all = [&["tls"], arguments, &["--dir", &dir]].concat();
        Anneal::in_dir(&self.dir).with_binary(&self.anneal).ok(&all);
    }

    fn member_args<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let hosts = self.hosts.iter().map(String::as_str);
        ["member"]
            .into_iter()
            .chain(hosts)
            .chain(more.iter().copied())
            .collect()
    }

    fn file(&self, name: &str) -> String {
        self.dir.join(name).to_string_lossy().into_owned()
    }

    /// Replaces the member certificate with a newly issued certificate.
    pub fn renew_certificate(&self) {
        self.tls(&self.member_args(&["--renew"]));
    }

    /// Prepends a new encryption key to the key file. Old keys are kept because members that are
    /// currently down still need them.
    pub fn new_key(&self) {
        let number = self.keys.fetch_add(1, Ordering::Relaxed);
        let path = self.dir.join("encryption.key");
        let before = fs::read_to_string(&path).unwrap_or_default();
        let key = format!("{number:032}");
        fs::write(&path, format!("{key}\n{before}"))
            .expect("failed to write the encryption key file");
    }

    /// Returns the path of the certificate authority's certificate.
    pub fn ca_file(&self) -> String {
        self.file("ca.crt")
    }

    /// Returns the path of the encryption key file.
    pub fn encryption_key_file(&self) -> String {
        self.file("encryption.key")
    }

    /// Returns the TLS and encryption flags for starting a member.
    pub fn flags(&self) -> Vec<String> {
        let host = &self.hosts[0];
        let files = [
            ("--tls-ca", self.file("ca.crt")),
            ("--tls-cert", self.file(&format!("{host}.crt"))),
            ("--tls-key", self.file(&format!("{host}.key"))),
            ("--encryption-key-file", self.encryption_key_file()),
        ];
        let flags = files.into_iter();
        flags
            .flat_map(|(flag, file)| [flag.to_owned(), file])
            .collect()
    }

    /// Returns the environment variables that make the CLI use the client certificate.
    pub fn variables(&self) -> Variables {
        let variable = |name: &str, file: String| (format!("ANNEAL_TLS_{name}"), file);
        vec![
            variable("CA", self.file("ca.crt")),
            variable("CERT", self.file(&format!("{CLIENT}.crt"))),
            variable("KEY", self.file(&format!("{CLIENT}.key"))),
        ]
    }

    fn client_tls_config(&self) -> ClientTlsConfig {
        let read = |file_name: &str| {
            fs::read(self.dir.join(file_name)).expect("failed to read a generated TLS file")
        };
        let identity = Identity::from_pem(
            read(&format!("{CLIENT}.crt")),
            read(&format!("{CLIENT}.key")),
        );
        ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read("ca.crt")))
            .identity(identity)
    }
}

/// Endpoints and TLS settings for connecting to a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConnector {
    /// Comma-separated member addresses (`HOST:PORT`).
    pub endpoints: String,
    tls: Option<ClientTlsConfig>,
}

impl ClusterConnector {
    /// Creates a connector for `endpoints` that uses TLS if `credentials` are given.
    pub fn new(endpoints: String, credentials: Option<&Credentials>) -> Self {
        let tls = credentials.map(Credentials::client_tls_config);
        Self { endpoints, tls }
    }

    /// Returns a connector for a single member, with the same TLS settings.
    #[must_use]
    pub fn at(&self, member: &str) -> Self {
        Self {
            endpoints: member.to_owned(),
            tls: self.tls.clone(),
        }
    }

    /// Builds a client with the given deadline for each call.
    ///
    /// # Errors
    ///
    /// Returns an error if the endpoints are invalid.
    pub fn client(&self, deadline: Duration) -> Result<Client, String> {
        let builder = Client::builder(&self.endpoints).map_err(|error| error.to_string())?;
        let builder = builder.call_deadline(deadline);
        let builder = match &self.tls {
            Some(tls) => builder.tls(tls.clone()),
            None => builder,
        };
        builder.build().map_err(|error| error.to_string())
    }

    /// Opens a raw gRPC channel, for calls that the client library does not expose. The connector
    /// must have a single endpoint.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails.
    pub async fn connect(&self) -> Result<Channel, tonic::transport::Error> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{}", self.endpoints))?;
        let endpoint = match &self.tls {
            Some(tls) => endpoint.tls_config(tls.clone())?,
            None => endpoint,
        };
        endpoint.connect().await
    }
}
