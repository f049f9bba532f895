//! Asks whether Terraform's state lets a command go on. Every plan and every apply of a directory
//! passes through [`check`].

use anneal_client::{Client, Read, StackName, v1};
use anneal_tfconfig::origin::{BackendPrecondition, Clearance, Origin, Stage, Survey};

use crate::client_error::failure;
use crate::command::configuration::{find_stack, refused};
use crate::exit::Outcome;
use crate::output;

/// The directory of a plan, and what the plan assumes about the directory's backend.
pub(super) type Source<'a> = (&'a Origin, &'a BackendPrecondition);

/// Fails if the request with `header` must not go on, and prints any warning. `client` is `None` if
/// no stack exists at all.
pub(super) async fn check(
    client: Option<&Client>,
    (origin, precondition): Source<'_>,
    header: &v1::SubmitHeader,
    stage: Stage,
) -> Outcome<Clearance> {
    let name = StackName::within(&header.namespace, &header.name);
    let stack = match client.filter(|_| !precondition.creates_stack) {
        Some(client) => find_stack(client, &name).await?,
        None => None,
    };
    let survey = Box::pin(Survey::take(origin, header, precondition, stack, stage)).await;
    let stacks = find_stacks(client, survey.queries()).await?;
    let mut resources = Vec::new();
    if let Some(client) = client.filter(|_| survey.needs_resources()) {
        let pages = client.list_resources(&name, Read::default(), true);
        resources = pages.all().await.map_err(failure)?;
    }
    let clearance = survey.conclude(&stacks, &resources).map_err(refused)?;
    if clearance.warning != precondition.shown_warning {
        clearance.warning.iter().for_each(|text| output::note(text));
    }
    Ok(clearance)
}

pub(super) async fn find_stacks(
    client: Option<&Client>,
    queries: Vec<v1::ListStacksRequest>,
) -> Outcome<Vec<v1::Stack>> {
    let mut stacks = Vec::new();
    if let Some(client) = client {
        for query in queries {
            stacks.extend(client.find_stacks(query).all().await.map_err(failure)?);
        }
    }
    Ok(stacks)
}
