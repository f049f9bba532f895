//! Tests for value round trips and malformed input.

use proptest::prelude::*;
use serde_json::json;

use super::*;

fn of(json: &str) -> Type {
    Type::from_json(json.as_bytes()).expect("a type")
}

fn read(bytes: &[u8], of: &Type) -> Result<Value, Malformed> {
    decode::value(bytes, of)
}

fn number(text: &str) -> Value {
    Value::decimal(text).expect("a number")
}

#[test]
fn encoding_matches_terraform_wire_format() {
    let object = of(r#"["object",{"a":"string","b":"number"}]"#);
    let value = Value::object([("a", Value::string("x")), ("b", number("7"))]);
    for (value, of, bytes) in [
        (null().clone(), Type::Dynamic, &b"\xc0"[..]),
        (Value::dynamic(), Type::Dynamic, b"\xd4\x00\x00"),
        (Value::bool(true), Type::Bool, b"\xc3"),
        (number("-1"), Type::Number, b"\xff"),
        (
            number("0.5"),
            Type::Number,
            b"\xcb\x3f\xe0\x00\x00\x00\x00\x00\x00",
        ),
        (number("0.1"), Type::Number, b"\xa30.1"),
        (
            number("9223372036854775808"),
            Type::Number,
            b"\xb39223372036854775808",
        ),
        (value, object, b"\x82\xa1a\xa1x\xa1b\x07"),
        (
            Value::string("x"),
            Type::Dynamic,
            b"\x92\xc4\x08\"string\"\xa1x",
        ),
    ] {
        assert_eq!(
            encode::value(&value, &of).as_deref(),
            Ok(bytes),
            "{value:?}"
        );
    }
}

#[test]
fn decodes_every_valid_encoding() {
    for (bytes, wanted) in [
        (&b"\x07"[..], "7"),
        (b"\xcc\x07", "7"),
        (b"\xd3\x00\x00\x00\x00\x00\x00\x00\x07", "7"),
        (
            b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
            "18446744073709551615",
        ),
        (b"\xca\x3f\x00\x00\x00", "0.5"),
        (b"\xcb\x3f\xb9\x99\x99\x99\x99\x99\x9a", "0.1"),
        (b"\xa37.0", "7"),
        (b"\xa33e2", "300"),
    ] {
        assert_eq!(read(bytes, &Type::Number), Ok(number(wanted)), "{bytes:?}");
    }
    // MessagePack extension type 12 encodes an unknown value with additional facts (refinements).
    // This payload states that the value is not null.
    assert_eq!(
        read(b"\xc7\x03\x0c\x81\x01\xc2", &Type::String),
        Ok(Value::unknown_not_null(Type::String))
    );
    assert_eq!(read(b"\xc4\x01x", &Type::String), Ok(Value::string("x")));
}

#[test]
fn strings_are_normalized_to_nfc() {
    assert_eq!(Value::string("e\u{301}").as_str(), Some("\u{e9}"));
    assert_eq!(
        read(b"\xa3e\xcc\x81", &Type::String),
        Ok(Value::string("\u{e9}"))
    );
}

#[test]
fn malformed_input_error_includes_path() {
    let object = of(r#"["object",{"a":["list","string"],"b":"number"}]"#);
    for (bytes, wanted) in [
        (&b""[..], "the value is truncated"),
        (b"\xc0\xc0", "unexpected data after the value"),
        (b"\x82\xa1a\x92\xa1x", "a[1]: the value is truncated"),
        (
            b"\x82\xa1a\x91\x07",
            "a[0]: expected text, found an integer",
        ),
        (b"\x81\xa1b\x07", "a: the attribute is missing"),
        (b"\x81\xa1c\x07", "c: the attribute is not in the schema"),
        (b"\x81\xa1b\xa1x", "b: expected a number, found text"),
        (
            b"\x81\xa1b\xcb\x7f\xf0\x00\x00\x00\x00\x00\x00",
            "b: the number is infinite",
        ),
        (b"\xdf\xff\xff\xff\xff", "the value is truncated"),
        (
            b"\x81\xa1a\xdd\xff\xff\xff\xff",
            "a[0]: the value is truncated",
        ),
        (b"\x81\xa1a\x91\xa1\xff", "a[0]: text is not valid UTF-8"),
        (
            b"\xc1",
            "expected a map, found an invalid MessagePack type byte (0xc1)",
        ),
    ] {
        let error = read(bytes, &object).expect_err("garbage");
        assert_eq!(error.to_string(), wanted, "{bytes:?}");
    }
}

#[test]
fn excessive_nesting_is_an_error() {
    let mut bytes = Vec::new();
    for _ in 0..100_000 {
        bytes.extend_from_slice(b"\x92\xc4\x09\"dynamic\"");
    }
    assert!(read(&bytes, &Type::Dynamic).is_err());
    let json = r#"{"type":"dynamic","value":"#.repeat(5000) + "1" + &"}".repeat(5000);
    assert!(Value::from_state(json.as_bytes(), &Type::Dynamic).is_err());
}

#[test]
fn value_of_wrong_type_cannot_be_encoded() {
    let list = of(r#"["list","number"]"#);
    let value = Value::tuple([number("1"), Value::string("x")]);
    let error = value
        .to_wire(&list)
        .expect_err("a string should not encode as a number");
    assert_eq!(
        error.to_string(),
        r#"[1]: the value does not match the type "number""#
    );
    assert!(value.to_state(&list).is_err());
    assert!(Value::dynamic().to_state(&list).is_err());
}

#[test]
fn state_encoding_preserves_number_precision() {
    let state = of(r#"["object",{"big":"number","ports":["set","number"],"free":"dynamic"}]"#);
    let json = r#"{"ports":[443,80,80],"big":1234567890123456789012.10,"free":{"value":[0.1,null],"type":["tuple",["number","string"]]}}"#;
    let value = Value::from_state(json.as_bytes(), &state).expect("a state");
    assert_eq!(value.get("big"), Some(&number("1234567890123456789012.1")));
    let written = r#"{"big":1234567890123456789012.1,"free":{"type":["tuple",["number","string"]],"value":[0.1,null]},"ports":[80,443]}"#;
    assert_eq!(value.to_state(&state).as_deref(), Ok(written));
    let wire = DynamicValue {
        json: written.as_bytes().to_vec().into(),
        ..DynamicValue::default()
    };
    assert_eq!(Value::from_wire(Some(&wire), &state), Ok(value));
}

#[test]
fn to_json_produces_plain_values() {
    let json = json!({"a": [1, 0.1, "x", null, true], "b": {"c": 18_446_744_073_709_551_615_u64}});
    let value = Value::from_json(&json).expect("a value");
    assert_eq!(value.to_json(), json);
    assert_eq!(
        number("0.12345678901234567890").to_json(),
        json!("0.1234567890123456789")
    );
    assert_eq!(number("1e20").to_json(), json!(1e20));
    assert_eq!(Value::dynamic().to_json(), json!(null));
}

#[test]
fn missing_wire_value_decodes_as_null() {
    assert_eq!(
        Value::from_wire(None, &Type::String),
        Ok(Value::null(Type::String))
    );
    let empty = DynamicValue::default();
    assert_eq!(
        Value::from_wire(Some(&empty), &Type::String),
        Ok(Value::null(Type::String))
    );
}

#[test]
fn types_round_trip_through_json() {
    for text in [
        r#""bool""#,
        r#""number""#,
        r#""string""#,
        r#""dynamic""#,
        r#"["list","string"]"#,
        r#"["set",["map","number"]]"#,
        r#"["tuple",["string","bool"]]"#,
        r#"["tuple",[]]"#,
        r#"["object",{"a":["list","dynamic"],"b":"bool"}]"#,
    ] {
        let read = Type::from_json(text.as_bytes());
        let written = read.map(|of| of.to_json().to_string());
        assert_eq!(written.as_deref(), Ok(text));
    }
    let optional = Type::from_json(br#"["object",{"a":"bool"},["a"]]"#);
    assert_eq!(optional, Type::from_json(br#"["object",{"a":"bool"}]"#));
}

#[test]
fn invalid_type_is_an_error() {
    let deep = format!("{}\"bool\"{}", r#"["list","#.repeat(5000), "]".repeat(5000));
    for wrong in [
        "",
        "{}",
        "7",
        r#""text""#,
        "[]",
        r#"["list"]"#,
        r#"["tuple","bool"]"#,
        r#"["object",[]]"#,
        r#"["list","bool",[]]"#,
        r#"["heap","bool"]"#,
        &deep,
    ] {
        assert!(Type::from_json(wrong.as_bytes()).is_err(), "{wrong}");
    }
}

#[test]
fn refinements_round_trip() {
    use anneal_tf_value::{Bound, Refinement};
    let refined = |ty, refinement| Value::unknown_with(ty, refinement);
    let none = Refinement::default;
    for (value, bytes) in [
        (
            Value::unknown_not_null(Type::Bool),
            &b"\xc7\x03\x0c\x81\x01\xc2"[..],
        ),
        (
            refined(
                Type::String,
                Refinement {
                    prefix: "a-".to_owned(),
                    ..none()
                },
            ),
            b"\xc7\x05\x0c\x81\x02\xa2a-",
        ),
        (
            refined(
                Type::Number,
                Refinement {
                    min: Some(Bound::inclusive(1)),
                    ..none()
                },
            ),
            b"\xc7\x05\x0c\x81\x03\x92\x01\xc3",
        ),
        (
            refined(
                Type::list(Type::Bool),
                Refinement {
                    min_length: 1,
                    max_length: Some(2),
                    ..none()
                },
            ),
            b"\xc7\x05\x0c\x82\x05\x01\x06\x02",
        ),
    ] {
        assert_eq!(encode::value(&value, value.ty()).as_deref(), Ok(bytes));
        assert_eq!(read(bytes, value.ty()).as_ref(), Ok(&value));
    }
    let unsupported = read(b"\xc7\x05\x0c\x82\x01\xc2\x63\x00", &Type::Bool);
    assert_eq!(unsupported, Ok(Value::unknown_not_null(Type::Bool)));
    let long = refined(
        Type::String,
        Refinement {
            prefix: "\u{e9}".repeat(2000),
            ..none()
        },
    );
    assert!(encode::value(&long, &Type::String).is_ok_and(|bytes| bytes.len() < 300));
}

/// Do not change the expected strings. Existing stored states use these encodings, and the
/// fingerprints that detect changes are computed from them.
#[test]
fn stored_encodings_are_stable() {
    for (ty, given, state, attribute) in [
        (
            r#"["set",["object",{"n":"number","s":["set","string"]}]]"#,
            r#"[{"n":100,"s":[]},{"n":null,"s":[]},{"n":9,"s":["b","B"]},{"n":10,"s":null},{"n":9,"s":["a"]}]"#,
            r#"[{"n":9,"s":["B","b"]},{"n":9,"s":["a"]},{"n":10,"s":null},{"n":100,"s":[]},{"n":null,"s":[]}]"#,
            None,
        ),
        (
            r#"["list","number"]"#,
            "[-0.0,1e21,1.50,1e-7,0.30000000000000004,-9223372036854775809]",
            "[0,1000000000000000000000,1.5,0.0000001,0.30000000000000004,-9223372036854775809]",
            Some(json!([
                0,
                1e21,
                1.5,
                1e-7,
                0.300_000_000_000_000_04,
                "-9223372036854775809"
            ])),
        ),
        (
            r#""string""#,
            r#""<\u0026>\u2028""#,
            "\"<&>\u{2028}\"",
            None,
        ),
        (
            r#"["list","dynamic"]"#,
            r#"[{"value":null,"type":"bool"},null,{"value":1,"type":"number"}]"#,
            r#"[{"type":"bool","value":null},null,{"type":"number","value":1}]"#,
            Some(json!([null, null, 1])),
        ),
    ] {
        let value = Value::from_state(given.as_bytes(), &of(ty)).expect("a state");
        assert_eq!(value.to_state(&of(ty)).as_deref(), Ok(state));
        let attribute = attribute.unwrap_or_else(|| serde_json::from_str(state).expect("JSON"));
        assert_eq!(value.to_json(), attribute);
    }
}

fn any_number() -> impl Strategy<Value = Value> {
    let wild = prop_oneof![
        any::<i128>().prop_map(|whole| whole.to_string()),
        any::<f64>().prop_map(|float| float.to_string()),
        "-?[0-9]{1,30}(\\.[0-9]{1,30})?(e-?[0-9]{1,2})?",
    ];
    wild.prop_filter_map("infinite", |text| Value::decimal(&text))
}

/// Generates a type together with a value of that type.
fn typed() -> impl Strategy<Value = (Type, Value)> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(|flag| (Type::Bool, Value::bool(flag))),
        any_number().prop_map(|number| (Type::Number, number)),
        ".{0,8}".prop_map(|text| (Type::String, Value::string(&text))),
        Just((Type::String, Value::null(Type::String))),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let name = "[a-z]{1,3}";
        prop_oneof![
            (inner.clone(), 0..4_usize).prop_map(|((of, value), count)| {
                (Type::list(of.clone()), list_of(&of, vec![value; count]))
            }),
            proptest::collection::vec(any_number(), 0..4)
                .prop_map(|items| (Type::set(Type::Number), Value::set(Type::Number, items))),
            proptest::collection::vec(inner.clone(), 0..4).prop_map(|typed| {
                let (types, values): (Vec<_>, Vec<_>) = typed.into_iter().unzip();
                (Type::tuple(types), Value::tuple(values))
            }),
            proptest::collection::btree_map(name, inner.clone(), 0..4).prop_map(|typed| {
                let types = typed
                    .iter()
                    .map(|(name, (of, _))| (name.clone(), of.clone()));
                let of = Type::object(types);
                let values = typed.into_iter().map(|(name, (_, value))| (name, value));
                (of, Value::object(values))
            }),
            inner.prop_map(|(_, value)| (Type::Dynamic, value)),
        ]
    })
}

proptest! {
    #[test]
    fn encoded_values_round_trip((of, value) in typed()) {
        let wire = value.to_wire(&of).expect("the value should match its type");
        prop_assert_eq!(&Value::from_wire(Some(&wire), &of), &Ok(value.clone()));
        let state = value.to_state(&of).expect("the value should match its type");
        prop_assert_eq!(Value::from_state(state.as_bytes(), &of), Ok(value));
    }

    #[test]
    fn garbage_never_panics(
        (of, value) in typed(),
        at in any::<proptest::sample::Index>(),
        byte: u8,
        noise in proptest::collection::vec(any::<u8>(), 0..64),
    ) {
        let mut bytes = value.to_wire(&of).expect("the value should match its type").msgpack.to_vec();
        let _ = read(&noise, &of);
        let _ = Value::from_state(&noise, &of);
        let _ = read(&bytes[..at.index(bytes.len())], &of);
        let position = at.index(bytes.len());
        bytes[position] = byte;
        let _ = read(&bytes, &of);
    }
}
