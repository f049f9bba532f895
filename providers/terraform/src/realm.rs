//! Where a configuration leads: another region or account is another place, and what was made in one is not in the other.
//!
//! The realm of an object is kept with it. So it is found, and deleted, where it is, also if the configuration that leads there was
//! secret, and is another by now.

use std::borrow::Cow;

use serde_json::{Map, Value as Json};

/// The keys that lead somewhere, whichever provider has them.
const KEYS: [&str; 5] = [
    "region",
    "project",
    "account_id",
    "subscription_id",
    "tenant_id",
];

/// The part of a configuration that leads somewhere.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Realm(Map<String, Json>);

impl Realm {
    pub(crate) fn of(config: &Json) -> Self {
        let said = KEYS.iter().filter_map(|key| {
            // A difference replaces every object, so two spellings of one value must be equal.
            let value = match config.get(key)? {
                Json::Null => return None,
                Json::String(text) if text.is_empty() => return None,
                Json::String(text) if is_uuid(text) => Json::String(text.to_ascii_lowercase()),
                Json::Number(number) => Json::String(number.to_string()),
                other => other.clone(),
            };
            Some(((*key).to_owned(), value))
        });
        Self(said.collect())
    }

    /// As it was kept; none if nothing was, or it is of another release.
    pub(crate) fn read(kept: &str) -> Option<Self> {
        let config: Json = serde_json::from_str(kept).ok()?;
        config.is_object().then(|| Self::of(&config))
    }

    pub(crate) fn written(&self) -> String {
        Json::Object(self.0.clone()).to_string()
    }

    /// Whether both give a key different values. Where only one has it, the other may get the same from its surroundings.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        let mut said = self.0.iter();
        said.any(|(key, value)| other.0.get(key).is_some_and(|other| other != value))
    }

    /// The same configuration, leading here.
    pub(crate) fn lead_here<'c>(&self, config: &'c Json) -> Cow<'c, Json> {
        if Self::of(config) == *self {
            return Cow::Borrowed(config);
        }
        let mut led = config.as_object().cloned().unwrap_or_default();
        for key in KEYS {
            led.remove(key);
        }
        led.extend(self.0.clone());
        Cow::Owned(Json::Object(led))
    }
}

/// Azure's subscription and tenant ids are UUIDs, which its tools print in either case.
fn is_uuid(text: &str) -> bool {
    let is_hex = text.chars().all(|it| it == '-' || it.is_ascii_hexdigit());
    is_hex && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spelling_of_a_value_does_not_move_objects() {
        let stored = Realm::read(r#"{"project":42,"region":""}"#).unwrap();
        assert_eq!(stored, Realm::of(&json!({"project": "42"})));
        assert!(!stored.contradicts(&Realm::of(&json!({"project": 42, "region": "west"}))));
        assert!(stored.contradicts(&Realm::of(&json!({"project": 43}))));
    }

    #[test]
    fn case_is_ignored_only_in_uuids() {
        let realm = |id: &str| Realm::of(&json!({ "subscription_id": id }));
        let id = "0a1b2c3d-4e5f-6a7b-8c9d-0e1f2a3b4c5d";
        assert_eq!(realm(id), realm(&id.to_uppercase()));
        assert!(realm("abc").contradicts(&realm("ABC")));
    }

    #[test]
    fn what_was_made_in_another_region_is_looked_for_there() {
        let before = json!({"region": "west", "token": "a"});
        let kept = Realm::read(&Realm::of(&before).written()).unwrap();
        let now = json!({"region": "east", "project": "p", "token": "b"});
        assert_ne!(kept, Realm::of(&now));
        assert_eq!(
            *kept.lead_here(&now),
            json!({"region": "west", "token": "b"})
        );
        assert!(matches!(kept.lead_here(&before), Cow::Borrowed(_)));
        assert_eq!(Realm::of(&json!(null)), Realm::of(&json!({"region": null})));
        assert!(Realm::read("").is_none());
    }
}
