use super::*;

fn header(name: &str) -> v1::SubmitChunk {
    let header = v1::SubmitHeader {
        name: name.to_owned(),
        ..Default::default()
    };
    v1::SubmitChunk {
        chunk: Some(Chunk::Header(header)),
    }
}

fn part(kind: Kind, name: &str, offset: u64, data: impl Into<Bytes>) -> v1::SubmitChunk {
    let part = v1::TextPart {
        kind: kind.into(),
        name: name.to_owned(),
        data: data.into(),
        offset,
        ..Default::default()
    };
    v1::SubmitChunk {
        chunk: Some(Chunk::Text(part)),
    }
}

fn receive(chunks: Vec<v1::SubmitChunk>) -> Result<ReceivedSubmission, SubmitError> {
    let mut receiver = SubmissionReceiver::new(Arc::default(), Claim::unbounded());
    for chunk in chunks {
        receiver.push(chunk)?;
    }
    let bytes = receiver.bytes as u64;
    let end = Chunk::End(v1::SubmitEnd { bytes });
    receiver.push(v1::SubmitChunk { chunk: Some(end) })?;
    receiver.finish()
}

#[test]
fn truncated_submission_is_rejected() {
    let mut receiver = SubmissionReceiver::new(Arc::default(), Claim::unbounded());
    receiver.push(header("web")).unwrap();
    receiver
        .push(part(Kind::Template, "t", 0, "resources: {}"))
        .unwrap();
    assert!(matches!(receiver.finish(), Err(SubmitError::Argument(_))));
}

#[test]
fn chunks_are_joined_and_same_named_environments_stay_separate() {
    let received = receive(vec![
        header("web"),
        part(Kind::Template, "t", 0, "ab"),
        part(Kind::Template, "t", 2, "cd"),
        part(Kind::Environment, "e", 0, "1"),
        part(Kind::Environment, "e", 0, "2"),
        part(Kind::File, "f", 0, ""),
    ])
    .unwrap();
    assert_eq!(&*received.document.data, b"abcd");
    assert_eq!(received.environments.len(), 2);
    assert!(received.files["f"].is_empty());
    assert_eq!(received.header.namespace, "default");
}

/// Feeds chunks to a receiver with small limits. Returns the index and error message of the first
/// rejected chunk.
fn first_rejection(chunks: Vec<v1::SubmitChunk>) -> Option<(usize, String)> {
    let limits = Limits {
        text_bytes: 100,
        scalar_bytes: 10,
        ..Limits::default()
    };
    let mut receiver = SubmissionReceiver::new(Arc::new(limits), Claim::unbounded());
    let take = |(index, chunk)| Some((index, receiver.push(chunk).err()?.to_string()));
    (0..).zip(chunks).find_map(take)
}

fn with_announced_size(size: u64, mut chunk: v1::SubmitChunk) -> v1::SubmitChunk {
    if let Some(Chunk::Text(part)) = &mut chunk.chunk {
        part.size = size;
    }
    chunk
}

#[test]
fn first_byte_over_a_limit_is_rejected() {
    let text = |kind, name: &str, offset, length| part(kind, name, offset, vec![b'x'; length]);
    let fits = vec![
        header("web"),
        text(Kind::Template, "t", 0, 60),
        text(Kind::Template, "t", 60, 40),
        text(Kind::Environment, "e", 0, 90),
        text(Kind::File, "f", 0, 10),
    ];
    assert_eq!(first_rejection(fits.clone()), None);
    for (chunk, flag, subject) in [
        (
            text(Kind::Template, "t", 100, 1),
            TEMPLATE_FLAG,
            "template `t`",
        ),
        (
            text(Kind::Environment, "e", 0, 101),
            TEMPLATE_FLAG,
            "environment `e`",
        ),
        (
            text(Kind::File, "f", 0, 11),
            "--max-scalar-bytes",
            "file `f`",
        ),
    ] {
        let mut chunks = fits[..3].to_vec();
        chunks.push(chunk);
        let (index, message) =
            first_rejection(chunks).expect("the oversized chunk should be rejected");
        assert_eq!(index, 3, "{message}");
        assert!(
            message.starts_with(subject) && message.contains(flag),
            "{message}"
        );
    }
    let mut together = fits;
    together.push(text(Kind::File, "g", 0, 1));
    let (index, message) =
        first_rejection(together).expect("the oversized submission should be rejected");
    assert!(index == 5 && message.contains("together"), "{message}");
}

