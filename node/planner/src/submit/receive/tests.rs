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
        size: 0,
    };
    v1::SubmitChunk {
        chunk: Some(Chunk::Text(part)),
    }
}

fn receive(chunks: Vec<v1::SubmitChunk>) -> Result<Received, Refused> {
    let mut receiver = Receiver::new(Arc::default(), Claim::unbounded());
    for chunk in chunks {
        receiver.take(chunk)?;
    }
    let bytes = receiver.bytes as u64;
    let end = Chunk::End(v1::SubmitEnd { bytes });
    receiver.take(v1::SubmitChunk { chunk: Some(end) })?;
    receiver.end()
}

#[test]
fn a_submission_that_was_cut_off_is_refused() {
    let mut receiver = Receiver::new(Arc::default(), Claim::unbounded());
    receiver.take(header("web")).unwrap();
    receiver
        .take(part(Kind::Template, "t", 0, "resources: {}"))
        .unwrap();
    assert!(matches!(receiver.end(), Err(Refused::Argument(_))));
}

#[test]
fn parts_become_texts_and_two_environments_of_one_name_stay_two() {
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

/// Takes chunks until one is refused, with small bounds; how many were taken, and what was said.
fn refused_at(chunks: Vec<v1::SubmitChunk>) -> Option<(usize, String)> {
    let limits = Limits {
        text_bytes: 100,
        scalar_bytes: 10,
        ..Limits::default()
    };
    let mut receiver = Receiver::new(Arc::new(limits), Claim::unbounded());
    let take = |(taken, chunk)| Some((taken, receiver.take(chunk).err()?.to_string()));
    (0..).zip(chunks).find_map(take)
}

fn told(size: u64, mut chunk: v1::SubmitChunk) -> v1::SubmitChunk {
    if let Some(Chunk::Text(part)) = &mut chunk.chunk {
        part.size = size;
    }
    chunk
}

#[test]
fn the_first_byte_too_many_is_refused_and_named() {
    let text = |kind, name: &str, offset, length| part(kind, name, offset, vec![b'x'; length]);
    let fits = vec![
        header("web"),
        text(Kind::Template, "t", 0, 60),
        text(Kind::Template, "t", 60, 40),
        text(Kind::Environment, "e", 0, 90),
        text(Kind::File, "f", 0, 10),
    ];
    assert_eq!(refused_at(fits.clone()), None);
    for (chunk, flag, what) in [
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
        let (taken, said) = refused_at(chunks).expect("too large");
        assert_eq!(taken, 3, "{said}");
        assert!(said.starts_with(what) && said.contains(flag), "{said}");
    }
    let mut together = fits;
    together.push(text(Kind::File, "g", 0, 1));
    let (taken, said) = refused_at(together).expect("too large");
    assert!(taken == 5 && said.contains("together"), "{said}");
}

#[test]
fn what_says_how_large_it_is_is_refused_before_it_has_come() {
    let first = told(1_000, part(Kind::Template, "t", 0, "x"));
    let (taken, said) = refused_at(vec![header("web"), first]).expect("too large");
    assert!(taken == 1 && said.contains("(it has 1000 bytes)"), "{said}");
    let fits = told(4, part(Kind::Template, "t", 0, "ab"));
    let rest = part(Kind::Template, "t", 2, "cd");
    let received = receive(vec![header("web"), fits, rest]).unwrap();
    assert_eq!(&*received.document.data, b"abcd");
}

#[test]
fn a_part_that_was_lost_is_noticed() {
    let chunks = vec![
        header("web"),
        part(Kind::Template, "t", 0, "ab"),
        part(Kind::Template, "t", 3, "d"),
    ];
    assert!(matches!(receive(chunks), Err(Refused::Argument(_))));
    assert!(matches!(
        receive(vec![part(Kind::Template, "t", 0, "")]),
        Err(Refused::Argument(_))
    ));
    assert!(matches!(
        receive(vec![header("web")]),
        Err(Refused::Argument(_))
    ));
}

#[test]
fn stack_names_are_those_of_heat() {
    for good in ["a", "Web-1.2_x"] {
        assert!(check_name("stack name", good).is_ok(), "{good}");
    }
    let long = "a".repeat(256);
    for bad in ["", "1a", "-a", "a b", "a/b", "ä", long.as_str()] {
        assert!(check_name("stack name", bad).is_err(), "{bad}");
    }
}

#[test]
fn a_text_of_several_pieces_is_joined_in_order() {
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
fn only_ids_that_carry_their_time_are_request_ids() {
    assert!(request_id(&Uuid::now_v7().to_string()).is_ok());
    assert!(request_id(&Uuid::new_v4().to_string()).is_err());
    assert!(request_id("").is_err());
}
