//! What is known of an object elsewhere, as text that people and programs hand on: a state file of Terraform has it, or the export of
//! another cluster.

use std::collections::BTreeMap;

use anneal_provider::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::kept::Kept;

/// Attributes that are the same for no two objects, whichever provider has them.
pub(crate) const UNIQUE: [&str; 6] = ["arn", "node_id", "self_link", "uid", "urn", "uuid"];

/// One object. Without it only what an id tells is known, which passwords and timeouts are not a part of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// The version of the schema that the attributes have.
    pub schema_version: i64,
    /// In the JSON of state files. It stays text on the way, since numbers would lose digits.
    pub attributes: String,
    /// The provider's own bytes, in base64.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub private: String,
    /// Its create has failed half-way.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub half_made: bool,
}

impl Known {
    /// What an import was given; none: an id is all.
    pub(crate) fn read(given: &[u8]) -> Result<Option<Kept>, Failure> {
        if given.is_empty() {
            return Ok(None);
        }
        let unreadable = |why: String| {
            Failure::refused(format!(
                "what is known of it elsewhere can't be read: {why}"
            ))
        };
        let known: Self =
            serde_json::from_slice(given).map_err(|error| unreadable(error.to_string()))?;
        let private = STANDARD.decode(&known.private);
        let private = private.map_err(|error| unreadable(format!("private: {error}")))?;
        Ok(Some(Kept {
            schema_version: known.schema_version,
            state: known.attributes,
            private: private.into(),
            is_half_made: known.half_made,
            key: String::new(),
            realm: String::new(),
            unconfirmed: String::new(),
            guard: None,
        }))
    }

    /// What tells it from others of its type with the same id: all passwords have the id `none`, and permissions the names that people
    /// gave them. Empty: its id does.
    pub(crate) fn identity(&self) -> String {
        let values: Map<String, Json> = serde_json::from_str(&self.attributes).unwrap_or_default();
        let text = |name: &str| values.get(name).and_then(Json::as_str);
        let mut unique = UNIQUE.iter().filter_map(|name| text(name));
        if let Some(unique) = unique.find(|value| !value.is_empty()) {
            return unique.to_owned();
        }
        let id = text("id").unwrap_or_default();
        let others = values.iter().filter(|(name, _)| *name != "id");
        let others = others.filter_map(|(name, value)| Some((name, value.as_str()?)));
        let others: BTreeMap<&String, &str> = others.collect();
        let is_name = id.chars().all(char::is_alphabetic) || others.values().any(|it| *it == id);
        match is_name {
            true => serde_json::to_string(&others).unwrap_or_default(),
            false => String::new(),
        }
    }

    pub(crate) fn of(kept: &Kept) -> Self {
        Self {
            schema_version: kept.schema_version,
            attributes: kept.state.clone(),
            private: STANDARD.encode(&kept.private),
            half_made: kept.is_half_made,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_with_the_same_id_are_told_apart_by_more() {
        let identity = |attributes: serde_json::Value| {
            let known = Known {
                attributes: attributes.to_string(),
                ..Known::default()
            };
            known.identity()
        };
        let password = |value| identity(json!({"id": "none", "length": 9, "result": value}));
        assert_eq!(password("a"), password("a"));
        assert_ne!(password("a"), password("b"));
        let permission = |of| identity(json!({"id": "s3", "statement_id": "s3", "function": of}));
        assert_ne!(permission("one"), permission("two"));
        // What has an id of its own is the same, whatever has become of it.
        let server = |status| identity(json!({"id": "i-0123", "status": status}));
        assert_eq!(server("up"), server("down"));
        let bucket = |tag| identity(json!({"id": "b", "bucket": "b", "arn": "arn:b", "tag": tag}));
        assert_eq!(bucket("x"), bucket("y"));
    }

    #[test]
    fn what_is_handed_on_is_what_was_kept() {
        let kept = Kept {
            schema_version: 3,
            state: r#"{"size":12345678901234567890123}"#.to_owned(),
            private: bytes::Bytes::from_static(b"\x00{}"),
            is_half_made: false,
            key: "of a call".to_owned(),
            realm: String::new(),
            unconfirmed: String::new(),
            guard: None,
        };
        let text = serde_json::to_vec(&Known::of(&kept)).expect("JSON");
        let read = Known::read(&text).expect("readable").expect("something");
        // The call was another cluster's.
        assert_eq!(
            read,
            Kept {
                key: String::new(),
                ..kept
            }
        );
        assert_eq!(Known::read(b"").expect("nothing"), None);
        for wrong in [
            &b"{}"[..],
            b"x",
            br#"{"schema_version":0,"attributes":"{}","private":"?"}"#,
        ] {
            assert!(Known::read(wrong).is_err());
        }
    }
}
