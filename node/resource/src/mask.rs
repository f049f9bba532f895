//! Formats property differences for display, with secrets masked.
//!
//! A value is secret if the type's schema marks it as secret, or if it was computed from a hidden
//! parameter or a secret attribute. If that cannot be determined, all values are masked.

use std::cell::LazyCell;

use anneal_mask::MASK;
use anneal_provider_core::{PropertyDifference, PropertyPath, Step, TypeSchema, scrub};

use crate::secrets::Secrets;

/// Values are truncated to this length, because differences are stored in log entries.
const MAX_VALUE_BYTES: usize = 512;
/// Length of the excerpt of a longer string, in characters. Leaves room for the escapes of JSON.
const EXCERPT_CHARS: usize = 80;
/// Number of characters that an excerpt shows before the first difference.
const CONTEXT_CHARS: usize = 16;

/// A property difference that is safe to display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskedDifference {
    /// JSON pointer within the properties.
    pub path: String,
    /// The desired value, as JSON.
    pub desired: String,
    /// The actual value, as JSON.
    pub found: String,
}

impl MaskedDifference {
    /// Returns whether both values are masked.
    pub fn is_hidden(&self) -> bool {
        self.desired == masked_json() && self.found == self.desired
    }

    /// Cuts long values to a size that a log entry can store. Strings keep the part in which they
    /// first differ.
    #[must_use]
    pub fn shortened(&self) -> Self {
        let mut values = [self.desired.clone(), self.found.clone()];
        if values.iter().any(|it| it.len() > MAX_VALUE_BYTES)
            && let [Ok(one), Ok(other)] = values
                .each_ref()
                .map(|it| serde_json::from_str::<String>(it))
        {
            let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
            let skipped = same.count().saturating_sub(CONTEXT_CHARS);
            values = [excerpt(&one, skipped), excerpt(&other, skipped)];
        }
        let [desired, found] = values.map(truncate_value);
        Self {
            path: self.path.clone(),
            desired,
            found,
        }
    }
}

/// Returns the part of `text` that follows the first `skipped` characters, as JSON.
fn excerpt(text: &str, skipped: usize) -> String {
    let mut rest = text.chars().skip(skipped);
    let shown: String = rest.by_ref().take(EXCERPT_CHARS).collect();
    let left = if skipped > 0 { "…" } else { "" };
    let right = if rest.next().is_some() { "…" } else { "" };
    serde_json::Value::from(format!("{left}{shown}{right}")).to_string()
}

/// Like [`masked_in_full`], but each difference is [shortened](MaskedDifference::shortened).
pub fn masked(
    differences: &[PropertyDifference],
    secrets: Option<&Secrets>,
    schema: Option<&TypeSchema>,
) -> Vec<MaskedDifference> {
    let whole = masked_in_full(differences, secrets, schema);
    whole.iter().map(MaskedDifference::shortened).collect()
}

/// Masks the secret values in `differences`. If `secrets` is `None`, all values are masked.
pub fn masked_in_full(
    differences: &[PropertyDifference],
    secrets: Option<&Secrets>,
    schema: Option<&TypeSchema>,
) -> Vec<MaskedDifference> {
    let texts = LazyCell::new(|| secrets.map(Secrets::set).unwrap_or_default());
    let one = |difference: &PropertyDifference| {
        let path = pointer(&difference.path);
        let by_schema = difference
            .path
            .top()
            .and_then(|name| schema?.property(name))
            .is_some_and(|property| property.secret);
        let by_value = secrets.is_none_or(|secrets| {
            (secrets.at.iter()).any(|secret| pointers_overlap(&path, secret))
        });
        let show = |value: &serde_json::Value| {
            if by_schema || by_value {
                return masked_json();
            }
            // A provider may copy a secret into a property that the template does not set.
            let mut value = value.clone();
            scrub::json(&texts, &mut value);
            value.to_string()
        };
        MaskedDifference {
            desired: show(&difference.desired),
            found: show(&difference.found),
            path,
        }
    };
    differences.iter().map(one).collect()
}

fn masked_json() -> String {
    format!("\"{MASK}\"")
}

