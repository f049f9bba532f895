//! Decides whether a changed property justifies a replacement. Also forwards handover requests, in
//! which the old object releases ports or addresses that its replacement needs.

use std::time::Duration;

use anneal_provider_core::{Failure, FailureClass, HandoverStep, Prior, Values};
use serde_json::Value;

use super::Flow;
use crate::cloud::find::ReferenceKind;
use crate::object::compare::if_resolved;
use crate::object::descriptor::{Conversion, resolve_ids};
use crate::object::{ObjectRecord, Predecessor};

/// Properties that the service cannot change, and for which Heat fails instead of replacing the
/// object. Replacing a project or user would orphan everything that it owns.
const UNCHANGEABLE: [(&str, &str); 4] = [
    ("OS::Keystone::Group", "domain"),
    ("OS::Keystone::Project", "domain"),
    ("OS::Keystone::User", "domain"),
    ("OS::Neutron::Trunk", "port"),
];

/// Delays between attempts to restore the old object after a failed replacement. The total is long
/// enough for an API worker to restart, or for Nova to unbind the ports of a deleted server.
const RESTORE_PAUSES: [Duration; 4] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
];

impl Flow<'_> {
    pub(super) fn is_unchangeable(&self, property: &str) -> bool {
        UNCHANGEABLE.contains(&(self.descriptor().type_name, property))
    }

    pub(super) fn refuse_unchangeable(&self, changed: &[String]) -> Result<(), Failure> {
        match changed.iter().find(|name| self.is_unchangeable(name)) {
            None => Ok(()),
            Some(name) => Err(Failure::refused(format!(
                "`{name}` cannot be changed. Restore its previous value, or declare a new resource \
                 under another name"
            ))),
        }
    }

    /// Returns whether two values of a property refer to the same objects, by name or by ID. Both
    /// values are looked up, so this works even if the service does not report the property, as
    /// with the image of a volume.
    pub(super) async fn is_same_reference(
        &self,
        name: &str,
        before: &Value,
        after: &Value,
    ) -> Result<bool, Failure> {
        let before = if_resolved(self.resolved(name, before).await)?;
        Ok(before.is_some() && before == if_resolved(self.resolved(name, after).await)?)
    }

    async fn resolved(&self, name: &str, value: &Value) -> Result<Value, Failure> {
        let mut fields = self.descriptor().fields.iter();
        let field = fields.find(|field| field.property == name);
        if let Some(Conversion::IdOf(named)) = field.map(|field| field.conversion) {
            return resolve_ids(&self.call, named, value).await;
        }
        let mut value = value.clone();
        if let ("block_device_mapping_v2", Value::Array(disks)) = (name, &mut value) {
            for disk in disks {
                if let Some(image) = disk.get_mut("image") {
                    *image = resolve_ids(&self.call, ReferenceKind::Image, image).await?;
                }
            }
        }
        Ok(value)
    }

    /// Carries out a handover step on the object that is being replaced, such as releasing its
    /// ports for the new object, or restoring them after a failed replacement.
    pub(crate) async fn hand_over(
        &self,
        prior: Prior<'_>,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let (Some(id), Some(mut record)) =
            (prior.physical_id, ObjectRecord::from_bytes(prior.private))
        else {
            return Ok(());
        };
        record.previous = prior.properties.cloned();
        let unknown = Values::new();
        let predecessor = Predecessor {
            id,
            kept: &record,
            properties: prior.properties.unwrap_or(&unknown),
            attributes: prior.attributes,
        };
        // `Restore` gives the old object its ports or addresses back after a failed replacement.
        // The engine retries the other steps, but only logs a failed `Restore`, so retry that step
        // here.
        if matches!(step, HandoverStep::Restore) {
            for pause in RESTORE_PAUSES {
                match self.kind.hand_over(&self.call, &predecessor, step).await {
                    Err(failure) if failure.class == FailureClass::Transient => {
                        tokio::time::sleep(pause).await;
                    }
                    result => return result,
                }
            }
        }
        self.kind.hand_over(&self.call, &predecessor, step).await
    }
}
