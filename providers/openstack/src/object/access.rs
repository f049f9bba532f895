//! The projects that may use what is not for everybody: a private flavor, or a private volume type.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::object::Call;
use crate::object::row::{ids, texts};

/// How a service tells and changes them.
pub(crate) struct Access {
    pub(crate) service: Service,
    /// The collection of what they use.
    pub(crate) path: &'static str,
    /// Where one of these lists them.
    pub(crate) list: &'static str,
    /// The list's name in the answer.
    pub(crate) list_key: &'static str,
    /// What a project is called.
    pub(crate) project: &'static str,
    pub(crate) add: &'static str,
    pub(crate) remove: &'static str,
}

/// The ids of the projects that a property names.
pub(crate) async fn projects(
    call: &Call<'_>,
    properties: &Values,
    name: &str,
) -> Result<BTreeSet<String>, Failure> {
    let declared = properties.get(name).cloned().unwrap_or_default();
    Ok(texts(Some(&ids(call, Named::Project, &declared).await?)))
}

impl Access {
    /// These projects may use it from now on, and no others.
    pub(crate) async fn put(
        &self,
        call: &Call<'_>,
        id: &str,
        wanted: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        let object = format!("{}/{id}", self.path);
        let list = Ask::get(self.service, format!("{object}/{}", self.list));
        let listed = call.done(list).await?;
        let listed = listed[self.list_key].as_array().into_iter().flatten();
        let key = format!("{}_id", self.project);
        let there: BTreeSet<String> = listed
            .filter_map(|access| access[&key].as_str().map(str::to_owned))
            .collect();
        let added = wanted.difference(&there).map(|project| (self.add, project));
        let removed = there.difference(wanted);
        let removed = removed.map(|project| (self.remove, project));
        for (act, project) in added.chain(removed) {
            let body: Value = json!({ act: { self.project: project } });
            let path = format!("{object}/action");
            call.done(Ask::post(self.service, path, &body)).await?;
        }
        Ok(())
    }
}