/// Converts a property path to a JSON pointer.
pub(crate) fn pointer(path: &PropertyPath) -> String {
    let mut pointer = String::new();
    for step in &path.0 {
        pointer.push('/');
        match step {
            Step::Name(name) => pointer.push_str(&name.replace('~', "~0").replace('/', "~1")),
            Step::Index(index) => pointer.push_str(&index.to_string()),
        }
    }
    pointer
}

/// Returns whether two JSON pointers are equal, or either is a prefix of the other.
pub fn pointers_overlap(one: &str, other: &str) -> bool {
    let within = |inner: &str, outer: &str| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    within(one, other) || within(other, one)
}

fn truncate_value(mut text: String) -> String {
    if text.len() > MAX_VALUE_BYTES {
        text.truncate(text.floor_char_boundary(MAX_VALUE_BYTES));
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn difference(path: PropertyPath) -> PropertyDifference {
        PropertyDifference {
            path,
            desired: json!("hunter2"),
            found: json!("other"),
        }
    }

    fn at(sensitive: &[&str]) -> Secrets {
        Secrets {
            at: sensitive.iter().map(|text| (*text).to_owned()).collect(),
            ..Secrets::default()
        }
    }

    fn shown(path: PropertyPath, sensitive: &[&str]) -> MaskedDifference {
        masked(&[difference(path)], Some(&at(sensitive)), None).remove(0)
    }

    #[test]
    fn masks_secret_copied_to_another_property() {
        let declared = json!({ "tags": { "key": "hunter2" } });
        let secrets = Secrets::at(declared.as_object().unwrap(), &["/tags/key".to_owned()]);
        let repeated = [difference(PropertyPath::property("tags_all").name("key"))];
        let shown = masked(&repeated, Some(&secrets), None).remove(0);
        assert_eq!((shown.desired, &*shown.found), (masked_json(), "\"other\""));
    }

    #[test]
    fn masks_difference_that_overlaps_secret_path() {
        let content = PropertyPath::property("content");
        assert_eq!(shown(content.clone(), &[]).desired, "\"hunter2\"");
        assert_eq!(shown(content.clone(), &["/content"]).desired, masked_json());
        assert_eq!(
            shown(content.name("key"), &["/content"]).found,
            masked_json()
        );
        assert_eq!(
            shown(content.clone(), &["/content/key/0"]).found,
            masked_json()
        );
        assert_eq!(shown(content, &["/content2"]).desired, "\"hunter2\"");
    }

    #[test]
    fn shows_file_content_unless_derived_from_secret() {
        let companion = anneal_provider_core::Companion::this_program();
        let registry = anneal_provider::Registry::built_in(&companion);
        let schema = registry.schema("Anneal::File");
        let edited = [difference(PropertyPath::property("content"))];
        let shown = masked(&edited, Some(&at(&[])), schema).remove(0);
        assert_eq!(
            (&*shown.desired, &*shown.found),
            ("\"hunter2\"", "\"other\"")
        );
        let hidden = masked(&edited, Some(&at(&["/content"])), schema).remove(0);
        assert!(hidden.is_hidden());
    }

    #[test]
    fn long_strings_are_shortened_around_their_first_difference() {
        let long = |end: &str| json!(format!("{}{end}", "x".repeat(600)));
        let differences = [PropertyDifference {
            path: PropertyPath::property("content"),
            desired: long("a"),
            found: long("b"),
        }];
        let whole = masked_in_full(&differences, Some(&at(&[])), None).remove(0);
        assert_eq!(whole.found, long("b").to_string());
        let expected = format!("\"…{}b\"", "x".repeat(CONTEXT_CHARS));
        assert_eq!(whole.shortened().found, expected);
    }

    #[test]
    fn masks_all_values_if_secrets_are_unknown() {
        let found = masked(&[difference(PropertyPath::property("mode"))], None, None);
        assert_eq!(found[0].desired, masked_json());
        assert_eq!(found[0].path, "/mode");
    }

    #[test]
    fn masks_schema_secret_and_escapes_pointer() {
        let mut schema = TypeSchema::new("T", "A type.");
        let secret = anneal_provider_core::PropertySchema::new("a/b", &[], "A secret.").secret();
        schema.properties.push(secret);
        let found = masked(
            &[difference(PropertyPath::property("a/b"))],
            Some(&at(&[])),
            Some(&schema),
        );
        assert_eq!(found[0].desired, masked_json());
        assert_eq!(found[0].path, "/a~1b");
    }
}
