//! Refuses to destroy a stack if its local files protect or retain a resource.
//!
//! The check runs in the client, because the file may contain a setting that was never
//! submitted to the cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anneal_client::{Error, StackName};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::text;
use anneal_tf_workdir::run::{self, ProtectedBlocks};
use serde_json::Value;

use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::computed::ComputedPlan;
use crate::context::Context;
use crate::select::configuration::{find_stack, invocation, load};
use crate::select::paths::{DEFAULT_TEMPLATE, TEMPLATE_EXTENSIONS, is_template};
use crate::select::template_link;
use crate::submission::read_document;

/// Ends the search in a template that includes itself.
const MAX_DEPTH: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Guard {
    Protect,
    Retain,
    /// A directory without `force`, whose contents must not be deleted.
    KeepContents,
}

#[derive(Debug, Default)]
pub(crate) struct ProtectedResources {
    /// The guard of each guarded resource in a template and its nested templates, with its file.
    guards: BTreeMap<String, (Guard, String)>,
    blocks: ProtectedBlocks,
    /// The template that is known to belong to the stack.
    own_template: Option<PathBuf>,
    may_declare_deletes: bool,
}

impl ProtectedResources {
    /// Reads the guarded resources from the template at `path`. A template that cannot be parsed
    /// is an error, because ignoring the file could allow a protected resource to be deleted.
    pub(crate) fn read(ctx: &Context<'_>, path: &Path) -> Outcome<Self> {
        let mut guarded = Self {
            own_template: Some(path.to_owned()),
            ..Self::default()
        };
        match guarded.add(ctx, path, "") {
            Err(Failure::General { message, .. }) => Err(Failure::with_hint(
                message,
                format!(
                    "nothing was changed; fix the template\n  to delete the stack without checking \
                     for protected resources, rename {}, and run: anneal destroy --stack NAME",
                    path.display()
                ),
            )),
            added => added.map(|()| guarded),
        }
    }

    /// Reads the local files of `stack`. Fails if those files have errors, unless only a name
    /// suggests that the files belong to the stack.
    pub(crate) async fn find(
        ctx: &Context<'_>,
        client: &dyn Cluster,
        stack: &StackName,
    ) -> Outcome<Self> {
        let mut found = Self::default();
        let here = Path::new(".");
        if run::is_configuration(&ctx.path(here))
            && let Some(stack) = find_stack(client, stack).await?
            && !stack.language.is_empty()
        {
            let invocation = invocation(ctx, here, &[]);
            let read = || run::protected_blocks(&invocation, !ctx.has_endpoints(), &stack);
            found.blocks = load(ctx, read).ok_or_else(|| {
                let way = if ctx.has_endpoints() {
                    "run this command in another directory"
                } else {
                    "move the .tf files out of this directory"
                };
                Failure::with_hint(
                    "cannot check the .tf files for `prevent_destroy`; nothing was changed",
                    format!("fix the errors above; to delete the stack without the check, {way}"),
                )
            })?;
            return Ok(found);
        }
        let named = TEMPLATE_EXTENSIONS.map(|end| PathBuf::from(format!("{}.{end}", stack.name)));
        let candidates = named.into_iter().chain([PathBuf::from(DEFAULT_TEMPLATE)]);
        let files = template_link::find_files(ctx, client, stack, candidates.collect()).await?;
        let own = files.iter().find(|(_, is_linked)| *is_linked);
        if let Some((path, _)) = own {
            return Self::read(ctx, path);
        }
        if let Some((path, _)) = files.first()
            && let Err(Failure::General { message, .. }) = found.add(ctx, path, "")
        {
            ctx.warn(&message);
        }
        Ok(found)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.guards.is_empty() && self.blocks.is_empty()
    }

    /// Returns the stack's template if that template may declare a `delete` command or request.
    pub(crate) fn template_with_deletes(&self) -> Option<&Path> {
        (self.own_template.as_deref()).filter(|_| self.may_declare_deletes)
    }

