//! A realm is the region, project or account that a provider configuration targets. An object
//! exists only in the realm where it was created.
//!
//! The realm is stored with each object. The object can therefore be read and deleted later, even
//! if the original configuration was secret and has since changed.

use std::borrow::Cow;

use serde_json::{Map, Value as Json};

/// The provider configuration keys that determine where objects live (the "realm"). The same list
/// is used for all providers.
const REALM_KEYS: [&str; 5] = [
    "region",
    "project",
    "account_id",
    "subscription_id",
    "tenant_id",
];

/// The subset of a provider configuration that selects the region, project or account.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Realm(Map<String, Json>);

impl Realm {
    pub(crate) fn from_config(config: &Json) -> Self {
        let entries = REALM_KEYS.iter().filter_map(|key| {
            // Normalize the value, so that different spellings compare equal, such as a UUID in
            // upper and lower case. Otherwise the region, project or account would appear to have
            // changed, and every object would be replaced.
            let value = match config.get(key)? {
                Json::Null => return None,
                Json::String(text) if text.is_empty() => return None,
                Json::String(text) if is_uuid(text) => Json::String(text.to_ascii_lowercase()),
                Json::Number(number) => Json::String(number.to_string()),
                other => other.clone(),
            };
            Some(((*key).to_owned(), value))
        });
        Self(entries.collect())
    }

    /// Parses a realm (region, project or account) from the JSON that `to_stored` produces. Returns
    /// `None` if the string is empty or is not a JSON object.
    pub(crate) fn parse(stored: &str) -> Option<Self> {
        let config: Json = serde_json::from_str(stored).ok()?;
        config.is_object().then(|| Self::from_config(&config))
    }

    pub(crate) fn to_stored(&self) -> String {
        Json::Object(self.0.clone()).to_string()
    }

    /// Returns `true` if both realms set the same key, such as `region`, to different values.
    ///
    /// A key that only one realm sets is not a conflict. The provider may have taken the same value
    /// from an environment variable.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        let mut entries = self.0.iter();
        entries.any(|(key, value)| other.0.get(key).is_some_and(|other| other != value))
    }

    /// Returns the provider configuration `config`, changed to target this realm's region, project
    /// or account. Other settings, such as credentials, are kept.
    pub(crate) fn apply_to<'c>(&self, config: &'c Json) -> Cow<'c, Json> {
        if Self::from_config(config) == *self {
            return Cow::Borrowed(config);
        }
        let mut redirected = config.as_object().cloned().unwrap_or_default();
        for key in REALM_KEYS {
            redirected.remove(key);
        }
        redirected.extend(self.0.clone());
        Cow::Owned(Json::Object(redirected))
    }
}

/// Returns `true` if `text` is a UUID. Azure uses UUIDs as subscription and tenant ids, and its
/// tools print them in both upper and lower case.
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
        let stored = Realm::parse(r#"{"project":42,"region":""}"#).unwrap();
        assert_eq!(stored, Realm::from_config(&json!({"project": "42"})));
        assert!(!stored.contradicts(&Realm::from_config(
            &json!({"project": 42, "region": "west"})
        )));
        assert!(stored.contradicts(&Realm::from_config(&json!({"project": 43}))));
    }

    #[test]
    fn case_is_ignored_only_in_uuids() {
        let realm = |id: &str| Realm::from_config(&json!({ "subscription_id": id }));
        let id = "0a1b2c3d-4e5f-6a7b-8c9d-0e1f2a3b4c5d";
        assert_eq!(realm(id), realm(&id.to_uppercase()));
        assert!(realm("abc").contradicts(&realm("ABC")));
    }

    #[test]
    fn stored_realm_overrides_new_configuration() {
        let before = json!({"region": "west", "token": "a"});
        let stored = Realm::parse(&Realm::from_config(&before).to_stored()).unwrap();
        let now = json!({"region": "east", "project": "p", "token": "b"});
        assert_ne!(stored, Realm::from_config(&now));
        assert_eq!(
            *stored.apply_to(&now),
            json!({"region": "west", "token": "b"})
        );
        assert!(matches!(stored.apply_to(&before), Cow::Borrowed(_)));
        assert_eq!(
            Realm::from_config(&json!(null)),
            Realm::from_config(&json!({"region": null}))
        );
        assert!(Realm::parse("").is_none());
    }
}
