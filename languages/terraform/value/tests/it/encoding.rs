use anneal_tf_value::{Type, Value, json};

use crate::{ty, value};

#[test]
fn typed_values_survive_a_round_trip() {
    let text =
        r#"["object",{"any":"dynamic","ids":["set","number"],"pair":["tuple",["bool","string"]]}]"#;
    let schema = ty(text);
    assert_eq!(json::encode_type(&schema).to_string(), text);
    let state = r#"{"any":{"value":["\u003c"],"type":["list","string"]},"ids":[1,18446744073709551617],"pair":[true,null]}"#;
    let decoded = json::decode_typed(state, &schema).unwrap();
    assert_eq!(decoded.get("any").unwrap().ty(), &Type::list(Type::String));
    assert_eq!(json::encode_typed(&decoded, &schema).unwrap(), state);
}

#[test]
fn typed_decoding_fills_missing_attributes_and_rejects_surplus_attributes() {
    let schema = ty(r#"["object",{"a":"string"}]"#);
    let decoded = json::decode_typed("{}", &schema).unwrap();
    assert_eq!(decoded.get("a"), Some(&Value::null(Type::String)));
    assert!(json::decode_typed(r#"{"b":1}"#, &schema).is_err());
}

#[test]
fn malformed_json_is_rejected_with_its_position() {
    for text in [
        "",
        "[1,]",
        "01",
        "1.",
        "1e",
        "{a:1}",
        "\"\n\"",
        r#""\x""#,
        r#""\u12é""#,
        "[] []",
    ] {
        assert!(json::decode(text).is_err(), "{text}");
    }
    let error = json::decode("[\n  1 2]").unwrap_err().to_string();
    assert!(error.contains("line 2, column 5"), "{error}");
}

#[test]
fn unpaired_surrogates_become_replacement_characters() {
    assert_eq!(
        value(r#""\ud800x\ud83d\ude00""#).as_str(),
        Some("\u{fffd}x😀")
    );
}
