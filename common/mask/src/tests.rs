use proptest::{collection::vec, prelude::*, sample::Index};
use serde_json::json;

use super::*;

#[test]
fn examples_of_the_rule() {
    let cases: [(&[&str], &str, &str); 22] = [
        (&["12", ""], "exit code 12", "exit code 12"),
        (&["12"], "12", "******"),
        (&["123"], "exit code 123", "exit code ******"),
        (&["key\n", "    "], "bad    key", "bad    ******"),
        (&["abcd", "cdef"], "<abcdef> abcd", "<******> ******"),
        (&["ä&😀"], r"\u00e4&\ud83d\ude00 ä\u0026😀", "****** ******"),
        (&["a'\"b"], r#"['a\'"b']"#, "['******']"),
        (&["a'\\\u{1}ä"], r#""a'\\\x01ä""#, "\"******\""),
        (&["ä\"\\b"], r#"b'\xc3\xa4"\\b'"#, "b'******'"),
        (&["swordfish"], "c3dvcmRmaXNo", "******"),
        (&["swordfish"], "PHN3b3JkZmlzaD4=", "PH******D4="),
        (&["swordfish"], "YTpzd29yZGZpc2g=", "YTp******g="),
        (&["p@ss w~rd"], "db://p%40ss+w~rd@h", "db://******@h"),
        (&["a'b"], r#"'a'\''b' 'a'"'"'b'"#, "'******' '******'"),
        (&["a $b"], r"a\ \$b", "******"),
        (&["abab"], "ababab", "******"),
        (&["a\"\u{1}"], r#"a\"\u0001 a\"\u{1}"#, "****** ******"),
        (&["short\r\n longer\r\n"], "short longer", "short ******"),
        (&["swordfish"], "…fish, swo…, sw…", "…******, ******…, sw…"),
        (&["swordfish"], "swo\n[…]\nish", "******\n[…]\n******"),
        (&["swordfish"], "fish … sword", "fish … sword"),
        (&["user:pin@host"], "<user:******@host>", "<******>"),
    ];
    for (secrets, text, expected) in cases {
        assert_eq!(SecretSet::from_iter(secrets).mask(text), expected);
    }
}

#[test]
fn secret_that_spans_two_pieces_is_masked_in_both() {
    let set = SecretSet::from_iter(["swordfish"]);
    assert_eq!(set.mask_piece("fish and sword", true), "fish and ******");
    assert_eq!(set.mask_piece("fish, sword\n", false), "******, sword\n");
    assert_eq!(set.mask_piece("", false), "");
}

/// A secret of one or more lines. All its letters are upper case, and no other text has any.
const SECRET: &str = "( ?[A-CÄ][A-CÄ\"\\\\\t\u{1}]{4,40}[A-CÄ](\n|\r\n)){1,3}";

fn spellings(secret: &str) -> Vec<String> {
    let json = |text| serde_json::Value::from(text).to_string();
    let texts = secret.lines().chain([secret, secret.trim()]);
    let spellings = texts.flat_map(|text| [text.to_owned(), json(text), format!("{text:?}")]);
    spellings.chain([secret.replace('\n', "\r\n")]).collect()
}

proptest! {
    #[test]
    fn no_spelling_of_a_secret_stays_visible(secrets in vec(SECRET, 1..5), pick: Index) {
        let mut set = SecretSet::default();
        for (count, secret) in secrets.iter().enumerate() {
            // Searching between additions spreads the secrets over several indexes.
            set.add(secret);
            for secret in &secrets[..=count] {
                let text = format!("before <{}> after", pick.get(&spellings(secret)));
                let masked = set.mask(&text);
                prop_assert!(set.occurs_in(&text) && !set.occurs_in("before <> after"));
                prop_assert!(!masked.contains(char::is_uppercase), "{masked}");
                prop_assert!(masked.starts_with("before <") && masked.ends_with("> after"));
            }
        }
    }

    #[test]
    fn truncation_reveals_fewer_bytes_than_the_minimum(secret in SECRET, pick: Index, cut: Index) {
        let text = pick.get(&spellings(&secret)).clone();
        let (head, tail) = text.split_at(text.floor_char_boundary(cut.index(text.len())));
        for text in [format!("{head}{ELLIPSIS}"), format!("{ELLIPSIS}{tail}")] {
            let masked = SecretSet::from_iter([&secret]).mask(&text);
            prop_assert!(masked.matches(char::is_uppercase).count() < MIN_BYTES, "{masked}");
        }
    }

    /// The small alphabet makes secrets overlap each other and themselves.
    #[test]
    fn a_stream_is_masked_like_a_text(
        secrets in vec("[ab\n]{1,9}", 0..4),
        text in "<[ab\n]{0,60}",
        chunk_bytes in 1_usize..10,
    ) {
        let mut stream = StreamMask::new(secrets.iter().collect());
        let expected = stream.secrets.mask(&text);
        let chunks = text.as_bytes().chunks(chunk_bytes);
        let mut output: Vec<u8> = chunks.flat_map(|chunk| stream.push(chunk)).collect();
        output.extend(stream.finish());
        prop_assert_eq!(String::from_utf8(output).unwrap(), expected);
    }
}

#[test]
fn a_stream_withholds_only_the_possible_start_of_a_secret() {
    let mut stream = StreamMask::new(SecretSet::from_iter(["swordfish"]));
    assert_eq!(stream.push(b"a swordfish"), b"a ******");
    assert_eq!(stream.push(b"\xff sword"), b"\xff ");
    assert_eq!(stream.push(b"s\n"), b"swords\n");
}

#[test]
fn pointers_mask_only_the_selected_values() {
    let mut value = json!({"a": ["x", "y"], "b/c": 1});
    mask_pointers(&mut value, &["/a/1", "/b~1c", "/gone"]);
    assert_eq!(value, json!({"a": ["x", MASK], "b/c": MASK}));
    mask_pointers(&mut value, &[""]);
    assert_eq!(value, json!(MASK));
}

#[test]
fn redacted_url_omits_credentials_query_and_fragment() {
    for url in ["http://me:p@w@h:81/a@b?t=s#s", "http://h:81/a@b#s"] {
        assert_eq!(redacted_url(url), "http://h:81/a@b");
    }
}
