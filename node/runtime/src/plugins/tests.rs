//! Tests plugin downloads between members.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_proto::peer::v1::programs_client::ProgramsClient;
use anneal_provider_core::{Hosts, PluginDownload, PluginPeers, Provider};
use anneal_store::network::Addressee;
use async_trait::async_trait;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint, Server};

use super::{download, serve};

/// A fake plugin host with a single plugin file.
struct SinglePluginHost(PathBuf);

#[async_trait]
impl Hosts for SinglePluginHost {
    async fn choose(&self, _: &str, _: &str, _: Option<&Value>) -> Result<Value, String> {
        Err("not supported by this fake".to_owned())
    }

    async fn names(&self, _: &Value) -> Result<Vec<String>, String> {
        Err("not supported by this fake".to_owned())
    }

    async fn types(&self, _: &Value, _: &[&str]) -> Result<Arc<dyn Provider>, String> {
        Err("not supported by this fake".to_owned())
    }

    fn borrow_from(&self, _: Arc<dyn PluginPeers>) {}

    async fn here(&self, _: &str, _: &str) -> Result<Option<Value>, String> {
        Ok(Some(json!("one")))
    }

    async fn file(&self, chosen: &Value) -> Result<Option<PathBuf>, String> {
        Ok((*chosen == json!("one")).then(|| self.0.clone()))
    }

    fn forget_calls(&self, _: &Path, _: &dyn Fn(&str) -> bool) -> io::Result<()> {
        Ok(())
    }

    fn provider(&self) -> Arc<dyn Provider> {
        unreachable!("not supported by this fake")
    }
}

fn member(member_id: u64) -> Addressee {
    Addressee {
        cluster_id: "c0ffee".to_owned(),
        member_id,
    }
}

/// Starts a server that offers the plugin file, and returns a client for the server.
async fn start_server(program: &Path) -> ProgramsClient<Channel> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let hosts: Arc<dyn Hosts> = Arc::new(SinglePluginHost(program.to_owned()));
    let server = Server::builder().add_service(serve::server(member(1), Some(hosts)));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    ProgramsClient::new(endpoint.connect().await.unwrap())
}

fn wanted<'a>(chosen: &'a Value, sha256: &'a str) -> PluginDownload<'a> {
    PluginDownload {
        chosen,
        sha256,
        bytes_max: 2_000_000,
    }
}

fn sha256(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns plugin contents that span several chunks and end in a partial chunk.
fn plugin_bytes() -> Vec<u8> {
    (0..1_000_003_u32).map(|at| (at % 251) as u8).collect()
}

#[tokio::test]
async fn partial_download_resumes_from_another_member() {
    let dir = tempfile::tempdir().unwrap();
    let (file, destination) = (dir.path().join("program"), dir.path().join("copy"));
    let bytes = plugin_bytes();
    let digest = sha256(&bytes);
    std::fs::write(&file, &bytes).unwrap();
    let client = start_server(&file).await;
    let one = json!("one");
    let longer = [&bytes[..], b"more"].concat();
    for partial in [
        &bytes[..300_000],
        b"of a member that has something else",
        &longer,
    ] {
        std::fs::write(&destination, partial).unwrap();
        download::download_from(
            client.clone(),
            &member(1),
            wanted(&one, &digest),
            &destination,
        )
        .await
        .unwrap();
        assert!(std::fs::read(&destination).unwrap() == bytes);
    }

    let other = json!("another");
    let missing = download::download_from(
        client.clone(),
        &member(1),
        wanted(&other, &digest),
        &destination,
    )
    .await;
    assert_eq!(missing.unwrap_err().code(), Code::NotFound);
    let misaddressed =
        download::download_from(client, &member(2), wanted(&one, &digest), &destination).await;
    assert_eq!(misaddressed.unwrap_err().code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn corrupt_download_is_discarded() {
    let dir = tempfile::tempdir().unwrap();
    let (file, destination) = (dir.path().join("program"), dir.path().join("copy"));
    std::fs::write(&file, plugin_bytes()).unwrap();
    let client = start_server(&file).await;
    let one = json!("one");
    let digest = sha256(b"the program");
    let small = PluginDownload {
        bytes_max: 500_000,
        ..wanted(&one, &digest)
    };
    for wanted in [wanted(&one, &digest), small] {
        let wrong = download::download_from(client.clone(), &member(1), wanted, &destination).await;
        assert_eq!(wrong.unwrap_err().code(), Code::DataLoss);
        assert_eq!(std::fs::read(&destination).unwrap(), b"");
    }
}
