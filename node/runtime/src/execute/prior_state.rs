//! Loads an instance's stored state for a provider call.

use anneal_provider_core::{Values as Properties, groups::NESTED};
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

impl PriorState {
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
