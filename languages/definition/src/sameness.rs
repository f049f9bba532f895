//! Decides whether two plugin objects of one type, with equal ids, are the same object.
//!
//! Equal ids alone prove nothing, because some providers give many objects the same id.

/// The namespaces under which the public registries serve the official providers.
const OFFICIAL_NAMESPACES: [&str; 2] = ["hashicorp", "opentofu"];

/// The result of [`compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sameness {
    /// Deleting one object also deletes the other.
    Same,
    /// Deleting one object leaves the other.
    Different,
    /// The provider has reported nothing that decides.
    Unknown,
}

/// What a provider has reported about an object.
pub trait ObjectDescription {
    /// Returns whether all attributes are equal, so that the provider could not tell two delete
    /// requests apart.
    fn has_equal_state(&self, other: &Self) -> bool;

    /// Returns the string attribute `name`.
    fn text(&self, name: &str) -> Option<&str>;

    /// Returns the resource identity, if the provider defines one for the type.
    fn identity(&self) -> Option<&serde_json::Value>;
}

/// Compares two objects of one provider configuration. `source` is the provider's address, such as
/// `registry.opentofu.org/hashicorp/aws`.
pub fn compare<T: ObjectDescription>(source: &str, one: &T, other: &T) -> Sameness {
    let is_same = match (official_provider(source), one.identity(), other.identity()) {
        // These objects exist only in the state, and their ids are values.
        (Some("random" | "time" | "tls"), ..) => false,
        // The id of a file is a digest of its content, and a read never reports its permissions.
        (Some("local"), ..) => one.text("filename") == other.text("filename"),
        _ if one.has_equal_state(other) => true,
        (_, Some(one), Some(other)) => one == other,
        // Arguments that the provider never reads back can differ although the object is the same.
        _ => return Sameness::Unknown,
    };
    if is_same {
        Sameness::Same
    } else {
        Sameness::Different
    }
}

/// Returns the resource type that stands for all types whose objects can take each other's names.
/// Both resource types of the `local` provider manage files.
pub fn canonical_type(type_name: &str) -> &str {
    match type_name {
        "local_sensitive_file" => "local_file",
        other => other,
    }
}

fn official_provider(source: &str) -> Option<&str> {
    let mut parts = source.rsplit('/');
    let (name, namespace) = (parts.next()?, parts.next()?);
    OFFICIAL_NAMESPACES.contains(&namespace).then_some(name)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::Sameness::{Different, Same, Unknown};
    use super::*;

    impl ObjectDescription for (Json, Option<Json>) {
        fn has_equal_state(&self, other: &Self) -> bool {
            self.0 == other.0
        }

        fn text(&self, name: &str) -> Option<&str> {
            self.0[name].as_str()
        }

        fn identity(&self) -> Option<&Json> {
            self.1.as_ref()
        }
    }

    #[test]
    fn only_facts_decide() {
        let object = |filename: &str, mode: &str, identity: Option<&str>| {
            (
                json!({"filename": filename, "mode": mode}),
                identity.map(Json::from),
            )
        };
        let old = object("a", "0644", Some("west"));
        for (source, new, expected) in [
            ("hashicorp/local", object("a", "0600", None), Same),
            ("hashicorp/local", object("b", "0644", None), Different),
            ("acme/local", object("a", "0600", None), Unknown),
            ("hashicorp/aws", object("a", "0600", None), Unknown),
            ("hashicorp/aws", object("a", "0644", None), Same),
            ("hashicorp/aws", object("b", "0600", Some("west")), Same),
            (
                "hashicorp/aws",
                object("a", "0600", Some("east")),
                Different,
            ),
            ("hashicorp/random", object("a", "0644", None), Different),
        ] {
            let found = compare(&format!("registry.opentofu.org/{source}"), &old, &new);
            assert_eq!(found, expected, "{source} {new:?}");
        }
    }
}
