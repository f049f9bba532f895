//! Runs previews in the submitter's queues, with the same budget and memory as a submission.

use std::sync::Arc;

use anneal_proto::v1::{self, preview_item::Item};
use anneal_statemachine::id::StackId;

use super::Submitter;
use crate::{
    preview::{Draft, Found, Left, draft},
    submit::{Received, Refused},
};

/// Previews a submission: a summary, then every resource in the order of names.
///
/// # Errors
/// As those of the submission itself.
pub async fn preview(
    submitter: &Submitter,
    received: Arc<Received>,
) -> Result<Vec<v1::PreviewItem>, Refused> {
    let header = &received.header;
    submitter
        .wait_until_taken_in(&header.namespace, &header.name)
        .await?;
    let whole = Arc::clone(&received);
    let Draft {
        mut summary,
        mut resources,
        questions,
        left,
    } = submitter
        .work_on(&received, move |compiler, replica| {
            draft(compiler, replica, &whole)
        })
        .await?;
    left.note(&submitter.replica, &header.name, &mut resources)
        .await;
    let count = |action: &str| resources.iter().filter(|it| it.action == action).count() as u64;
    summary.create = count("create");
    summary.update = count("update");
    summary.replace = count("replace");
    summary.delete = count("delete");
    summary.take_back = count("take_back");
    summary.unchanged = count("unchanged");
    summary.import = count("import");
    summary.refuse = count("refuse");
    let warnings = submitter.ask(questions, &received).await?;
    summary.warnings.extend(warnings);
    let resources = resources.into_iter().map(Item::Resource);
    let items = std::iter::once(Item::Summary(summary)).chain(resources);
    let item = |item| v1::PreviewItem { item: Some(item) };
    Ok(items.map(item).collect())
}

/// What a lost cluster has left of what a stack declares already, by the resource's name: it is taken over once the cluster goes on.
pub async fn left_for(submitter: &Submitter, stack: StackId, name: &str) -> Result<Found, Refused> {
    let left = submitter
        .work(move |compiler, replica| {
            Left::waiting(&*compiler.frontend, &compiler.registry, replica, stack)
        })
        .await?;
    Ok(left.find(&submitter.replica, name).await)
}
