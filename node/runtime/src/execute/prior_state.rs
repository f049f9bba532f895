//! Loads an instance's stored state for a provider call.

use anneal_provider_core::{Values as Properties, groups::NESTED};
use anneal_resource::values::canonical;
use anneal_statemachine::command::{ActionResult, ProbeResult};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::{Action, AttributeRow};
use anneal_store::replica::Rows;
use bytes::Bytes;

use super::preflight::ActionSnapshot;

/// An instance's stored state, which is passed to the provider: its last applied properties, its
/// attributes and the provider's private data.
#[derive(Default)]
pub(super) struct PriorState {
    pub(super) properties: Option<Properties>,
    pub(super) attributes: Properties,
    /// The names of the attributes that are stored as sensitive.
    pub(super) secret_attributes: Vec<Text>,
    pub(super) private: Bytes,
    /// The object was imported, and has not been updated successfully since.
    pub(super) is_fresh_import: bool,
}

/// The attributes that were secret before an action, whose new inputs may no longer show why.
pub(super) struct PriorSecrets {
    names: Vec<Text>,
    /// The encoded values that the provider computed. After a rotation, an id still contains the
    /// secret from which it was built.
    computed: Vec<Bytes>,
    /// The attribute that keeps parts of its earlier values, and so stays secret when it changes.
    merged: Option<&'static str>,
}

impl PriorSecrets {
    pub(super) fn keep_masked(&self, result: &mut ActionResult) {
        // After an update that did not succeed, any attribute may still hold the previous secrets.
        let (values, is_unconfirmed) = match result {
            ActionResult::Done(object)
            | ActionResult::Probed(ProbeResult::MatchesTarget(object)) => {
                (Some(&mut object.values), false)
            }
            ActionResult::Probed(ProbeResult::Differs(object)) => (Some(&mut object.values), true),
            ActionResult::Failed(failure) => {
                let object = failure.partial_object.as_mut();
                (object.map(|object| &mut object.values), true)
            }
            _ => return,
        };
        for value in values.into_iter().flatten() {
            let is_kept = self.computed.contains(&value.bytes);
            value.sensitive |= match &value.name {
                Some(name) => {
                    self.names.contains(name)
                        && (is_kept || is_unconfirmed || self.merged == Some(&**name))
                }
                None => is_kept,
            };
        }
    }
}

impl PriorState {
    /// Without `has_secret_inputs`, a successful action unmasks the attributes of a Terraform type,
    /// as Terraform does. Other types keep what their create returned, which may contain a password
    /// that is no longer an input.
    pub(super) fn secrets(&self, type_name: &str, has_secret_inputs: bool) -> PriorSecrets {
        let keeps_results = !anneal_provider_core::is_hosted(type_name);
        let imported = (self.is_fresh_import && keeps_results).then(Default::default);
        let arguments = self
            .properties
            .as_ref()
            .or(imported.as_ref())
            .filter(|_| has_secret_inputs || keeps_results);
        let computed = self.secret_attributes.iter().filter_map(|name| {
            let value = self.attributes.get(&**name)?;
            let has_text =
                value.is_string() || (keeps_results && (value.is_object() || value.is_array()));
            (has_text && !arguments?.contains_key(&**name)).then(|| canonical(value))
        });
        PriorSecrets {
            names: self.secret_attributes.clone(),
            computed: computed.collect(),
            merged: (type_name == "Anneal::Http").then_some("body"),
        }
    }

