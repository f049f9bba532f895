//! Notices if a template selects the stack of another template that has the same file name.

use std::path::{Path, PathBuf};

use anneal_client::conflict::{Conflict, ConflictCode};
use anneal_client::{StackName, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::checkout::are_unrelated;
use anneal_tf_workdir::identity::{Choice, TemplateIdentity, TemplateMatch};

use super::stack_name::default_stack_name;
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::session::Session;

/// Fails if `stack` belongs to another template in the checkout of `file`, and returns the conflict if
/// it belongs to another repository. Warns if either is possible.
pub(crate) async fn check(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    stack: &StackName,
    file: &Path,
) -> Outcome<Option<Conflict>> {
    match linked(client, stack).await? {
        Some(linked) => check_link(ctx, &identify(ctx, file)?, &stack.name, &linked),
        None => Ok(None),
    }
}

fn check_link(
    ctx: &Context<'_>,
    identity: &TemplateIdentity,
    name: &str,
    linked: &str,
) -> Outcome<Option<Conflict>> {
    let location = &identity.location;
    let separate = "to use a separate stack, pass --stack with another name to `anneal apply` or \
                    `anneal destroy`";
    let moved = format!(
        "if the template has moved here, run: anneal apply FILE --stack {name} --move-identity"
    );
    let is_unrelated = || {
        let directory = identity.linked_directory(linked);
        directory.is_some_and(|it| are_unrelated(ctx.environment, &identity.directory, &it))
    };
    match identity.compare(linked) {
        TemplateMatch::Same => Ok(None),
        TemplateMatch::Different => Err(Failure::with_hint(
            format!(
                "stack {name} belongs to the template {linked}, but this template is {location}; \
                 nothing was changed"
            ),
            format!(
                "{separate}\n  to use stack {name} anyway, pass --stack {name} to those commands, \
                 or its name to others\n  {moved}"
            ),
        )),
        TemplateMatch::Unknown if !is_unrelated() => {
            ctx.warn(&format!(
                "stack {name} was applied from {linked}, but this template is {location}\n  \
                 {separate}\n  {moved}"
            ));
            Ok(None)
        }
        TemplateMatch::Unknown | TemplateMatch::OtherRemote => Ok(Some(Conflict::new(
            ConflictCode::OtherRepository,
            format!(
                "stack {name} belongs to {linked}, but this template is {location}, in another \
                 repository"
            ),
            format!(
                "{separate}\n  if this is a clone with another URL, pass --stack {name}\n  {moved}"
            ),
        ))),
    }
}

/// Returns the link from `stack` to `file`, or `None` if the stack keeps its link. Unless `choice`
/// names the stack, does what [`check`] does, and adds any conflict to `conflicts`.
pub(crate) async fn to_submit(
    ctx: &Context<'_>,
    session: &dyn Session,
    stack: &StackName,
    file: &Path,
    choice: &Choice,
    conflicts: &mut Vec<Conflict>,
) -> Outcome<Option<v1::TemplateLink>> {
    let (mut identity, is_move) = (identify(ctx, file)?, matches!(choice, Choice::Move(_)));
    if session.belongs_to_directory() {
        identity.make_relative();
    }
    if !is_move && let Some(linked) = linked(session.cluster(), stack).await? {
        let is_named = choice.name().is_some();
        if !is_named {
            conflicts.extend(check_link(ctx, &identity, &stack.name, &linked)?);
        }
        // A link to a path follows the template that selects the stack.
        let selects = !is_named || identity.compare(&linked) == TemplateMatch::Same;
        if !selects || linked.starts_with("git:") || linked == identity.location {
            return Ok(None);
        }
    }
    let location = identity.location;
    Ok(Some(v1::TemplateLink { location, is_move }))
}

/// Returns the templates that select `stack`: those among `candidates`, and the file at the linked
/// path. Each comes with whether the stack is linked to that file.
pub(crate) async fn find_files(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    stack: &StackName,
    candidates: Vec<PathBuf>,
) -> Outcome<Vec<(PathBuf, bool)>> {
    let (link, mut found) = (linked(client, stack).await?, Vec::new());
    for file in candidates
        .into_iter()
        .chain(link.as_deref().and_then(|link| locate(ctx, link)))
    {
        if !(ctx.path(&file).is_file()
            && default_stack_name(ctx.environment, &file).is_ok_and(|name| name == stack.name))
        {
            continue;
        }
        let is_linked = match &link {
            Some(link) => match identify(ctx, &file)?.compare(link) {
                TemplateMatch::Same => Path::new(link).file_name() == file.file_name(),
                TemplateMatch::Unknown | TemplateMatch::OtherRemote => false,
                TemplateMatch::Different => continue,
            },
            None => false,
        };
        found.push((file, is_linked));
    }
    Ok(found)
}

/// Returns the path that `link` has here. The file may belong to another repository.
fn locate(ctx: &Context<'_>, link: &str) -> Option<PathBuf> {
    let Some((_, path)) = link.rsplit_once("//") else {
        return Some(link.into());
    };
    let here = ctx.path(".").canonicalize().unwrap_or_default();
    let mut files = here.ancestors().map(|base| base.join(path));
    files.find(|file| file.is_file())
}

fn identify(ctx: &Context<'_>, file: &Path) -> Outcome<TemplateIdentity> {
    TemplateIdentity::of(ctx.environment, file)
        .map_err(|error| Failure::new(format!("cannot locate {}: {error}", file.display())))
}

pub(crate) async fn linked(client: &dyn Cluster, stack: &StackName) -> Outcome<Option<String>> {
    let query = v1::ListStacksRequest {
        namespace: stack.namespace.clone(),
        names: vec![stack.name.clone()],
        ..Default::default()
    };
    let found = client.find_stacks(query).await.map_err(failure)?;
    let mut locations = found.into_iter().map(|stack| stack.template_location);
    Ok(locations.find(|location| !location.is_empty()))
}
