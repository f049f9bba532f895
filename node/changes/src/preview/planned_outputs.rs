//! Predicts the values that a template's outputs will have after the apply.

use anneal_definition::{KnownValue, Lookup};
use anneal_proto::{stored::v1 as stored, v1};
use anneal_provider_core::Reference;
use anneal_resource::computed::NewValues as _;
use anneal_statemachine::id::Revision;
use anneal_store::replica::Replica;

use super::{planned_values::PlannedValues, planner::Planner};
use crate::outputs::floating_ips::{ADDRESS_ATTRIBUTES, FLOATING_IP_TYPES, SERVER};
use crate::outputs::{WithFloatingIps, failed_output, group_member, planned_output};
use crate::submission::{PreparedChange, SubmitError, read_head, rollback_target, stored_head};

/// Returns the outputs that the stack declares after the change, or `None` if the change deletes
/// the stack.
pub(super) fn declared(
    replica: &Replica,
    header: &v1::SubmitHeader,
    prepared: &PreparedChange,
) -> Result<Option<Vec<stored::Output>>, SubmitError> {
    let base = prepared.base.as_ref();
    let deletes_stack = match (header.verb(), base) {
        (v1::Verb::Rollback, Some(base)) => {
            rollback_target(replica, base, header.to_revision.map(Revision))? == Revision(0)
        }
        (verb, _) => verb == v1::Verb::Delete,
    };
    if deletes_stack {
        return Ok(None);
    }
    Ok(Some(
        match (&prepared.difference.head, base.and_then(|base| base.head)) {
            (Some(new), _) => read_head(&new.bytes)?.outputs,
            (None, Some(digest)) => stored_head(replica, digest)?.outputs,
            (None, None) => Vec::new(),
        },
    ))
}

impl Planner<'_> {
    /// Evaluates `outputs`. Must be called after every resource and group has been planned.
    pub(super) fn plan_outputs(&self, outputs: &[stored::Output]) -> Vec<v1::PlannedOutput> {
        if outputs.is_empty() {
            return Vec::new();
        }
        let values = FinalValues::new(self);
        let plan =
            |output: &stored::Output| match self.evaluator.evaluate_output(&output.body, &values) {
                Ok(found) if !(found.value.is_null() && found.unknown.is_empty()) => {
                    planned_output(&output.name, found, None)
                }
                Ok(null) if !self.lacks_member(output) => planned_output(&output.name, null, None),
                _ => failed_output(&output.name),
            };
        outputs.iter().map(plan).collect()
    }

    /// Returns whether `output` reads a member that its group will not have.
    fn lacks_member(&self, output: &stored::Output) -> bool {
        output.references.iter().any(|reference| {
            let member = reference.attribute.as_deref().and_then(group_member);
            member.is_some_and(|member| {
                let planned = self.planned(&format!("{}/{member}", reference.resource));
                planned.is_none_or(|(change, _)| change.action == "delete")
            })
        })
    }
}

/// The [`PlannedValues`] that are certain, with the floating IPs that outputs add to servers.
struct FinalValues<'a> {
    planner: &'a Planner<'a>,
    planned: PlannedValues<'a>,
    has_floating_ips: bool,
    changes_floating_ips: bool,
}

impl<'a> FinalValues<'a> {
    fn new(planner: &'a Planner<'a>) -> Self {
        let all = planner.planned.values();
        let mut floating = all.filter(|(_, type_name)| FLOATING_IP_TYPES.contains(&&**type_name));
        Self {
            planner,
            planned: PlannedValues::new(planner),
            has_floating_ips: floating.clone().next().is_some(),
            changes_floating_ips: floating.any(|(change, _)| change.action != "unchanged"),
        }
    }
}

impl Lookup for FinalValues<'_> {
    fn stack_id(&self) -> Option<String> {
        self.planned.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        let (change, type_name) = self.planner.planned(resource)?;
        let schema = self.planner.schema(type_name);
        // An update keeps the object's id, but may change an attribute that stands in for the id.
        if let Some(Reference::Attribute(name)) = schema.map(|schema| &schema.reference)
            && change.reference_id.is_none()
            && let Some(new) = self.planned.new_value(resource, Some(name))
        {
            let stored = self.planner.stored_name(resource);
            if new?.value != self.planner.values().attribute(stored, name)?.value {
                return None;
            }
        }
        (self.planned.reference_id(resource)).filter(|_| !change.may_be_deleted)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let (change, type_name) = self.planner.planned(resource)?;
        // The provider has predicted the attributes for only one of the possible actions.
        let may_be_new = change.may_be_replaced && !change.kept_attributes.contains(attribute);
        if may_be_new || change.may_be_deleted {
            return None;
        }
        if self.has_floating_ips
            && **type_name == *SERVER
            && ADDRESS_ATTRIBUTES.contains(&attribute)
        {
            let is_new = self.planned.new_value(resource, Some(attribute)).is_some();
            if is_new || self.changes_floating_ips {
                return None;
            }
            let stored = self.planner.stored_name(resource);
            return WithFloatingIps(self.planner.values()).attribute(stored, attribute);
        }
        self.planned.attribute(resource, attribute)
    }
}
