//! The JSON encoding of Terraform types, such as `"string"`, `["list","string"]` or
//! `["object",{"a":"bool"}]`.

use serde_json::{Value as Json, json};

use super::{Malformed, Type};

pub(super) fn read(json: &Json) -> Result<Type, Malformed> {
    match json {
        Json::String(name) => primitive(name),
        Json::Array(parts) => match parts.as_slice() {
            [Json::String(name), of] => compound(name, of),
            // The third element lists optional attributes, which do not affect how values are
            // encoded.
            [Json::String(name), of, Json::Array(_)] if name == "object" => compound(name, of),
            _ => Err(unknown(json)),
        },
        _ => Err(unknown(json)),
    }
}

fn primitive(name: &str) -> Result<Type, Malformed> {
    Ok(match name {
        "bool" => Type::Bool,
        "number" => Type::Number,
        "string" => Type::String,
        "dynamic" => Type::Dynamic,
        _ => return Err(unknown(&Json::from(name))),
    })
}

fn compound(name: &str, of: &Json) -> Result<Type, Malformed> {
    let item = || read(of).map(Box::new);
    Ok(match (name, of) {
        ("list", _) => Type::List(item()?),
        ("set", _) => Type::Set(item()?),
        ("map", _) => Type::Map(item()?),
        ("tuple", Json::Array(items)) => {
            Type::Tuple(items.iter().map(read).collect::<Result<_, _>>()?)
        }
        ("object", Json::Object(attributes)) => {
            let typed = |(name, of): (&String, &Json)| Ok((name.clone(), read(of)?));
            Type::Object(attributes.iter().map(typed).collect::<Result<_, _>>()?)
        }
        _ => return Err(unknown(&json!([name, of]))),
    })
}

/// Maximum number of characters of an invalid type quoted in a message.
const EXCERPT_CHARS: usize = 80;

fn unknown(json: &Json) -> Malformed {
    let text: String = json.to_string().chars().take(EXCERPT_CHARS).collect();
    Malformed::new(format!("{text} is not a type"))
}

pub(super) fn write(of: &Type) -> Json {
    match of {
        Type::Bool => json!("bool"),
        Type::Number => json!("number"),
        Type::String => json!("string"),
        Type::Dynamic => json!("dynamic"),
        Type::List(item) => json!(["list", write(item)]),
        Type::Set(item) => json!(["set", write(item)]),
        Type::Map(item) => json!(["map", write(item)]),
        Type::Tuple(items) => json!(["tuple", items.iter().map(write).collect::<Vec<_>>()]),
        Type::Object(attributes) => {
            let typed = |(name, of): (&String, &Type)| (name.clone(), write(of));
            let attributes: serde_json::Map<_, _> = attributes.iter().map(typed).collect();
            json!(["object", attributes])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
