//! Keeps a template from selecting the stack of another template that has the same file name.

use std::path::Path;

use anneal_client::{Client, StackName, v1};
use anneal_request::{MOVE_TEMPLATE_TAG, TEMPLATE_TAG, TEMPLATE_TAG_LEVEL};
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

/// Returns the tags with which a submission links `stack` to `file`. Unless `choice` names the
/// stack, fails as [`check`] does.
pub(super) async fn tags(
    session: &Session,
    stack: &StackName,
    file: &Path,
    choice: &Choice,
) -> Outcome<Vec<String>> {
    // The state in `./.anneal` is moved and copied together with its templates.
    if session.belongs_to_directory() {
        return Ok(Vec::new());
    }
    let (client, identity) = (&session.client, identify(file)?);
    let mut tags = vec![format!("{TEMPLATE_TAG}{}", identity.location)];
    if matches!(choice, Choice::Move(_)) {
        tags.push(MOVE_TEMPLATE_TAG.into());
    } else if let Some(linked) = linked(client, stack).await? {
        return match identity.check(&stack.name, &linked) {
            Err(refusal) if choice.name().is_none() => Err(refused(refusal)),
            // A link to an absolute path follows its template.
            Ok(()) if linked.starts_with('/') && linked != identity.location => Ok(tags),
            _ => Ok(Vec::new()),
        };
    }
    let status = client.cluster_status(true).await.map_err(failure)?;
    tags.retain(|_| status.feature_level >= TEMPLATE_TAG_LEVEL);
    Ok(tags)
}

fn identify(file: &Path) -> Outcome<TemplateIdentity> {
    TemplateIdentity::of(file)
        .map_err(|error| Failure::new(format!("cannot locate {}: {error}", file.display())))
}

async fn linked(client: &Client, stack: &StackName) -> Outcome<Option<String>> {
    let query = v1::ListStacksRequest {
        namespace: stack.namespace.clone(),
        names: vec![stack.name.clone()],
        tags: vec![TEMPLATE_TAG.into()],
        ..Default::default()
    };
    let found = client.find_stacks(query).all().await.map_err(failure)?;
    let mut tags = found.iter().flat_map(|stack| &stack.tags);
    Ok(tags.find_map(|tag| tag.strip_prefix(TEMPLATE_TAG).map(str::to_owned)))
}
