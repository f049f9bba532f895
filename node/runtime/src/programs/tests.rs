//! A program on its way from one member to another.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_proto::peer::v1::programs_client::ProgramsClient;
use anneal_provider::{Hosts, Lenders, Provider, Wanted};
use anneal_store::network::Addressee;
use async_trait::async_trait;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint, Server};

use super::{borrow, lend};

/// Has one program.
struct One(PathBuf);

#[async_trait]
impl Hosts for One {
    async fn choose(&self, _: &str, _: &str, _: Option<&Value>) -> Result<Value, String> {
        Err("it only lends".to_owned())
    }

    async fn names(&self, _: &Value) -> Result<Vec<String>, String> {
        Err("it only lends".to_owned())
    }

    async fn types(&self, _: &Value, _: &[&str]) -> Result<Arc<dyn Provider>, String> {
        Err("it only lends".to_owned())
    }

    fn borrow_from(&self, _: Arc<dyn Lenders>) {}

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
        unreachable!("it only lends")
    }
}

fn member(member_id: u64) -> Addressee {
    Addressee {
        cluster_id: "c0ffee".to_owned(),
        member_id,
    }
}

/// A member that has the program.
async fn lender(program: &Path) -> ProgramsClient<Channel> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let hosts: Arc<dyn Hosts> = Arc::new(One(program.to_owned()));
    let server = Server::builder().add_service(lend::server(member(1), Some(hosts)));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    ProgramsClient::new(endpoint.connect().await.unwrap())
}

fn wanted<'a>(chosen: &'a Value, sha256: &'a str) -> Wanted<'a> {
    Wanted {
        chosen,
        sha256,
        bytes_max: 2_000_000,
    }
}

fn sha256(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// More than one part, and no whole number of them.
fn program() -> Vec<u8> {
    (0..1_000_003_u32).map(|at| (at % 251) as u8).collect()
}

#[tokio::test]
async fn what_one_member_has_begun_to_send_another_goes_on_with() {
    let dir = tempfile::tempdir().unwrap();
    let (file, into) = (dir.path().join("program"), dir.path().join("copy"));
    let bytes = program();
    let digest = sha256(&bytes);
    std::fs::write(&file, &bytes).unwrap();
    let client = lender(&file).await;
    let one = json!("one");
    let longer = [&bytes[..], b"more"].concat();
    for begun in [
        &bytes[..300_000],
        b"of a member that has something else",
        &longer,
    ] {
        std::fs::write(&into, begun).unwrap();
        borrow::take(client.clone(), &member(1), wanted(&one, &digest), &into)
            .await
            .unwrap();
        assert!(std::fs::read(&into).unwrap() == bytes);
    }

    let other = json!("another");
    let nowhere = borrow::take(client.clone(), &member(1), wanted(&other, &digest), &into).await;
    assert_eq!(nowhere.unwrap_err().code(), Code::NotFound);
    let not_meant = borrow::take(client, &member(2), wanted(&one, &digest), &into).await;
    assert_eq!(not_meant.unwrap_err().code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn what_is_not_the_program_leaves_nothing_to_the_next_member() {
    let dir = tempfile::tempdir().unwrap();
    let (file, into) = (dir.path().join("program"), dir.path().join("copy"));
    std::fs::write(&file, program()).unwrap();
    let client = lender(&file).await;
    let one = json!("one");
    let digest = sha256(b"the program");
    let small = Wanted {
        bytes_max: 500_000,
        ..wanted(&one, &digest)
    };
    for wanted in [wanted(&one, &digest), small] {
        let wrong = borrow::take(client.clone(), &member(1), wanted, &into).await;
        assert_eq!(wrong.unwrap_err().code(), Code::DataLoss);
        assert_eq!(std::fs::read(&into).unwrap(), b"");
    }
}
