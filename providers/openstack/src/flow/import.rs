//! Import of existing objects. The only write is the ownership tag.
//!
//! The declared properties become the baseline for later changes. A difference between the template
//! and the object has one of three outcomes:
//!
//! * An immutable property: the import is refused.
//! * A property in [`DISRUPTIVE`]: the object keeps its value until the template changes the property.
//! * Any other property: the difference is recorded as drift, and follows the stack's drift policy.

use std::collections::BTreeMap;

use anneal_provider_core::{
    Failure, FailureClass, FailureEffect, Found, ObjectState, PropertyDifference, PropertyDigests,
    PropertyPath, Values,
};
use serde_json::{Value, json};

use super::{Flow, top_level_name};
use crate::cloud::find::is_uuid;
use crate::object::compare::{Mismatch, if_resolved};
use crate::object::descriptor::id;
use crate::object::status::{Stage, read_live};
use crate::object::{Call, ObjectRecord, ResourceType};

/// Properties whose change interrupts a workload or cannot be undone.
const DISRUPTIVE: &[(&str, &[&str])] = &[
    ("OS::Nova::Server", &["flavor", "image", "networks"]),
    ("OS::Cinder::Volume", &["size", "volume_type"]),
    ("OS::Neutron::Port", &["fixed_ips", "no_fixed_ips"]),
];

/// The properties that differ from the template, keyed by property name.
pub(super) type Mismatches = BTreeMap<String, Mismatch>;

