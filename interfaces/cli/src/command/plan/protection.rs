//! Refuses to destroy a stack if its local template file marks a resource with `protect: true`.
//! This resembles Terraform's `prevent_destroy`.
//!
//! The check runs in the CLI, because the file may contain a `protect` setting that was never
//! submitted to the cluster.

use std::collections::BTreeSet;
use std::path::Path;

use anneal_client::v1;
use anneal_template::Limits;

use crate::exit::{Failure, Outcome};
use crate::output::text;
use crate::submission::read_document;

/// The top-level resources that have `protect: true` in a local template file.
#[derive(Debug)]
pub(super) struct ProtectedResources {
    file: String,
    names: BTreeSet<String>,
}

impl ProtectedResources {
    /// Reads the protected resources from the template at `path`. A template that cannot be parsed
    /// is an error, because ignoring the file could allow a protected resource to be deleted.
    pub(super) fn read(path: &Path, limits: &Limits) -> Outcome<Self> {
        let file = path.display().to_string();
        let document = read_document(path, limits)?;
        let template = str::from_utf8(&document.data)
            .map_err(|error| error.to_string())
            .and_then(|source| anneal_template::to_hot_json(source, limits))
            .map_err(|reason| {
                Failure::with_hint(
                    format!("cannot check {file} for protected resources: {reason}"),
                    "fix the template, or omit the template and select the stack with --stack \
                     NAME",
                )
            })?;
        let resources = template["resources"].as_object().into_iter().flatten();
        let protected = resources.filter(|(_, resource)| resource["protect"] == true);
        let names = protected.map(|(name, _)| name.clone()).collect();
        Ok(Self { file, names })
    }

    /// Fails if destroying the stack would delete a resource that the local template marks with
    /// `protect: true`. `planned` lists the resources in the plan. A nested resource is protected
    /// if its top-level resource is.
    pub(super) fn check(&self, planned: &[v1::PreviewResource]) -> Outcome {
        let mut top_level = planned.iter().filter_map(|it| it.name.split('/').next());
        let Some(name) = top_level.find(|name| self.names.contains(*name)) else {
            return Ok(());
        };
        let (name, file) = (text::one_line(name), &self.file);
        Err(Failure::with_hint(
            format!("resource {name} has `protect: true` in {file}; nothing was changed"),
            format!("to destroy the stack, first remove `protect: true` from {file}"),
        ))
    }
}
