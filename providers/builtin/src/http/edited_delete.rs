//! Decides whether an edited `delete` request applies to an object that gets no more updates.

use anneal_provider_core::provider::{DeleteEditor, EditedDelete};
use anneal_provider_core::read_values::to_private;
use anneal_provider_core::request::Values;

use super::HttpProvider;
use super::spec::{HttpSpec, RequestSpec};

impl DeleteEditor for HttpProvider {
    fn edit(&self, private: &[u8], is_tainted: bool, declared: &Values) -> Option<EditedDelete> {
        let mut applied = HttpSpec::from_stored(private)?;
        let declared = HttpSpec::parse(declared).ok()?;
        let is_edited = declared.delete.is_some() && declared.delete != applied.delete;
        if !is_edited || (is_tainted && applied.delete.is_none()) {
            return None;
        }
        // A request without `{id}` is addressed by its path alone, which `read` must confirm.
        let has_same_address = (declared.read == applied.read && applied.read.is_some())
            || declared.delete.as_ref().is_some_and(RequestSpec::needs_id);
        let is_same_object = has_same_address
            && (&applied.url, &applied.create, &applied.id)
                == (&declared.url, &declared.create, &declared.id);
        if is_same_object {
            applied.delete = declared.delete;
        }
        Some(EditedDelete::new(
            to_private(&applied),
            Some(is_same_object),
        ))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn properties(edits: &Value) -> Values {
        let base = json!({
            "url": "http://127.0.0.1",
            "create": { "path": "/things" },
            "delete": { "path": "/typo/{id}" },
        });
        let mut properties = base.as_object().unwrap().clone();
        properties.extend(edits.as_object().unwrap().clone());
        properties
    }

    #[test]
    fn edit_applies_only_if_the_declaration_names_the_same_object() {
        let applied = to_private(&HttpSpec::parse(&properties(&json!({}))).unwrap());
        let path = |edits| {
            let edited = HttpProvider::default().edit(&applied, false, &properties(&edits))?;
            Some(HttpSpec::from_stored(&edited.private)?.delete?.path)
        };
        let delete = json!({ "path": "/things/{id}" });
        assert_eq!(path(json!({})), None);
        assert_eq!(path(json!({ "delete": delete })).unwrap(), "/things/{id}");
        for edits in [
            json!({ "delete": delete, "url": "http://127.0.0.2" }),
            json!({ "delete": { "path": "/things/other" } }),
        ] {
            assert_eq!(path(edits).unwrap(), "/typo/{id}");
        }
    }
}
