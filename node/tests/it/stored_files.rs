//! Tests of the file store in running members: membership changes, backups and reviews.

use std::{fs, path::Path, sync::Arc};

use anneal_client::{Client, NewToken, PlanOptions, Text, v1};
use anneal_node::{
    Config, Member, backup,
    files::{
        Bundle, FileId,
        references::{BUNDLE_RECORD_SUFFIX, BundleReference},
    },
    member::{self, KeySource},
};
use anneal_statemachine::{
    command::CommandKind,
    record::{RecordKey, RecordKind, RecordWrite},
};
use anneal_test_support::eventually_async;
use tokio::task::block_in_place;

use crate::{
    cluster::{config, propose, start, until_leading, until_voters},
    service::{TestServer, id, up, values},
};

const CONTENT: &[u8] = b"correct-horse-battery-staple";

/// Makes the state refer to a bundle, as a review does.
async fn refer_to(member: &Member, id: FileId) {
    let write = RecordWrite {
        key: RecordKey {
            kind: RecordKind::Plan,
            namespace: "default".into(),
            name: Arc::from(format!("{id}{BUNDLE_RECORD_SUFFIX}")),
        },
        value: Some(BundleReference { id, bytes: 0 }.encode()),
        expected_version: None,
    };
    let command = CommandKind::WriteRecords {
        request: None,
        writes: vec![write],
        audit: None,
    };
    propose(&[member], command).await;
}

/// Commits a bundle with one file and a listing in several parts, and makes the state refer to it.
async fn store(member: &Member, mut content: &[u8]) -> FileId {
    let files = member.replica().files();
    let id = block_in_place(|| {
        let bundle = Bundle {
            files: [files.put(&mut content).unwrap()].into(),
            data: (0..50_000_u32).flat_map(u32::to_le_bytes).collect(),
            ..Bundle::default()
        };
        files.commit(&bundle).unwrap()
    });
    refer_to(member, id).await;
    id
}

fn has(member: &Member, content: &[u8]) -> bool {
    member.replica().files().contains(FileId::of(content))
}

async fn assert_has_content(config: Config, bundle: FileId) {
    let member = start(config).await;
    let (files, mut read) = (member.replica().files().clone(), Vec::new());
    for id in block_in_place(|| files.bundle(bundle))
        .unwrap()
        .files
        .keys()
    {
        block_in_place(|| files.copy_to(*id, &mut read)).unwrap();
    }
    assert_eq!(read, CONTENT);
    drop(files);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn files_reach_new_voters_and_learners_and_outlive_their_writer() {
    let root = tempfile::tempdir().unwrap();
    let first = start(config(&root.path().join("1"), &[])).await;
    until_leading(first.replica()).await;
    store(&first, b"before").await;

    let second = start(config(&root.path().join("2"), &[first.address()])).await;
    until_voters(first.replica(), 2).await;
    assert!(has(&second, b"before"), "a promotion waits for the files");
    let mut learner = config(&root.path().join("3"), &[first.address()]);
    learner.learner = true;
    let learner = start(learner).await;
    store(&first, b"after").await;
    assert!(has(&second, b"after"), "a commit waits for a quorum");

    first.replica().transfer_leader(None).await.unwrap();
    until_leading(second.replica()).await;
    // A file that no member has must not block the removal.
    refer_to(&second, FileId::of(b"lost")).await;
    let removed = first.replica().member_id();
    second.replica().remove(removed).await.unwrap();
    eventually_async("the learner has fetched the files", async || {
        (has(&learner, b"before") && has(&learner, b"after")).then_some(())
    })
    .await;
    for member in [first, learner, second] {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_and_recovery_keep_the_files() {
    for key in [None, Some("k".repeat(40))] {
        let root = tempfile::tempdir().unwrap();
        let with_key = |name: &str| Config {
            encryption: key.clone().map(KeySource::Text),
            ..config(&root.path().join(name), &[])
        };
        let original = start(with_key("original")).await;
        until_leading(original.replica()).await;
        let bundle = store(&original, CONTENT).await;
        refer_to(&original, FileId::of(b"lost")).await;
        let file = root.path().join("backup");
        let bytes = back_up(&original, &file).await;
        original.shutdown().await.unwrap();

        let is_readable = bytes.windows(CONTENT.len()).any(|part| part == CONTENT);
        assert_eq!(is_readable, key.is_none());
        let head = backup::inspect(&file).unwrap();
        assert_eq!((head.stored_files, head.missing_files), (13, 1));
        let (restored, recovered) = (with_key("restored"), with_key("original"));
        member::restore(&file, &restored, "test").await.unwrap();
        assert_has_content(restored, bundle).await;
        member::recover(&recovered, "test").await.unwrap();
        assert_has_content(recovered, bundle).await;
    }
}

async fn back_up(member: &Member, file: &Path) -> Vec<u8> {
    let client = Client::connect(member.address()).unwrap();
    let (mut backup, mut bytes) = (client.backup().await.unwrap(), Vec::new());
    while let Some(data) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&data);
    }
    fs::write(file, &bytes).unwrap();
    bytes
}

async fn operator(server: &TestServer, name: &str) -> Client {
    let token = NewToken::generate();
    let grant = v1::Grant {
        role: "operator".into(),
        ..Default::default()
    };
    let request = id();
    let created = server
        .client
        .create_token(&request, &token, name, vec![grant], None);
    created.await.unwrap();
    let builder = Client::builder(server.member.address()).unwrap();
    builder.token(token.text()).unwrap().build().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn review_above_16_mib_stays_out_of_the_log_and_is_applied() {
    let server = TestServer::new().await;
    let (ann, ben) = (
        operator(&server, "ann").await,
        operator(&server, "ben").await,
    );
    let mut submission = up("web", &values(1));
    let large = |name: &str| Text::new(name, name.repeat(9 << 20));
    submission.files = vec![large("a"), large("b")];
    let request = submission.review_request(&PlanOptions::default());
    let created = ann.create_review(&id(), request).await.unwrap();
    let review = created.review.unwrap();
    let replica = server.member.replica();
    let logged = replica.read(|state| {
        let records = state.records(RecordKind::Plan, None);
        records.map(|(_, it)| it.value.len()).sum::<usize>()
    });
    assert!(logged < 1024, "{logged}");
    let usage = || block_in_place(|| replica.files().usage("default").unwrap());
    assert!(usage() > 18 << 20);

    let show = v1::ShowReviewRequest {
        id: review.id.clone(),
        show_secrets: true,
        ..Default::default()
    };
    let shown = ben.show_review(show).await.unwrap();
    assert_eq!(shown.plan, created.plan);
    assert!(shown.sources.iter().any(|it| it.data == large("b").data));
    let approve = v1::DecideReviewRequest {
        id: review.id.clone(),
        ..Default::default()
    };
    ben.approve_review(&id(), approve).await.unwrap();
    let apply = v1::ApplyReviewRequest {
        id: review.id,
        ..Default::default()
    };
    let reply = ann.apply_review(&id(), apply).await.unwrap();
    server.wait_converged("web", &reply).await;
    assert_eq!(usage(), 0);
}
