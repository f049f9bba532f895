//! Tests that plans, applies and reviews omit the files that their stack stores.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anneal_client::v1::{self, stacks_client::StacksClient, submit_chunk::Chunk};
use anneal_test_harness::Anneal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

use super::{Team, User, host_variables};

const BYTES: u64 = 2 << 20;

/// An argument names the file, so the stack has a working directory.
const MAIN: &str = r#"
variable "size" { default = 1 }
resource "terraform_data" "app" { input = [var.size, filesha256("app.zip"), "app.zip"] }
output "digest" { value = terraform_data.app.output[1] }
"#;

/// Relays connections to `target`. Returns the relay's address, and a count of the bytes sent.
async fn relay(target: String) -> (String, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let sent = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&sent);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let member = TcpStream::connect(&target).await.unwrap();
            let (mut requests, mut to_client) = client.into_split();
            let (mut responses, mut to_member) = member.into_split();
            tokio::spawn(async move { copy(&mut responses, &mut to_client).await });
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length @ 1..) = requests.read(&mut buffer).await {
                    counter.fetch_add(length as u64, Ordering::Relaxed);
                    let _ = to_member.write_all(&buffer[..length]).await;
                }
            });
        }
    });
    (address, sent)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_changed_files_are_uploaded() {
    let team = Team::start(1);
    let (address, sent) = relay(team.cluster.endpoints()).await;
    let mut variables = host_variables(&team.host);
    variables.push(("ANNEAL_TOKEN".into(), team.ann.token.clone()));
    let ann = User {
        anneal: Anneal::against(&address, team.cluster.dir()).with_variables(variables),
        token: String::new(),
    };
    let has_sent_file = || sent.swap(0, Ordering::Relaxed) > BYTES;
    let digest = || ann.json("output --stack app digest");
    team.write("app/main.tf", MAIN);
    team.write("app/app.zip", &"a".repeat(BYTES as usize));
    ann.ok("apply app --yes");
    assert!(has_sent_file());
    let first = digest();

    ann.ok("apply app --yes --var size=2");
    let id = ann.request("app --var size=3");
    team.approve_and_apply(&id);
    assert!(!has_sent_file());
    assert_eq!(digest(), first);

    team.write("app/app.zip", &"b".repeat(BYTES as usize));
    ann.ok("apply app --yes");
    assert!(has_sent_file());
    assert_ne!(digest(), first);
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_gives_no_access_to_the_file_of_another_stack() {
    let team = Team::start(1);
    team.write("app/main.tf", MAIN);
    team.write("app/app.zip", "content");
    team.ann.ok("apply app --yes");
    let digest = blake3::hash(b"content").as_bytes().to_vec();
    let address = format!("http://{}", team.cluster.endpoints());
    let mut stacks = StacksClient::connect(address).await.unwrap();

    for (namespace, name, is_stored) in [
        ("", "app", true),
        ("", "web", false),
        ("other", "app", false),
    ] {
        let request = v1::FindStoredFilesRequest {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            digests: vec![digest.clone().into()],
        };
        let found = stacks
            .find_stored_files(request)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(found.digests.len(), usize::from(is_stored));

        let whole = v1::SubmitWhole {
            header: Some(v1::SubmitHeader {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                verb: v1::Verb::Up.into(),
                configuration: Some(v1::Configuration::default()),
                ..Default::default()
            }),
            texts: vec![v1::TextPart {
                kind: v1::text_part::Kind::File.into(),
                name: "app.zip".to_owned(),
                size: 7,
                stored_digest: digest.clone().into(),
                ..Default::default()
            }],
        };
        let chunk = Some(Chunk::Whole(whole));
        let preview = stacks
            .preview(tokio_stream::once(v1::SubmitChunk { chunk }))
            .await;
        let is_refused = preview.is_err_and(|status| status.message().contains("does not store"));
        assert_eq!(is_refused, !is_stored);
    }
}

#[test]
fn one_apply_replaces_all_damaged_files() {
    let team = Team::start(1);
    team.write("app/main.tf", MAIN);
    team.write("app/app.zip", &"a".repeat(BYTES as usize));
    team.write("app/lib.zip", &"b".repeat(BYTES as usize));
    team.ann.ok("apply app --yes");
    let stored = ["a", "b"].map(|letter| {
        let name = blake3::hash(letter.repeat(BYTES as usize).as_bytes());
        let data_dir = team.cluster.members[0].data_dir();
        data_dir.join(format!("files/plain/{name}"))
    });
    for path in &stored {
        assert!(path.exists());
        std::fs::write(path, "").unwrap();
    }
    team.ann.ok("apply app --yes");
    assert_eq!(
        stored.map(|path| path.metadata().unwrap().len()),
        [BYTES; 2]
    );
}
