//! Decides whether an edited `delete` command applies to an object that gets no more updates.
//!
//! An edit may correct the command, but may also follow a `create` that now names another object.
//! Running the command would then leave the old object, and could delete the new one.

use anneal_provider_core::provider::{DeleteEditor, EditedDelete};
use anneal_provider_core::read_values::{digest, from_private, to_private};
use anneal_provider_core::request::Values;
use serde::{Deserialize, Serialize};

use super::CommandProvider;
use super::spec::CommandSpec;

pub(super) const EDIT_UNUSED: &str = "The applied `delete` ran instead of the edited one, which may \
    name another object because `create`, `environment` or `working_directory` has changed too. To \
    correct `delete`, undo those other changes first";

/// How the declared `delete` command differs from the applied one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum DeleteEdit {
    /// The declaration names the same object, so this command replaces the applied one.
    Replaces(Vec<String>),
    /// `create` has changed too. This command runs first, and the applied one if the object remains.
    Precedes(Vec<String>),
    /// The declaration may name another object.
    Unused,
}

impl DeleteEditor for CommandProvider {
    fn edit(&self, private: &[u8], is_tainted: bool, declared: &Values) -> Option<EditedDelete> {
        let applied: CommandSpec = from_private(private)?;
        let spec = applied.edited(is_tainted, &CommandSpec::parse(declared).ok()?)?;
        let follows_edit = (spec.delete_edit.as_ref()).map(|edit| *edit != DeleteEdit::Unused);
        Some(EditedDelete::new(to_private(&spec), follows_edit))
    }
}

impl CommandSpec {
    fn edited(mut self, is_tainted: bool, declared: &Self) -> Option<Self> {
        let command = declared.delete.clone()?;
        let has_same_inputs = self.environment == declared.environment
            && self.working_directory == declared.working_directory;
        let Some(applied) = &self.delete else {
            // Without `delete`, a leftover is claimed without proof, so it must not gain a command.
            let gains = !is_tainted && has_same_inputs && self.create == declared.create;
            self.delete_edit = Some(DeleteEdit::Replaces(command.clone()));
            self.delete = Some(command);
            return gains.then_some(self);
        };
        let create = Some(digest(&to_private(&declared.create)));
        if *applied == command {
            self.shares_delete_with = create;
            return (has_same_inputs && self.create != declared.create).then_some(self);
        }
        let has_same_read = self.effective_read().is_some() && self.read == declared.read;
        self.delete_edit = Some(if !has_same_inputs {
            DeleteEdit::Unused
        } else if self.create == declared.create {
            DeleteEdit::Replaces(command)
        } else if self.shares_delete_with == create || (is_tainted && has_same_read) {
            DeleteEdit::Precedes(command)
        } else {
            DeleteEdit::Unused
        });
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(edits: &Value) -> CommandSpec {
        let mut properties = json!({"create": ["make"], "read": ["test"], "delete": ["typo"]});
        let properties = properties.as_object_mut().unwrap();
        properties.extend(edits.as_object().unwrap().clone());
        CommandSpec::parse(properties).unwrap()
    }

    #[test]
    fn edit_applies_only_if_the_declaration_names_the_same_object() {
        let replaces = DeleteEdit::Replaces(vec!["rm".to_owned()]);
        let precedes = DeleteEdit::Precedes(vec!["rm".to_owned()]);
        let unused = DeleteEdit::Unused;
        for (mut edits, is_tainted, expected) in [
            (json!({}), false, &replaces),
            (json!({"read": ["other"]}), true, &replaces),
            (json!({"create": ["other"]}), true, &precedes),
            (json!({"create": ["other"]}), false, &unused),
            (
                json!({"create": ["other"], "read": ["other"]}),
                true,
                &unused,
            ),
            (json!({"environment": {"NAME": "other"}}), true, &unused),
            (json!({"working_directory": "other"}), false, &unused),
        ] {
            edits["delete"] = json!(["rm"]);
            let edited = spec(&json!({})).edited(is_tainted, &spec(&edits)).unwrap();
            assert_eq!(edited.delete_edit.as_ref(), Some(expected), "{edits}");
        }
    }

    #[test]
    fn edit_applies_to_a_replaced_object_that_shared_the_command() {
        let successor = spec(&json!({"create": ["next"]}));
        let failed = spec(&json!({})).edited(false, &successor).unwrap();
        assert_eq!(failed.delete_edit, None);
        let edit = |create: &str| {
            let declared = spec(&json!({"create": [create], "delete": ["rm"]}));
            failed.clone().edited(false, &declared).unwrap().delete_edit
        };
        let precedes = DeleteEdit::Precedes(vec!["rm".to_owned()]);
        assert_eq!(edit("next"), Some(precedes));
        assert_eq!(edit("other"), Some(DeleteEdit::Unused));
    }

    #[test]
    fn only_a_complete_object_with_the_same_declaration_gains_a_delete_command() {
        let gained = |is_tainted, edits| {
            let applied = spec(&json!({"delete": null}));
            applied.edited(is_tainted, &spec(&edits))?.delete
        };
        assert_eq!(gained(false, json!({})).unwrap(), ["typo"]);
        assert_eq!(gained(true, json!({})), None);
        assert_eq!(gained(false, json!({"create": ["other"]})), None);
    }
}