    pub(super) fn for_action(rows: &Rows<'_>, snapshot: &ActionSnapshot) -> std::io::Result<Self> {
        let instance = snapshot.assignment.instance;
        match snapshot.assignment.action {
            Action::Create => Ok(Self::default()),
            // Deleting a resource without an external object only removes Anneal's record. That
            // needs no properties or attributes, so load only the provider's private data.
            Action::Delete if snapshot.traits.derived_id && !snapshot.continues_delete() => {
                Self::private_only(rows, instance)
            }
            // A group's properties and attributes list all of its members. The update replaces
            // both, and reads neither.
            Action::Update
                if &*snapshot.assignment.type_name == NESTED
                    && snapshot.applied_fingerprint.is_some()
                    && snapshot.ignored.is_empty() =>
            {
                Self::private_only(rows, instance)
            }
            // The instance has no attributes, so do not scan storage for them. Even an empty range
            // scan costs as much as several point reads, and freezes the store's current write
            // buffer.
            _ if !snapshot.has_attributes => Self::with_attributes(rows, instance, Vec::new()),
            Action::Delete | Action::Update | Action::Probe => Self::load(rows, instance),
        }
    }

    pub(super) fn load(rows: &Rows<'_>, instance: InstanceId) -> std::io::Result<Self> {
        Self::with_attributes(rows, instance, rows.attributes(instance)?)
    }

    fn private_only(rows: &Rows<'_>, instance: InstanceId) -> std::io::Result<Self> {
        Ok(Self {
            private: rows.private(instance)?.unwrap_or_default(),
            ..Self::default()
        })
    }

    fn with_attributes(
        rows: &Rows<'_>,
        instance: InstanceId,
        attributes: Vec<(Text, AttributeRow)>,
    ) -> std::io::Result<Self> {
        let properties = rows.properties(instance)?;
        Ok(Self {
            is_fresh_import: properties.as_deref() == Some(super::import::NO_PROPERTIES),
            // Treat unreadable properties as unknown. Providers must handle unknown properties
            // anyway.
            properties: properties.and_then(|bytes| serde_json::from_slice(&bytes).ok()),
            secret_attributes: (attributes.iter().filter(|(_, row)| row.sensitive))
                .map(|(name, _)| name.clone())
                .collect(),
            attributes: attributes
                .into_iter()
                .filter_map(|(name, row)| {
                    Some((name.to_string(), serde_json::from_slice(&row.bytes).ok()?))
                })
                .collect(),
            private: rows.private(instance)?.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use anneal_resource::values::reported_value;
    use anneal_statemachine::command::ReportedObject;
    use serde_json::json;

    use super::*;

    #[test]
    fn merged_response_stays_masked_after_its_secret_input_is_removed() {
        let prior = PriorState {
            secret_attributes: vec!["body".into()],
            ..PriorState::default()
        };
        let result = |is_masked| {
            ActionResult::Done(ReportedObject {
                values: vec![reported_value(
                    Some("body"),
                    &json!({"dsn": "old"}),
                    is_masked,
                )],
                ..ReportedObject::default()
            })
        };
        let mut reported = result(false);
        prior
            .secrets("Anneal::Http", false)
            .keep_masked(&mut reported);
        assert_eq!(reported, result(true));
    }

    #[test]
    fn id_stays_masked_after_its_secret_is_rotated() {
        let id = json!("user/old");
        let prior = PriorState {
            properties: Some(Properties::new()),
            attributes: Properties::from_iter([("id".to_owned(), id.clone())]),
            secret_attributes: vec!["id".into()],
            ..PriorState::default()
        };
        let result = |id: &serde_json::Value, is_masked: bool| {
            let values = [None, Some("id")].map(|name| reported_value(name, id, is_masked));
            ActionResult::Done(ReportedObject {
                values: values.to_vec(),
                ..ReportedObject::default()
            })
        };
        for (type_name, id, has_secret_inputs, is_masked) in [
            ("a_b", &id, true, true),
            ("a_b", &id, false, false),
            ("Anneal::Command", &id, false, true),
            ("a_b", &json!("other"), true, false),
        ] {
            let mut reported = result(id, false);
            prior
                .secrets(type_name, has_secret_inputs)
                .keep_masked(&mut reported);
            assert_eq!(reported, result(id, is_masked));
        }
    }
}
