//! Adds the notes and the plans of revisions to a page of a stack's history.

use std::collections::BTreeMap;
use std::io;

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{Revision, StackId},
};
use anneal_store::replica::Replica;
use prost::Message as _;
use tonic::Status;

use super::{Api, history};
use crate::access::disclosure::Disclosure;

impl Api {
    pub(super) async fn read_history(
        &self,
        stack: StackId,
        request: v1::HistoryRequest,
        disclosure: Disclosure,
    ) -> Result<v1::HistoryReply, Status> {
        let replica = self.replica.clone();
        let mut page = replica.read(|state| history::page(state, stack, &request))?;
        let redactor = self.redactor(stack, disclosure);
        let read = tokio::task::spawn_blocking(move || {
            page.is_filtered = request.revision != 0 || !request.resource.is_empty();
            (page.revisions).retain(|it| [0, it.revision].contains(&request.revision));
            add_records(&replica, stack, &request, &mut page.revisions)?;
            if let Some(redactor) = redactor {
                page.revisions
                    .iter_mut()
                    .for_each(|it| redactor.revision(it));
            }
            Ok(page)
        });
        let read = read.await.map_err(io::Error::other).flatten();
        read.map_err(|error| Status::internal(format!("cannot read the history: {error}")))
    }
}

fn add_records(
    replica: &Replica,
    stack: StackId,
    request: &v1::HistoryRequest,
    revisions: &mut Vec<v1::Revision>,
) -> io::Result<()> {
    let name = request.resource.as_str();
    let (digests, declared) = replica.read(|state| {
        let rows = state.revisions(stack);
        let digests = rows.filter_map(|it| Some((it.revision.0, it.row.record?)));
        (
            BTreeMap::from_iter(digests),
            declared_actions(state, stack, name),
        )
    });
    let reader = replica.rows();
    for revision in revisions.iter_mut() {
        // The blob is gone if the revision has expired in the meantime.
        let digest = digests.get(&revision.revision);
        let bytes = digest.map(|it| reader.newest().blob(*it)).transpose()?;
        let record = v1::RevisionRecord::decode(bytes.flatten().unwrap_or_default())?;
        (revision.note, revision.plan) = (record.note, record.plan);
        if !name.is_empty() {
            let is_complete = revision.plan.as_ref().is_some_and(|plan| plan.omitted == 0);
            let plan = revision.plan.get_or_insert_default();
            plan.resources.retain(|resource| {
                let rest = resource.name.strip_prefix(name);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            });
            plan.omitted = 0;
            if plan.resources.is_empty() && !is_complete {
                let action = declared.get(&revision.revision);
                plan.resources
                    .extend(action.map(|action| v1::PreviewResource {
                        name: name.to_owned(),
                        action: (*action).to_owned(),
                        because: "the revision keeps no plan for this resource".to_owned(),
                        ..Default::default()
                    }));
            }
        } else if let Some(plan) = revision.plan.as_mut().filter(|_| request.revision == 0) {
            plan.resources = Vec::new();
        }
    }
    let has_changed = |it: &v1::Revision| it.plan.iter().any(|plan| !plan.resources.is_empty());
    revisions.retain(|revision| name.is_empty() || has_changed(revision));
    Ok(())
}

/// Returns what each revision did to the declaration of the resource `name`.
fn declared_actions(
    state: &StateMachine,
    stack: StackId,
    name: &str,
) -> BTreeMap<u64, &'static str> {
    let resource = state.resource_named(stack, name);
    let resource = resource.and_then(|id| state.resource_brief(id));
    let mut is_declared = resource.is_some_and(|it| it.definition().is_some());
    let mut actions = BTreeMap::new();
    for (Revision(revision), was_declared) in
        state.redefinitions(stack, &name.into()).into_iter().rev()
    {
        let action = match (was_declared, is_declared) {
            (false, _) => "create",
            (true, true) => "update",
            (true, false) => "delete",
        };
        actions.insert(revision, action);
        is_declared = was_declared;
    }
    actions.extend(is_declared.then_some((1, "create")));
    actions
}