#[test]
fn announced_size_is_checked_before_data_arrives() {
    let first = with_announced_size(1_000, part(Kind::Template, "t", 0, "x"));
    let (index, message) =
        first_rejection(vec![header("web"), first]).expect("the announced size should be rejected");
    assert!(
        index == 1 && message.contains("(actual size: 1000 bytes)"),
        "{message}"
    );
    let fits = with_announced_size(4, part(Kind::Template, "t", 0, "ab"));
    let rest = part(Kind::Template, "t", 2, "cd");
    let received = receive(vec![header("web"), fits, rest]).unwrap();
    assert_eq!(&*received.document.data, b"abcd");
}

#[test]
fn missing_chunk_is_detected() {
    let chunks = vec![
        header("web"),
        part(Kind::Template, "t", 0, "ab"),
        part(Kind::Template, "t", 3, "d"),
    ];
    assert!(matches!(receive(chunks), Err(SubmitError::Argument(_))));
    assert!(matches!(
        receive(vec![part(Kind::Template, "t", 0, "")]),
        Err(SubmitError::Argument(_))
    ));
    assert!(matches!(
        receive(vec![header("web")]),
        Err(SubmitError::Argument(_))
    ));
}

#[test]
fn stack_names_follow_heat_rules() {
    for good in ["a", "Web-1.2_x"] {
        assert!(check_name("stack name", good).is_ok(), "{good}");
    }
    let long = "a".repeat(256);
    for bad in ["", "1a", "-a", "a b", "a/b", "ä", long.as_str()] {
        assert!(check_name("stack name", bad).is_err(), "{bad}");
    }
}

#[test]
fn buffers_are_joined_in_order() {
    let sizes = [PIECE_BYTES / 2, PIECE_BYTES, 3, PIECE_BYTES + 1, 0, 7];
    let mut chunks = vec![header("web")];
    let mut text = Vec::new();
    for (size, letter) in sizes.into_iter().zip(b'a'..) {
        let data = vec![letter; size];
        chunks.push(part(
            Kind::Template,
            "web.yaml",
            text.len() as u64,
            data.clone(),
        ));
        text.extend(data);
    }
    assert_eq!(&*receive(chunks).unwrap().document.data, text);
}

#[test]
fn request_id_must_be_uuid_v7() {
    assert!(request_id(&Uuid::now_v7().to_string()).is_ok());
    assert!(request_id(&Uuid::new_v4().to_string()).is_err());
    assert!(request_id("").is_err());
}

#[test]
fn document_that_release_0_5_adds_to_a_partial_plan_is_ignored() {
    let header = v1::SubmitHeader {
        name: "web".to_owned(),
        verb: v1::Verb::Up.into(),
        configuration: Some(v1::Configuration {
            refresh_only: true,
            ..Default::default()
        }),
        ..Default::default()
    };
    let chunk = Some(Chunk::Header(header));
    let guard = part(Kind::VersionGuard, "-refresh-only", 0, "");
    let received = receive(vec![v1::SubmitChunk { chunk }, guard]);
    assert!(received.unwrap().files.is_empty());
}

#[test]
fn digest_replaces_only_a_whole_file_of_a_configuration() {
    let start = |configuration: Option<v1::Configuration>, part: &v1::TextPart| {
        let header = v1::SubmitHeader {
            name: "web".to_owned(),
            configuration,
            ..Default::default()
        };
        let mut receiver = SubmissionReceiver::new(Arc::default(), Claim::unbounded());
        for chunk in [Chunk::Header(header), Chunk::Text(part.clone())] {
            receiver.push(v1::SubmitChunk { chunk: Some(chunk) })?;
        }
        Ok::<_, SubmitError>(receiver)
    };
    let omitted = v1::TextPart {
        kind: Kind::File.into(),
        name: "f".to_owned(),
        size: 2,
        stored_digest: "digest".into(),
        ..Default::default()
    };
    assert!(start(None, &omitted).is_err());
    let edits: [fn(&mut v1::TextPart); 4] = [
        |part| part.data = "ab".into(),
        |part| part.size = 0,
        |part| part.size = u64::MAX,
        |part| part.set_kind(Kind::TerraformState),
    ];
    for edit in edits {
        let mut part = omitted.clone();
        edit(&mut part);
        assert!(start(Some(Default::default()), &part).is_err(), "{part:?}");
    }

    let mut receiver = start(Some(Default::default()), &omitted).unwrap();
    assert_eq!(receiver.omitted_files().unwrap().1[0].digest, "digest");
    receiver.supply(vec![b"ab".to_vec()]);
    assert!(receiver.omitted_files().is_none());
    assert!(receiver.push(part(Kind::File, "f", 2, "c")).is_err());
}
