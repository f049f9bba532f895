//! Finds the stack that belongs to a directory of `.tf` files.

use std::path::Path;

use anneal_client::{Client, Error, Read, StackName, v1};
use anneal_tfconfig::identity::{Identity, SOURCE_TAG};

use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};

/// Prepares to run a command on a directory of `.tf` files. Returns the directory's canonical path
/// and its selected Terraform workspace.
///
/// Without cluster endpoints, also changes into `directory`, because the local state is stored
/// there.
pub(crate) fn enter(ctx: &CliContext, directory: &Path) -> Outcome<Identity> {
    let entered = Identity::of(directory).and_then(|identity| match ctx.has_endpoints() {
        true => Ok(identity),
        false => std::env::set_current_dir(directory).map(|()| identity),
    });
    let directory = directory.display();
    entered.map_err(|error| Failure::new(format!("cannot use the directory {directory}: {error}")))
}

pub(crate) fn source_tag(session: &Session, identity: &Identity) -> String {
    match session.is_embedded() {
        true => identity.local_tag(),
        false => identity.cluster_tag(),
    }
}

pub(crate) async fn find_stack(client: &Client, name: &StackName) -> Outcome<Option<v1::Stack>> {
    match client.show_stack(name, Read::default()).await {
        Ok(stack) => Ok(Some(stack)),
        Err(Error::NotFound(_)) => Ok(None),
        Err(error) => Err(failure(error)),
    }
}

/// Finds the stack that was created from a directory of `.tf` files. `identity` identifies the
/// directory, and `name` is the directory's default stack name.
///
/// Fails if a stack called `name` exists but was created from a different directory.
pub(crate) async fn stack_of_directory(
    session: &Session,
    name: &StackName,
    identity: &Identity,
) -> Outcome<Option<v1::Stack>> {
    let tag = source_tag(session, identity);
    let Some(stack) = find_stack(&session.client, name).await? else {
        return match session.is_embedded() {
            true => only_stack_with_tag(&session.client, &name.namespace, &tag).await,
            false => Ok(None),
        };
    };
    let source = stack.tags.iter().find(|tag| tag.starts_with(SOURCE_TAG));
    match source.filter(|source| **source != tag) {
        None => Ok(Some(stack)),
        Some(source) => Err(Failure::with_hint(
            format!(
                "stack {name} was created from {}, but the current configuration is at {}; \
                 nothing was changed",
                &source[SOURCE_TAG.len()..],
                &tag[SOURCE_TAG.len()..]
            ),
            format!(
                "to use a separate stack, pass --stack with another name. If you moved the \
                 configuration, apply with --stack {} --tag '' to record the new location (this \
                 also removes the stack's other tags)",
                name.name
            ),
        )),
    }
}

/// Returns the stack in `namespace` that has `tag`. Fails if several stacks have the tag.
///
/// With local state, this is the fallback for a renamed directory. The default stack name comes
/// from the directory's name, so a lookup by name no longer finds the stack.
async fn only_stack_with_tag(
    client: &Client,
    namespace: &str,
    tag: &String,
) -> Outcome<Option<v1::Stack>> {
    let stacks = client.list_stacks(Some(namespace), false).all().await;
    let mut stacks = stacks.map_err(failure)?;
    stacks.retain(|stack| stack.tags.contains(tag));
    if stacks.len() <= 1 {
        return Ok(stacks.pop());
    }
    let names: Vec<_> = stacks.iter().map(|stack| stack.name.as_str()).collect();
    Err(Failure::with_hint(
        format!("this directory has several stacks: {}", names.join(", ")),
        "select a stack with --stack NAME",
    ))
}

/// Returns `true` if the stack `name` exists and was created from a template rather than from `.tf`
/// files. Without a name, returns `true` if the namespace has stacks and all of them were created
/// from templates.
pub(crate) async fn selects_template(ctx: &CliContext, name: Option<&str>) -> Outcome<bool> {
    if !ctx.has_endpoints() && !Embedded::exists() {
        return Ok(false);
    }
    let session = ctx.open(Purpose::RequestOnly).await?;
    let client = &session.client;
    let outcome = async {
        let names = match name {
            Some(name) => vec![name.to_owned()],
            None => {
                let stacks = client.list_stacks(Some(ctx.namespace()), false).all().await;
                Vec::from_iter(stacks.map_err(failure)?.into_iter().map(|it| it.name))
            }
        };
        // Fetch each stack, because a listing omits the `language` field. The field is empty for a
        // stack that was created from a template.
        for name in &names {
            let stack = find_stack(client, &ctx.stack(name)).await?;
            if stack.is_none_or(|stack| !stack.language.is_empty()) {
                return Ok(false);
            }
        }
        Ok(!names.is_empty())
    }
    .await;
    session.close().await;
    outcome
}
