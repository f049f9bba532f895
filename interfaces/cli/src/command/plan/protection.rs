//! Refuses to destroy a stack if its local template file protects or retains a resource.
//! This resembles Terraform's `prevent_destroy`.
//!
//! The check runs in the CLI, because the file may contain a setting that was never
//! submitted to the cluster.

use std::collections::BTreeMap;
use std::path::Path;

use anneal_client::v1;
use anneal_template::Limits;

use super::super::target::is_template;
use crate::exit::{Failure, Outcome};
use crate::output::text;
use crate::submission::read_document;

/// Ends the search in a template that includes itself.
const MAX_DEPTH: usize = 10;

#[derive(Debug, PartialEq, Eq)]
enum Guard {
    Protect,
    Retain,
}

/// The guard of each guarded resource in a local template and its nested templates, with its file.
#[derive(Debug, Default)]
pub(super) struct ProtectedResources(BTreeMap<String, (Guard, String)>);

impl ProtectedResources {
    /// Reads the guarded resources from the template at `path`. A template that cannot be parsed
    /// is an error, because ignoring the file could allow a protected resource to be deleted.
    pub(super) fn read(path: &Path, limits: &Limits) -> Outcome<Self> {
        let mut guarded = Self::default();
        guarded.add(path, "", limits).map(|()| guarded)
    }

    fn add(&mut self, path: &Path, prefix: &str, limits: &Limits) -> Outcome {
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
        for (name, resource) in template["resources"].as_object().into_iter().flatten() {
            let name = format!("{prefix}{name}");
            let nested = path.with_file_name(resource["type"].as_str().unwrap_or_default());
            if nested != path
                && prefix.matches('/').count() < MAX_DEPTH
                && nested.to_str().is_some_and(is_template)
            {
                self.add(&nested, &format!("{name}/"), limits)?;
            }
            let policy = resource["deletion_policy"].as_str().unwrap_or_default();
            if resource["protect"] == true {
                self.0.insert(name, (Guard::Protect, file.clone()));
            } else if policy.eq_ignore_ascii_case("retain") {
                self.0.insert(name, (Guard::Retain, file.clone()));
            }
        }
        Ok(())
    }

    /// Fails if destroying the stack would delete a guarded resource. `planned` lists the resources
    /// in the plan. Protection also covers the nested resources.
    pub(super) fn check(&self, planned: &[v1::PreviewResource]) -> Outcome {
        for resource in planned {
            let ends = resource.name.match_indices('/').map(|(end, _)| end);
            for name in ends
                .chain([resource.name.len()])
                .map(|end| &resource.name[..end])
            {
                let (setting, file) = match self.0.get(name) {
                    Some((Guard::Protect, file)) => ("protect: true", file),
                    // A plan does not call an object stateful if the stack already retains it.
                    Some((Guard::Retain, file)) if resource.stateful && name == resource.name => {
                        ("deletion_policy: retain", file)
                    }
                    _ => continue,
                };
                let name = text::one_line(name);
                return Err(Failure::with_hint(
                    format!("resource {name} has `{setting}` in {file}; nothing was changed"),
                    format!(
                        "to delete the object, first remove `{setting}` from {file}; a setting takes \
                         effect in the stack only once it is applied"
                    ),
                ));
            }
        }
        Ok(())
    }
}