    fn add(&mut self, ctx: &Context<'_>, path: &Path, prefix: &str) -> Outcome {
        let limits = &ctx.limits;
        let file = path.display().to_string();
        let document = read_document(ctx, path, limits)?;
        let template = str::from_utf8(&document.data)
            .map_err(|error| error.to_string())
            .and_then(|source| anneal_template::to_hot_json(source, limits))
            .map_err(|reason| {
                Failure::new(format!(
                    "cannot check {file} for protected resources: {reason}"
                ))
            })?;
        let text = String::from_utf8_lossy(&document.data);
        self.may_declare_deletes |=
            text.contains("Anneal::Command") || text.contains("Anneal::Http");
        for (name, resource) in template["resources"].as_object().into_iter().flatten() {
            let name = format!("{prefix}{name}");
            let nested = path.with_file_name(resource["type"].as_str().unwrap_or_default());
            if nested != path
                && prefix.matches('/').count() < MAX_DEPTH
                && nested
                    .to_str()
                    .is_some_and(|nested| is_template(ctx.environment, nested))
            {
                self.add(ctx, &nested, &format!("{name}/"))?;
            }
            let policy = resource["deletion_policy"].as_str().unwrap_or_default();
            let force = &resource["properties"]["force"];
            if resource["protect"] == true {
                self.guards.insert(name, (Guard::Protect, file.clone()));
            } else if policy.eq_ignore_ascii_case("retain") {
                self.guards.insert(name, (Guard::Retain, file.clone()));
            } else if resource["type"] == "Anneal::Directory" && (force.is_null() || force == false)
            {
                self.guards
                    .insert(name, (Guard::KeepContents, file.clone()));
            }
        }
        self.follow_moves(&template, prefix);
        Ok(())
    }

    /// Also guards the old names of renamed resources, which the stack may still use.
    fn follow_moves(&mut self, template: &Value, prefix: &str) {
        let Some(moved) = template["moved"].as_object() else {
            return;
        };
        for old in moved
            .keys()
            .filter(|old| template["resources"][old.as_str()].is_null())
        {
            let names =
                std::iter::successors(Some(old.as_str()), |name| moved.get(*name)?.as_str());
            let new = format!(
                "{prefix}{}",
                names.take(moved.len() + 1).last().unwrap_or_default()
            );
            let guards = Vec::from_iter(self.guards.iter().filter_map(|(name, guard)| {
                let rest = name.strip_prefix(&new)?;
                (rest.is_empty() || rest.starts_with('/'))
                    .then(|| (format!("{prefix}{old}{rest}"), guard.clone()))
            }));
            self.guards.extend(guards);
        }
    }

    /// Fails if `plan` deletes a guarded resource. Protection also covers the nested resources.
    pub(crate) async fn check(&self, client: &dyn Cluster, plan: &ComputedPlan) -> Outcome {
        for resource in &plan.resources {
            let ends = resource.name.match_indices('/').map(|(end, _)| end);
            for name in ends
                .chain([resource.name.len()])
                .map(|end| &resource.name[..end])
            {
                let (setting, file) = match self.guards.get(name) {
                    _ if self.blocks.protects(name) => ("prevent_destroy", "the .tf files"),
                    _ if resource.stateful && self.blocks.retains(name) => {
                        ("destroy = false", "the .tf files")
                    }
                    Some((Guard::Protect, file)) => ("protect: true", file.as_str()),
                    // A plan does not call an object stateful if the stack already retains it.
                    Some((Guard::Retain, file)) if resource.stateful && name == resource.name => {
                        ("deletion_policy: retain", file.as_str())
                    }
                    Some((Guard::KeepContents, file)) => {
                        check_not_forced(client, &plan.stack, name, file).await?;
                        continue;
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

/// Fails if the directory `name` was applied with `force`, which `file` no longer sets.
async fn check_not_forced(
    client: &dyn Cluster,
    stack: &StackName,
    name: &str,
    file: &str,
) -> Outcome {
    match client.applied_properties(stack, name).await {
        Ok(applied) if applied["force"] == true => {}
        Err(error @ Error::Unavailable(_)) => return Err(failure(error)),
        // A partly deleted stack may lack the resource, or the values that its properties need.
        _ => return Ok(()),
    }
    let name = text::one_line(name);
    // An object whose deletion has begun accepts no update.
    Err(Failure::with_hint(
        format!(
            "resource {name} has `force: true` in the stack, but not in {file}; nothing was changed"
        ),
        format!(
            "a deletion uses the applied settings; apply {file} first, or undo the edit\n  if a \
             deletion has failed, delete the object by hand, and run: anneal resource resolve {} \
             {name} --absent",
            stack.name
        ),
    ))
}
