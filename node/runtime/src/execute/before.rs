//! What is known of an instance before it is asked about.

use anneal_provider::Values as Properties;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::row::Action;
use anneal_store::replica::Rows;
use bytes::Bytes;

use super::facts::Facts;

/// What was known of the instance.
#[derive(Default)]
pub(super) struct Before {
    pub(super) properties: Option<Properties>,
    pub(super) attributes: Properties,
    pub(super) private: Bytes,
    /// The object was imported, and has not been updated successfully since.
    pub(super) is_fresh_import: bool,
}

impl Before {
    pub(super) fn read(rows: &Rows<'_>, facts: &Facts) -> std::io::Result<Self> {
        let instance = facts.assignment.instance;
        match facts.assignment.action {
            Action::Create => Ok(Self::default()),
            // Without an outside nothing is deleted but the record; what its provider needs is in its own bytes.
            Action::Delete if facts.traits.derived_id => Ok(Self {
                private: rows.private(instance)?.unwrap_or_default(),
                ..Self::default()
            }),
            Action::Delete | Action::Update | Action::Look => Self::of(rows, instance),
        }
    }

    pub(super) fn of(rows: &Rows<'_>, instance: InstanceId) -> std::io::Result<Self> {
        let properties = rows.properties(instance)?;
        let attributes = rows.attributes(instance)?;
        Ok(Self {
            is_fresh_import: properties.as_deref() == Some(super::import::NO_PROPERTIES),
            // Unreadable ones count as not known: providers have to do without them anyway.
            properties: properties.and_then(|bytes| serde_json::from_slice(&bytes).ok()),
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
