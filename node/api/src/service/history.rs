//! Lists the retained revisions of a stack with their time, author and status.

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{Revision, StackId, Text},
    row::StackRow,
    view::RevisionView,
};
use tonic::Status;

use super::page_token;

/// Returns a page of revisions, oldest first, and the token for the next page.
pub(crate) fn page(
    state: &StateMachine,
    stack: StackId,
    message: &v1::HistoryRequest,
) -> Result<v1::HistoryReply, Status> {
    let limit = page_token::page_items(message.page_size);
    let after = page_token::decode_number(&message.page_token)?;
    let Some(view) = state.stack(stack) else {
        return Ok(v1::HistoryReply::default());
    };
    if let Some(revision) = message.redefined_after {
        let item = |(revision, name): (Revision, &Text)| v1::Redefinition {
            revision: revision.0,
            resource: name.to_string(),
        };
        let redefined = state.redefined_after(stack, Revision(revision));
        let items = redefined.map(|all| all.into_iter().map(item).collect());
        return Ok(v1::HistoryReply {
            redefined: items.map(|items| v1::Redefinitions { items }),
            ..v1::HistoryReply::default()
        });
    }
    let row = view.row;
    let mut revisions: Vec<v1::Revision> = state
        .revisions(stack)
        .filter(|revision_view| revision_view.revision.0 > after)
        .take(limit + 1)
        .map(|revision_view| revision_to_proto(row, &revision_view))
        .collect();
    let has_more = revisions.len() > limit;
    revisions.truncate(limit);
    let last = revisions.last().map_or(after, |last| last.revision);
    // Always list the current revision, even if its history row was pruned.
    if !has_more && last < row.revision.0 {
        revisions.push(current_revision(row));
    }
    let interrupting = state
        .revisions(stack)
        .filter(|it| it.row.follows_unfinished);
    let interrupted = Vec::from_iter(interrupting.map(|it| it.revision.0 - 1));
    for revision in &mut revisions {
        revision.is_unfinished =
            (revision.current && !revision.settled) || interrupted.contains(&revision.revision);
    }
    let next_page_token = if has_more {
        page_token::encode(&[&last.to_string()])
    } else {
        String::new()
    };
    Ok(v1::HistoryReply {
        revisions,
        next_page_token,
        ..Default::default()
    })
}

fn revision_to_proto(row: &StackRow, revision_view: &RevisionView<'_>) -> v1::Revision {
    let rollback_to = revision_view.row.rollback_to;
    v1::Revision {
        time_ms: revision_view.row.wall_ms,
        by: revision_view
            .row
            .author
            .as_deref()
            .unwrap_or_default()
            .to_owned(),
        change: change_kind(row, revision_view.revision, rollback_to).to_owned(),
        rollback_to: rollback_to.map_or(0, |to| to.0),
        ..revision_status(row, revision_view.revision)
    }
}

fn current_revision(row: &StackRow) -> v1::Revision {
    v1::Revision {
        time_ms: row.revised_wall_ms,
        change: change_kind(row, row.revision, None).to_owned(),
        ..revision_status(row, row.revision)
    }
}

fn revision_status(row: &StackRow, revision: Revision) -> v1::Revision {
    v1::Revision {
        revision: revision.0,
        current: revision == row.revision,
        settled: revision == row.settled_revision,
        ..Default::default()
    }
}

fn change_kind(row: &StackRow, revision: Revision, rollback_to: Option<Revision>) -> &'static str {
    match rollback_to {
        Some(_) => "rollback",
        None if revision == row.revision && row.deleting => "delete",
        None if revision == Revision(1) => "create",
        None => "update",
    }
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::{
        command::{Change, ChangeStack, Command, CommandKind, Difference, Stamp},
        id::RequestId,
    };

    use super::*;
    use crate::service::fixtures::{new_state_machine, resource};

    #[test]
    fn revisions_are_paginated_with_the_current_revision_last() {
        let mut state = new_state_machine();
        for (number, body) in (1..).zip(["one", "two", "three"]) {
            let difference = Difference {
                set: vec![resource("a", body)],
                ..Difference::default()
            };
            let change = match number {
                1 => Change::Create { difference },
                _ => Change::Update {
                    base: Revision(number - 1),
                    difference,
                },
            };
            let change = ChangeStack {
                request: RequestId([number as u8; 16]),
                namespace: "default".into(),
                name: "s".into(),
                author: Some(format!("user {number}").into()),
                change,
                credentials: None,
            };
            let kind = CommandKind::ChangeStack(change);
            let stamp = Stamp::default();
            state.apply(number + 1, Command { stamp, kind });
        }
        let stack = state
            .stack_named("default", "s")
            .expect("the stack was created");
        let mut message = v1::HistoryRequest {
            page_size: 2,
            ..Default::default()
        };
        let first = page(&state, stack, &message).expect("first page");
        message.page_token = first.next_page_token;
        let second = page(&state, stack, &message).expect("second page");
        assert_eq!(second.next_page_token, "");
        let all = first.revisions.iter().chain(&second.revisions);
        let actual: Vec<_> = all
            .map(|it| (it.revision, it.by.as_str(), it.change.as_str(), it.current))
            .collect();
        let expected = [
            (1, "user 1", "create", false),
            (2, "user 2", "update", false),
            (3, "user 3", "update", true),
        ];
        assert_eq!(actual, expected);

        message.page_token = "none of ours".into();
        assert!(page(&state, stack, &message).is_err());
    }
}
