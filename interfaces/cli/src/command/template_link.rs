//! Keeps a template from selecting the stack of another template that has the same file name.

use std::path::{Path, PathBuf};

use anneal_client::{Client, StackName, v1};
use anneal_tfconfig::identity::{Choice, TemplateIdentity};

use super::configuration::refused;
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

/// Returns the file at the linked path, if it exists here. The file may be in another repository,
/// so the caller must [`check`] it.
pub(super) async fn find_file(client: &Client, stack: &StackName) -> Outcome<Option<PathBuf>> {
    let Some(location) = linked(client, stack).await? else {
        return Ok(None);
    };
    let Some((_, path)) = location.rsplit_once("//") else {
        return Ok(Some(PathBuf::from(&location)).filter(|file| file.is_file()));
    };
    let here = Path::new(".").canonicalize().unwrap_or_default();
    let mut files = here.ancestors().map(|base| base.join(path));
    Ok(files.find(|file| file.is_file()))
}

fn identify(file: &Path) -> Outcome<TemplateIdentity> {
    TemplateIdentity::of(file)
        .map_err(|error| Failure::new(format!("cannot locate {}: {error}", file.display())))
}

async fn linked(client: &Client, stack: &StackName) -> Outcome<Option<String>> {
    let query = v1::ListStacksRequest {
        namespace: stack.namespace.clone(),
        names: vec![stack.name.clone()],
        ..Default::default()
    };
    let found = client.find_stacks(query).all().await.map_err(failure)?;
    let mut locations = found.into_iter().map(|stack| stack.template_location);
    Ok(locations.find(|location| !location.is_empty()))
}
