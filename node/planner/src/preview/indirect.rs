//! Finds effects of an update that do not appear in its difference: objects that are replaced
//! because they are marked unhealthy, and group members that change with the values of other
//! resources.

use std::collections::BTreeSet;

use anneal_proto::v1;
use anneal_statemachine::{
    id::{StackId, Text},
    row::ReportedDrift,
};
use anneal_store::replica::Replica;

use crate::submit::PAGE;

/// The suffix of the internal resource that resolves the deferred properties of a group or template.
const DEFERRED_SUFFIX: &str = "//known";

/// Returns the resources whose objects are marked unhealthy. Any update replaces them.
pub(super) fn marked_unhealthy(replica: &Replica, stack: StackId) -> BTreeSet<Text> {
    let mut marked = BTreeSet::new();
    if replica.read(|state| state.stack(stack).is_none_or(|view| view.drifted == 0)) {
        return marked;
    }
    let mut after = None::<Text>;
    loop {
        after = replica.read(|state| {
            let page = state.resources_after(stack, after.as_ref()).take(PAGE);
            let mut last = None;
            for resource in page.filter_map(|id| state.resource(id)) {
                let drift = resource.current.and_then(|current| current.row.drift);
                if drift.is_some_and(ReportedDrift::is_mark) {
                    marked.insert(resource.name.clone());
                }
                last = Some(resource.name);
            }
            last.cloned()
        });
        if after.is_none() {
            return marked;
        }
    }
}

/// Returns a warning for each deployed group or template whose contents will not be known until the
/// update runs. `resources` must be sorted by name.
pub(super) fn deferred_warnings(resources: &[v1::PreviewResource]) -> Vec<v1::Problem> {
    let has_objects = |path: &&str| {
        let prefix = format!("{path}/");
        let first = resources.partition_point(|resource| resource.name < prefix);
        resources[first..]
            .iter()
            .take_while(|resource| resource.name.starts_with(&prefix))
            .any(|resource| resource.action != "create")
    };
    resources
        .iter()
        .filter(|resource| matches!(&*resource.action, "create" | "update" | "replace"))
        .filter_map(|resource| resource.name.strip_suffix(DEFERRED_SUFFIX))
        .filter(has_objects)
        .map(|path| v1::Problem {
            severity: "warning".to_owned(),
            field: format!("resources.{path}"),
            code: anneal_template::ProblemCode::PreviewIncomplete.to_string(),
            message: format!(
                "the contents of {path} depend on a value that this update may change, so the \
                 update may create or delete other resources in {path} than this preview shows"
            ),
            ..Default::default()
        })
        .collect()
}
