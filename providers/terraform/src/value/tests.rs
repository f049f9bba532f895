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
    Value::number(text).expect("a number")
}

#[test]
fn encoding_matches_terraform_wire_format() {
    let object = of(r#"["object",{"a":"string","b":"number"}]"#);
    let value = Value::Map(
        [
            ("a".to_owned(), Value::text("x")),
            ("b".to_owned(), number("7")),
        ]
        .into(),
    );
    for (value, of, bytes) in [
        (Value::Null, Type::Dynamic, &b"\xc0"[..]),
        (Value::Unknown, Type::Dynamic, b"\xd4\x00\x00"),
        (Value::Bool(true), Type::Bool, b"\xc3"),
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
            Value::text("x"),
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
    // An unknown value with a "not null" refinement.
    assert_eq!(
        read(b"\xc7\x03\x0c\x81\x01\xc2", &Type::String),
        Ok(Value::Unknown)
    );
    assert_eq!(read(b"\xc4\x01x", &Type::String), Ok(Value::text("x")));
}

#[test]
fn strings_are_normalized_to_nfc() {
    assert_eq!(Value::text("e\u{301}"), Value::String("\u{e9}".to_owned()));
    assert_eq!(
        read(b"\xa3e\xcc\x81", &Type::String),
        Ok(Value::text("\u{e9}"))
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
        (b"\xc1", "expected a map, found a reserved marker byte"),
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
    let value = Value::List(vec![number("1"), Value::text("x")]);
    let error = value
        .to_wire(&list)
        .expect_err("a string should not encode as a number");
    assert_eq!(
        error.to_string(),
        r#"[1]: the value does not match the type "number""#
    );
    assert!(value.to_state(&list).is_err());
    assert!(Value::Unknown.to_state(&list).is_err());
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
    assert_eq!(Value::Unknown.to_json(), json!(null));
}

#[test]
fn missing_wire_value_decodes_as_null() {
    assert_eq!(Value::from_wire(None, &Type::String), Ok(Value::Null));
    let empty = DynamicValue::default();
    assert_eq!(
        Value::from_wire(Some(&empty), &Type::String),
        Ok(Value::Null)
    );
}

fn any_number() -> impl Strategy<Value = Value> {
    let wild = prop_oneof![
        any::<i128>().prop_map(|whole| whole.to_string()),
        any::<f64>().prop_map(|float| float.to_string()),
        "-?[0-9]{1,30}(\\.[0-9]{1,30})?(e-?[0-9]{1,2})?",
    ];
    wild.prop_filter_map("infinite", |text| Value::number(&text))
}

/// Generates a type together with a value of that type.
fn typed() -> impl Strategy<Value = (Type, Value)> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(|flag| (Type::Bool, Value::Bool(flag))),
        any_number().prop_map(|number| (Type::Number, number)),
        ".{0,8}".prop_map(|text| (Type::String, Value::text(&text))),
        Just((Type::String, Value::Null)),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let name = "[a-z]{1,3}";
        prop_oneof![
            (inner.clone(), 0..4_usize).prop_map(|((of, value), count)| {
                (Type::List(Box::new(of)), Value::List(vec![value; count]))
            }),
            proptest::collection::vec(any_number(), 0..4)
                .prop_map(|items| (Type::Set(Box::new(Type::Number)), Value::set(items))),
            proptest::collection::vec(inner.clone(), 0..4).prop_map(|typed| {
                let (types, values) = typed.into_iter().unzip();
                (Type::Tuple(types), Value::List(values))
            }),
            proptest::collection::btree_map(name, inner.clone(), 0..4).prop_map(|typed| {
                let types = typed
                    .iter()
                    .map(|(name, (of, _))| (name.clone(), of.clone()));
                let types = types.collect();
                let values = typed.into_iter().map(|(name, (_, value))| (name, value));
                (Type::Object(types), Value::Map(values.collect()))
            }),
            inner.prop_map(|(of, value)| match value {
                Value::Null | Value::Dynamic(_) => (Type::Dynamic, Value::Null),
                value => (Type::Dynamic, Value::Dynamic(Box::new((of, value)))),
            }),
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