impl Flow<'_> {
    /// Imports the object with this id, which may be in the format that Heat exports. `exported` is
    /// the object's `resource_data` from a stack export, or empty.
    pub(crate) async fn import_object(
        &self,
        given: &str,
        exported: &[u8],
        properties: &Values,
    ) -> Result<ObjectState, Failure> {
        let object = self.import_target(given, properties).await?;
        let object = object.ok_or_else(|| {
            let type_name = self.descriptor().type_name;
            let is_key_pair = type_name == "OS::Nova::KeyPair";
            let hint = is_key_pair.then_some("; only its owner can see a key pair");
            Failure::refused(format!(
                "nothing to import: there is no {type_name} {given} in {} that matches the template{}",
                self.call.cloud.place,
                hint.unwrap_or_default()
            ))
        })?;
        self.refuse_failed(&object)?;
        let mut object = self.wait_ready(object).await?;
        let mismatches = self.mismatches(&object, properties).await?;
        self.refuse_conflicts(&mismatches)?;
        let kind = self.kind;
        // Write the ownership tag only for a real import. A preview must not modify the object, and
        // is recognized by its fencing token of 0.
        if self.call.ctx.fencing_token != 0 {
            self.tag_if_possible(&object).await?;
            let tagged = read_live(&self.call, kind, id(&object)?).await?;
            object = self.wait_ready(tagged.unwrap_or(object)).await?;
        }
        kind.annotate_import(&self.call, &mut object, properties)
            .await?;
        if properties.get("save_private_key") == Some(&Value::Bool(true)) {
            let mut exported: Values = serde_json::from_slice(exported).unwrap_or_default();
            match exported.remove("private_key").filter(Value::is_string) {
                Some(private_key) => object["private_key"] = private_key,
                None => {
                    let remark = "Nova does not store private keys, so `private_key` is empty";
                    self.call.ctx.remark(remark);
                }
            }
        }
        let mut record = ObjectRecord {
            imported: true,
            ..self.build_record(&object, properties, None)
        };
        self.report_mismatches(&mismatches, properties);
        for (name, mismatch) in mismatches {
            if !self.is_disruptive(&name) {
                record.seen.insert(name, mismatch.desired);
            }
        }
        self.build_result_with(&object, record).await
    }

    /// Writes the ownership tag, unless the cloud refuses the tag, as for a locked server or a full
    /// description. A preview cannot predict a refusal, so failing would strand a stack that Heat
    /// has already abandoned.
    ///
    /// Another instance's tag must be replaced, or that instance could still delete the object.
    async fn tag_if_possible(&self, object: &Value) -> Result<(), Failure> {
        let tag = self.descriptor().tag;
        let is_untagged = tag.field().is_some() && tag.instance_on(object).is_none();
        match self.kind.write_tag(&self.call, object).await {
            Err(failure)
                if is_untagged
                    && failure.class == FailureClass::Permanent
                    && failure.verdict == FailureEffect::NothingDone =>
            {
                let remark = format!("imported without an ownership tag: {}", failure.message);
                self.call.ctx.remark(&remark);
                Ok(())
            }
            written => written,
        }
    }

    /// Reads an object that Anneal does not manage, for an import preview or a resource with an
    /// `external_id`.
    ///
    /// Planning against the returned state predicts the result of an import. The plan shows a
    /// replacement if and only if [`Self::import_object`] would report a conflict.
    pub(super) async fn inspect(
        &self,
        given: &str,
        properties: &Values,
    ) -> Result<Option<Found>, Failure> {
        let object = match read_live(&self.call, self.kind, given).await {
            Ok(Some(object)) => Some(object),
            literal => match if_resolved(self.import_target(given, properties).await)? {
                Some(Some(object)) => Some(object),
                _ => literal?,
            },
        };
        let Some(object) = object else {
            return Ok(None);
        };
        let mut actual = properties.clone();
        let mut differences = Vec::new();
        for (name, Mismatch { desired, found }) in self.mismatches(&object, properties).await? {
            actual.insert(name.clone(), json!({ "found": found }));
            differences.push(PropertyDifference {
                path: PropertyPath::property(&name),
                desired,
                found,
            });
        }
        // An import never changes the `DISRUPTIVE` properties, so record them with the template's
        // values. If they were recorded as different, the plan could wrongly show a server as being
        // replaced, depending on its update policy.
        for (name, value) in properties {
            if self.is_disruptive(name) {
                actual.insert(name.clone(), value.clone());
            }
        }
        let record = ObjectRecord {
            made_of: PropertyDigests::of(&actual),
            ..self.incomplete_record()
        };
        Ok(Some(Found {
            made: self.build_result_with(&object, record).await?,
            as_aimed: false,
            differences,
        }))
    }

    async fn import_target(
        &self,
        given: &str,
        properties: &Values,
    ) -> Result<Option<Value>, Failure> {
        match self.kind.import_id(&self.call, given, properties).await? {
            Some(id) => read_live(&self.call, self.kind, &id).await,
            None => Ok(None),
        }
    }

    /// Returns the properties in which the existing `object` differs from the template. Checks
    /// every property of the resource type, because omitting a property can also be a mismatch.
    pub(super) async fn mismatches(
        &self,
        object: &Value,
        properties: &Values,
    ) -> Result<Mismatches, Failure> {
        let mut mismatches = Mismatches::new();
        for property in &self.call.schema.properties {
            let name = &property.name;
            let compared = self.kind.compare(&self.call, object, properties, name);
            if let Some(mismatch) = if_resolved(compared.await)?.flatten() {
                mismatches.insert(name.clone(), mismatch);
            }
        }
        Ok(mismatches)
    }

    fn refuse_failed(&self, object: &Value) -> Result<(), Failure> {
        let Some(status) = self.descriptor().status else {
            return Ok(());
        };
        let state = object[status.field].as_str().unwrap_or_default();
        if self.stage(object) != Stage::Failed && !state.starts_with("error") {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "the object's status is {state}. It was left untouched: repair it or reset its \
             state, then retry"
        )))
    }

    fn refuse_conflicts(&self, mismatches: &Mismatches) -> Result<(), Failure> {
        let conflicts = mismatches
            .iter()
            .filter(|(name, _)| !self.is_updatable(name));
        let conflicts: Vec<String> = conflicts
            .map(|(name, it)| {
                format!(
                    "`{name}` is {} in the cloud, but {} in the template",
                    it.found, it.desired
                )
            })
            .collect();
        if conflicts.is_empty() {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "{}. These properties cannot be updated in place; change the template to match the \
             existing object",
            conflicts.join("; ")
        )))
    }

    fn is_disruptive(&self, property: &str) -> bool {
        let type_name = self.descriptor().type_name;
        let mut types = DISRUPTIVE.iter();
        types.any(|(name, properties)| *name == type_name && properties.contains(&property))
    }

    fn report_mismatches(&self, mismatches: &Mismatches, properties: &Values) {
        // A mismatch counts as drift only if the template sets the property to a non-default value.
        // List those properties.
        let declared = PropertyDigests::of(properties).changed(self.call.schema, &Values::new());
        let declared: Vec<String> = declared.iter().map(top_level_name).collect();
        let (drift, retained): (Vec<&String>, Vec<&String>) = mismatches
            .keys()
            .partition(|name| declared.contains(name) && !self.is_disruptive(name));
        for (names, outcome) in [
            (drift, "treated as drift"),
            (
                retained,
                "the current values are kept until you change these properties in the template",
            ),
        ] {
            let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
            if !names.is_empty() {
                let names = names.join(", ");
                let remark = format!("differs from the template in {names}: {outcome}");
                self.call.ctx.remark(&remark);
            }
        }
    }
}

/// Finds the physical ID of a link that is being imported, such as a router interface.
///
/// The import ID `given` has no fixed format. Heat may export `ROUTER:subnet_id=SUBNET`, the ID of
/// a linked object, or an internal database key. The link is therefore looked up by `properties`,
/// and accepted only if its ID contains every UUID in `given`.
pub(crate) async fn link_id<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    given: &str,
    properties: &Values,
) -> Result<Option<String>, Failure> {
    let found = kind.find(call, Some(properties)).await?;
    Ok(found.filter(|id| names_only(given, id)))
}

/// Whether every UUID in `given` also occurs in `id`.
pub(crate) fn names_only(given: &str, id: &str) -> bool {
    let mut uuids = given.split([':', '=']).filter(|part| is_uuid(part));
    uuids.all(|uuid| id.contains(uuid))
}
