//! Supports `up --adopt`, which is used after a cluster's state was lost. Finds the object that the
//! lost cluster created for a resource. The search is read-only.

use anneal_provider_core::{Failure, Values, is_physical_name_of};
use serde_json::Value;

use super::Flow;
use crate::object::Leftovers;
use crate::object::descriptor::{id, is_labelled};
use crate::object::tag::{KEY, TagLocation};

/// Properties that identify an object if its type has no name.
const IDENTIFYING: [&str; 5] = [
    "floating_ip",
    "floating_ip_address",
    "id",
    "port_id",
    "security_group",
];

/// How adoption decides that an existing cloud object belongs to a resource in the template.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// The object has the name that the template declares, or was created under the name that
    /// Anneal generates for the resource.
    Name,
    /// The object cannot be recognized by name, so its properties must match those in the template.
    Properties,
}

impl Flow<'_> {
    /// Returns the ID of the object that another cluster created for this resource.
    ///
    /// Also finds an object that already has this instance's ownership tag. Such an object can
    /// exist if the cluster was restored from an older state.
    ///
    /// # Errors
    ///
    /// Returns an error if several objects qualify, or if the only candidate cannot be proven to
    /// belong to the resource.
    pub(crate) async fn find_leftover(
        &self,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let objects = match self.kind.leftovers(&self.call, properties).await? {
            Leftovers::Identified(id) => return Ok(id),
            Leftovers::Candidates(objects) => objects,
        };
        let ctx = self.call.ctx;
        let is_own = |object: &&Value| self.owner(object) == Some(ctx.instance_id.as_str());
        if let Some(own) = objects.iter().find(is_own) {
            return Ok(Some(id(own)?.to_owned()));
        }
        let (mut named, mut similar) = (Vec::new(), Vec::new());
        for object in &objects {
            match self.evidence(object, properties) {
                Some(Evidence::Name) => named.push(id(object)?),
                Some(Evidence::Properties)
                    if self.mismatches(object, properties).await?.is_empty() =>
                {
                    similar.push(id(object)?);
                }
                _ => {}
            }
        }
        let is_declared = |name: &&str| properties.get(*name).is_some_and(|value| *value != "");
        let is_proven = !named.is_empty() || IDENTIFYING.iter().any(is_declared);
        let candidates = if named.is_empty() { similar } else { named };
        match candidates[..] {
            [] => Ok(None),
            [only] if is_proven => Ok(Some(only.to_owned())),
            _ => Err(Failure::refused(format!(
                "cannot tell which object to adopt from the lost cluster; candidates: {}. Choose \
                 one with `--import {resource}=ID`, or create a new one with `anneal resource \
                 resolve {} {resource} --absent`",
                candidates.join(", "),
                ctx.stack,
                resource = ctx.resource,
            ))),
        }
    }

    /// Returns the instance ID in the object's ownership tag. Images store the tag in a property.
    fn owner<'o>(&self, object: &'o Value) -> Option<&'o str> {
        let tagged = self.descriptor().tag.instance_on(object);
        tagged.or_else(|| object[KEY].as_str())
    }

    fn evidence(&self, object: &Value, properties: &Values) -> Option<Evidence> {
        let (ctx, tag) = (self.call.ctx, self.descriptor().tag);
        let is_foreign = match self.owner(object) {
            Some(owner) => ctx.is_of_another_cluster(owner),
            None => tag.field().is_none() && !self.kind.has_custom_tag(),
        };
        if !is_foreign {
            return None;
        }
        if tag == TagLocation::Description && self.call.schema.property("name").is_none() {
            let label = tag.strip("description", &object["description"]);
            let label = label.as_str().unwrap_or_default();
            return match is_physical_name_of(ctx, label) {
                true => Some(Evidence::Name),
                false if is_labelled(self.descriptor()) && !label.is_empty() => None,
                false => Some(Evidence::Properties),
            };
        }
        let name = object["name"].as_str().unwrap_or_default();
        let declared = properties.get("name").and_then(Value::as_str);
        let is_named = match declared.filter(|declared| !declared.is_empty()) {
            Some(declared) if name == declared => true,
            // With `TagLocation::Name`, an object is created under a generated name and then
            // renamed to its declared name. The previous cluster may have stopped between these
            // steps, so accept the generated name too.
            Some(_) => tag == TagLocation::Name && is_physical_name_of(ctx, name),
            None => is_physical_name_of(ctx, name),
        };
        is_named.then_some(Evidence::Name)
    }
}
