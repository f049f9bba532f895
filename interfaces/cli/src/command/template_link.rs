//! Keeps a template from selecting the stack of another template that has the same file name.

use std::path::{Path, PathBuf};

use anneal_client::{Client, StackName, v1};
use anneal_tfconfig::identity::{Choice, TemplateIdentity};

use super::configuration::refused;
use super::stack_name::default_stack_name;
use crate::client_error::failure;
use crate::context::Session;
use crate::exit::{Failure, Outcome};

/// Fails if `stack` belongs to another template than `file`.
pub(super) async fn check(client: &Client, stack: &StackName, file: &Path) -> Outcome {
    match linked(client, stack).await? {
        Some(linked) => identify(file)?.check(&stack.name, &linked).map_err(refused),
        None => Ok(()),
    }
}

/// Returns the link from `stack` to `file`, or `None` if the stack keeps its link. Unless `choice`
/// names the stack, fails as [`check`] does.
pub(super) async fn to_submit(
    session: &Session,
    stack: &StackName,
    file: &Path,
    choice: &Choice,
) -> Outcome<Option<v1::TemplateLink>> {
    let (mut identity, is_move) = (identify(file)?, matches!(choice, Choice::Move(_)));
    if session.belongs_to_directory() {
        identity.make_relative();
    }
    if !is_move && let Some(linked) = linked(&session.client, stack).await? {
        match identity.check(&stack.name, &linked) {
            Err(refusal) if choice.name().is_none() => return Err(refused(refusal)),
            // A link to a path follows its template.
            Ok(()) if !linked.starts_with("git:") && linked != identity.location => {}
            _ => return Ok(None),
        }
    }
    let location = identity.location;
    Ok(Some(v1::TemplateLink { location, is_move }))
}

/// Returns the templates that select `stack`: those among `candidates`, and the file at the linked
/// path. Each comes with whether the stack is linked to a file of that name.
pub(super) async fn find_files(
    client: &Client,
    stack: &StackName,
    candidates: Vec<PathBuf>,
) -> Outcome<Vec<(PathBuf, bool)>> {
    let (link, mut found) = (linked(client, stack).await?, Vec::new());
    for file in candidates
        .into_iter()
        .chain(link.as_deref().and_then(locate))
    {
        if !(file.is_file() && default_stack_name(&file).is_ok_and(|name| name == stack.name)) {
            continue;
        }
        let is_linked = match &link {
            Some(link) if identify(&file)?.check(&stack.name, link).is_err() => continue,
            Some(link) => Path::new(link).file_name() == file.file_name(),
            None => false,
        };
        found.push((file, is_linked));
    }
    Ok(found)
}

/// Returns the path that `link` has here. The file may belong to another repository.
fn locate(link: &str) -> Option<PathBuf> {
    let Some((_, path)) = link.rsplit_once("//") else {
        return Some(link.into());
    };
    let here = Path::new(".").canonicalize().unwrap_or_default();
    let mut files = here.ancestors().map(|base| base.join(path));
    files.find(|file| file.is_file())
}

fn identify(file: &Path) -> Outcome<TemplateIdentity> {
    TemplateIdentity::of(file)
        .map_err(|error| Failure::new(format!("cannot locate {}: {error}", file.display())))
}

pub(super) async fn linked(client: &Client, stack: &StackName) -> Outcome<Option<String>> {
    let query = v1::ListStacksRequest {
        namespace: stack.namespace.clone(),
        names: vec![stack.name.clone()],
        ..Default::default()
    };
    let found = client.find_stacks(query).all().await.map_err(failure)?;
    let mut locations = found.into_iter().map(|stack| stack.template_location);
    Ok(locations.find(|location| !location.is_empty()))
}
