//! Manages the list of projects that may use a private flavor or a private volume type.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, Values};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::object::Call;
use crate::object::descriptor::{resolve_ids, string_set};

/// The paths and JSON keys of a service's project access API.
pub(crate) struct AccessApi {
    pub(crate) service: Service,
    /// Path of the collection, such as `flavors`.
    pub(crate) path: &'static str,
    /// Path of the access list, relative to an object.
    pub(crate) list: &'static str,
    /// Key of the access list in the response.
    pub(crate) list_key: &'static str,
    /// The service's term for a project: `project` or `tenant`.
    pub(crate) project: &'static str,
    pub(crate) add: &'static str,
    pub(crate) remove: &'static str,
}

/// Resolves the projects listed in the property `name` to their IDs.
pub(crate) async fn projects(
    call: &Call<'_>,
    properties: &Values,
    name: &str,
) -> Result<BTreeSet<String>, Failure> {
    let declared = properties.get(name).cloned().unwrap_or_default();
    Ok(string_set(Some(
        &resolve_ids(call, ReferenceKind::Project, &declared).await?,
    )))
}

impl AccessApi {
    /// Grants access to the projects in `wanted` and revokes it from all other projects.
    pub(crate) async fn set_projects(
        &self,
        call: &Call<'_>,
        id: &str,
        wanted: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        let object = format!("{}/{id}", self.path);
        let list = ServiceRequest::get(self.service, format!("{object}/{}", self.list));
        let listed = call.send(list).await?;
        let listed = listed[self.list_key].as_array().into_iter().flatten();
        let key = format!("{}_id", self.project);
        let existing: BTreeSet<String> = listed
            .filter_map(|access| access[&key].as_str().map(str::to_owned))
            .collect();
        let added = wanted
            .difference(&existing)
            .map(|project| (self.add, project));
        let removed = existing.difference(wanted);
        let removed = removed.map(|project| (self.remove, project));
        for (action, project) in added.chain(removed) {
            let body: Value = json!({ action: { self.project: project } });
            let path = format!("{object}/action");
            call.send(ServiceRequest::post(self.service, path, &body))
                .await?;
        }
        Ok(())
    }
}
