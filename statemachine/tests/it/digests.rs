//! Tests of digests and fingerprints.

use anneal_statemachine::digest::*;

#[test]
fn fingerprint_uses_the_first_matching_input_in_an_unsorted_list() {
    let references = ["d", "b", "c", "b"].map(|name| reference(name, None));
    let inputs = [("d", 1), ("b", 2), ("a", 3), ("b", 4)].map(|(name, byte)| Input {
        resource: name.into(),
        attribute: None,
        digest: Digest([byte; 32]),
    });
    let definition = Digest::default();
    let expected = fingerprint_with(definition, &references, |name, _| {
        Some(inputs.iter().find(|it| it.resource == *name)?.digest)
    });
    assert_eq!(fingerprint(definition, &references, &inputs), expected);
}

fn reference(resource: &str, attribute: Option<&str>) -> Reference {
    Reference {
        resource: resource.into(),
        attribute: attribute.map(Into::into),
    }
}

fn input(resource: &str, attribute: Option<&str>, value: &[u8]) -> Input {
    Input {
        resource: resource.into(),
        attribute: attribute.map(Into::into),
        digest: value_digest(value),
    }
}

#[test]
fn digests_sort_like_their_bytes() {
    let with_byte = |at: usize| Digest(std::array::from_fn(|n| u8::from(n == at)));
    for at in 0..32 {
        assert!(with_byte(at) > with_byte(at + 1));
    }
}

#[test]
fn content_kinds_have_distinct_digests() {
    let all = [
        blob_digest(b"x"),
        value_digest(b"x"),
        definition_digest("", b"x"),
    ];
    assert!(all[0] != all[1] && all[1] != all[2] && all[0] != all[2]);
    assert_ne!(
        definition_digest("ab", b"c"),
        definition_digest("a", b"bc"),
        "where the type ends matters"
    );
}

#[test]
fn fingerprint_ignores_order_and_unreferenced_inputs() {
    let definition = definition_digest("file", b"body");
    let references = [reference("b", Some("path")), reference("a", None)];
    let reordered = [
        reference("a", None),
        reference("b", Some("path")),
        reference("a", None),
    ];
    let inputs = [input("a", None, b"1"), input("b", Some("path"), b"2")];
    let more = [inputs[1].clone(), input("c", None, b"3"), inputs[0].clone()];
    assert_eq!(
        fingerprint(definition, &references, &inputs),
        fingerprint(definition, &reordered, &more)
    );
}

#[test]
fn fingerprint_changes_with_each_changed_or_missing_value() {
    let definition = definition_digest("file", b"body");
    let references = [reference("a", None), reference("a", Some(""))];
    let inputs = [input("a", None, b"1"), input("a", Some(""), b"2")];
    let swapped = [input("a", None, b"2"), input("a", Some(""), b"1")];
    let all = [
        fingerprint(definition, &references, &inputs),
        fingerprint(definition, &references, &swapped),
        fingerprint(definition, &references, &inputs[..1]),
        fingerprint(definition, &references, &[]),
    ];
    for (at, one) in all.iter().enumerate() {
        assert!(all[at + 1..].iter().all(|other| other != one));
    }
}
