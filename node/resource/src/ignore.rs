//! Applies a resource's `ignore_changes` to update requests and drift reads.
//!
//! An update is built in two steps. First, the ignored paths get their last applied values, so that
//! a template change has no effect. Then [`Provider::accept_changes`] supplies the values that the
//! object has now, so that the update does not revert them. A create uses the template's values.

use anneal_definition::PartlyEvaluated;
use anneal_provider_core::{
    AcceptRequest, CallContext, ERROR_STATUS, Failure, IgnoredPaths, Observed, Prior,
    PropertyDifference, Provider, ReadRequest, TypeSchema, Values,
};
use anneal_statemachine::command::Policy;
use serde_json::Value as Json;

/// Returns whether the difference at `pointer` only reports the new value of a computed attribute.
///
/// A restarted process has such a difference, which is not drift. The provider reports the
/// difference because only an update stores new attributes.
pub fn is_computed(type_name: &str, pointer: &str) -> bool {
    (type_name, pointer) == ("Anneal::Process", "/pid")
}

/// The reason why a drift check could not compare an object with its declaration.
#[derive(Debug)]
pub struct DriftReadError {
    /// The error to report.
    pub failure: Failure,
    /// Whether the object was found, but has an error status.
    pub is_unhealthy: bool,
}

impl From<Failure> for DriftReadError {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            is_unhealthy: false,
        }
    }
}

impl From<DriftReadError> for Failure {
    fn from(error: DriftReadError) -> Self {
        error.failure
    }
}

/// Returns the ignored paths of a resource.
pub fn ignored_paths(policy: Option<&Policy>) -> IgnoredPaths {
    IgnoredPaths::from_pointers(policy.into_iter().flat_map(|it| &it.ignore_changes))
}

/// Copies the values at the `ignore_changes` paths from `kept` into `desired`, and removes those
/// paths from `desired.unknown`. `kept` holds either the last applied properties or the current
/// values from `Provider::accept_changes`.
pub fn keep_values(paths: &IgnoredPaths, kept: &Values, desired: &mut PartlyEvaluated) {
    if paths.is_empty() {
        return;
    }
    paths.copy(kept, &mut desired.properties);
    let (kept, now) = (
        Json::from(kept.clone()),
        Json::from(desired.properties.clone()),
    );
    desired.unknown.retain(|pointer| {
        // An ignored path now holds its previous value from `kept`, and so is no longer unknown.
        // The exception is a newly added list item, which has no previous value.
        let is_new_item = now.pointer(pointer).is_some() && kept.pointer(pointer).is_none();
        is_new_item || !paths.covers_pointer(pointer)
    });
}

/// Reads an object to check for drift, and omits the differences at the ignored paths.
///
/// # Errors
///
/// Fails if the object cannot be read or has an error status. Such a status must not count as
/// drift, because the failure of its repair would halt the stack.
pub async fn read_drift(
    provider: &dyn Provider,
    ctx: &CallContext,
    request: ReadRequest<'_>,
    paths: &IgnoredPaths,
) -> Result<Observed, DriftReadError> {
    let mut observed = provider.read(ctx, request).await?;
    if let Observed::Present(found) = &observed
        && let Some(status) = (found.differences.iter())
            .find(|difference| difference.path.top() == Some(ERROR_STATUS))
    {
        let failure = Failure::refused(format!(
            "the object has status {}; repair it in the cloud, or mark the resource unhealthy to \
             replace it",
            status.found
        ));
        return Err(DriftReadError {
            failure,
            is_unhealthy: true,
        });
    }
    if paths.is_empty() {
        return Ok(observed);
    }
    let schemas = provider.schemas();
    let schema = schemas.iter().find(|it| it.name == request.type_name);
    let differs = remove_ignored(paths, schema, &mut observed);
    let Some(properties) = request.prior.properties.filter(|_| differs) else {
        return Ok(observed);
    };
    // The remaining differences may still be caused by ignored values. A provider may report a
    // whole list when one ignored item changed, or report an attribute derived from an ignored
    // property. So copy the actual values at the ignored paths into the expected state, and compare
    // again.
    let accept = AcceptRequest {
        type_name: request.type_name,
        prior: request.prior,
        properties,
        paths,
    };
    let Some(accepted) = provider.accept_changes(ctx, accept).await? else {
        return Ok(observed);
    };
    let prior = Prior {
        properties: Some(&accepted.properties),
        private: &accepted.private,
        ..request.prior
    };
    let mut observed = provider.read(ctx, ReadRequest { prior, ..request }).await?;
    remove_ignored(paths, schema, &mut observed);
    Ok(observed)
}

/// Removes the differences at the ignored paths, and returns whether any difference remains. Only
/// properties in `schema` can be ignored, so a lost ownership tag, for example, is always reported.
pub fn remove_ignored(
    paths: &IgnoredPaths,
    schema: Option<&TypeSchema>,
    observed: &mut Observed,
) -> bool {
    let Observed::Present(found) = observed else {
        return false;
    };
    let is_property =
        |name: &str| schema.is_none_or(|it| it.any_property || it.property(name).is_some());
    let is_ignored =
        |it: &PropertyDifference| it.path.top().is_some_and(is_property) && paths.covers(&it.path);
    let differed = !found.differences.is_empty();
    found.differences.retain(|it| !is_ignored(it));
    found.as_aimed |= differed && found.differences.is_empty();
    !found.differences.is_empty()
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::{ObjectState, PropertyPath, PropertySchema};
    use serde_json::json;

    use super::*;

    fn values(json: Json) -> Values {
        json.as_object().cloned().unwrap()
    }

    #[test]
    fn unknown_value_at_an_ignored_path_becomes_known() {
        let mut desired = PartlyEvaluated {
            type_name: "T".to_owned(),
            properties: values(json!({"image": null, "size": null, "disks": [null]})),
            unknown: ["/image", "/size", "/disks/0"].map(str::to_owned).into(),
            sensitive: Vec::new(),
        };
        let paths = IgnoredPaths::from_pointers(["/image", "/disks/0"]);
        let applied = values(json!({"image": "v1", "size": 1, "disks": []}));
        keep_values(&paths, &applied, &mut desired);
        assert_eq!(desired.properties["image"], "v1");
        assert_eq!(desired.unknown, ["/size", "/disks/0"]);
    }

    #[test]
    fn ignoring_all_properties_does_not_hide_a_lost_ownership_tag() {
        let mut schema = TypeSchema::new("T", "");
        schema.properties = vec![PropertySchema::new("content", &[], "")];
        let difference = |name| PropertyDifference {
            path: PropertyPath::property(name),
            desired: json!(1),
            found: json!(2),
        };
        let present = |differences| Observed::present(ObjectState::default(), differences);
        let mut observed = present(vec![difference("content"), difference("tag")]);
        let all = IgnoredPaths::from_pointers([""]);
        assert!(remove_ignored(&all, Some(&schema), &mut observed));
        assert_eq!(observed, present(vec![difference("tag")]));
    }
}
