//! Stack listings, with filtering, sorting and pagination.

use std::cmp::Ordering;

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{HIDDEN_TAG, show::render_summary, snapshot};
use crate::{
    call::{ApiResult, Call, json_response, wrapped_response},
    failure::ApiError,
    nested::HeatStack,
};

/// Query parameters that filter a stack list.
const FILTERS: [&str; 5] = ["id", "name", "status", "action", "owner_id"];

/// Handles `GET /stacks`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let all_projects = call.bool_param("global_tenant")?;
    if all_projects {
        let message = "You are not authorized to use global_index.";
        call.require_cluster_admin(message).await?;
    }
    let request = list_request(&call, all_projects)?;
    let filter = StackFilter::from_query(&call);
    let (deleted, nested) = (
        call.bool_param("show_deleted")?,
        call.bool_param("show_nested")?,
    );
    let with_count = call.bool_param("with_count")?;
    let limit = call.usize_param("limit")?.filter(|limit| *limit > 0);
    let is_newest_first =
        call.query_values("sort_keys").next().is_none() && !call.is_ascending()?;
    if let Some(limit) = limit
        && is_newest_first
        && !(deleted || nested || with_count)
        && filter.has_names_only()
    {
        let mut page = fetch_newest(&call, request, limit).await?;
        show_snapshot_progress(&call, &mut page).await?;
        return wrapped_response("stacks", render_stacks(&call, &page, all_projects).await);
    }
    let mut stacks = fetch_all_stacks(&call, request.clone()).await?;
    show_snapshot_progress(&call, &mut stacks).await?;
    if deleted {
        let deleted = v1::ListStacksRequest { deleted, ..request };
        stacks.extend(fetch_all_stacks(&call, deleted).await?);
    }
    if nested {
        stacks = with_nested(&call, stacks).await?;
    }
    stacks.retain(|stack| filter.matches(stack));
    let count = stacks.len();
    let page = sort_and_paginate(&call, stacks, limit)?;
    let rendered = render_stacks(&call, &page, all_projects).await;
    if with_count {
        let body = json!({ "stacks": rendered, "count": count });
        return Ok(json_response(StatusCode::OK, &body));
    }
    wrapped_response("stacks", rendered)
}

async fn show_snapshot_progress(call: &Call, stacks: &mut [HeatStack]) -> Result<(), ApiError> {
    for stack in stacks {
        snapshot::show_progress(call, stack).await?;
    }
    Ok(())
}

async fn render_stacks(call: &Call, stacks: &[HeatStack], with_project: bool) -> Vec<Value> {
    let mut all = Vec::with_capacity(stacks.len());
    for stack in stacks {
        let mut rendered = render_summary(call, stack).await;
        if with_project {
            rendered.insert("project".to_owned(), stack.namespace.as_str().into());
        }
        all.push(rendered.into());
    }
    all
}

/// Builds the gRPC list request from the query's tag filters.
fn list_request(call: &Call, all_namespaces: bool) -> Result<v1::ListStacksRequest, ApiError> {
    let tags = |name: &str| -> Vec<String> {
        let given = call.query_values(name).flat_map(|tags| tags.split(','));
        given.map(str::to_owned).collect()
    };
    let mut not_tags_any = tags("not_tags_any");
    if !call.bool_param("show_hidden")? {
        not_tags_any.push(HIDDEN_TAG.to_owned());
    }
    Ok(v1::ListStacksRequest {
        namespace: call.project.clone(),
        all_namespaces,
        tags: tags("tags"),
        tags_any: tags("tags_any"),
        not_tags: tags("not_tags"),
        not_tags_any,
        describe: true,
        ..Default::default()
    })
}

/// Fetches all stacks that match `request`.
pub(crate) async fn fetch_all_stacks(
    call: &Call,
    request: v1::ListStacksRequest,
) -> Result<Vec<HeatStack>, ApiError> {
    fetch_stacks(call, request, usize::MAX).await
}

/// Fetches a page of up to `limit` stacks, newest first. The page starts after the stack whose id
/// is in the `marker` query parameter.
async fn fetch_newest(
    call: &Call,
    request: v1::ListStacksRequest,
    limit: usize,
) -> Result<Vec<HeatStack>, ApiError> {
    let after_id = match call.query("marker").map(|marker| call.uids.decode(marker)) {
        None => 0,
        Some(Some((id, 0))) => id,
        // The pagination `marker` is not the id of a root stack in this cluster, so return an empty
        // page.
        Some(_) => return Ok(Vec::new()),
    };
    let request = v1::ListStacksRequest {
        names: call.query_values("name").map(str::to_owned).collect(),
        newest_first: true,
        after_id,
        ..request
    };
    fetch_stacks(call, request, limit).await
}

async fn fetch_stacks(
    call: &Call,
    mut request: v1::ListStacksRequest,
    limit: usize,
) -> Result<Vec<HeatStack>, ApiError> {
    let mut stacks = Vec::new();
    loop {
        request.page_size = u32::try_from(limit - stacks.len()).unwrap_or(0);
        let page = call.member.stacks().list(request.clone()).await?;
        let page = page.into_inner();
        let found = page.stacks.into_iter();
        stacks.extend(found.map(|stack| HeatStack::new(call.uids, stack)));
        if page.next_page_token.is_empty() || stacks.len() >= limit {
            return Ok(stacks);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns `stacks` and all their nested stacks in depth-first order, with each parent before its
/// children.
async fn with_nested(call: &Call, stacks: Vec<HeatStack>) -> Result<Vec<HeatStack>, ApiError> {
    let mut all = Vec::new();
    let mut pending: Vec<HeatStack> = stacks.into_iter().rev().collect();
    while let Some(stack) = pending.pop() {
        if let Some(resources) = call.try_list_children(&stack, &stack.path).await? {
            let nesting = resources.iter().filter(|resource| resource.nests);
            pending.extend(nesting.map(|resource| stack.child(call.uids, resource)));
        }
        all.push(stack);
    }
    Ok(all)
}

/// The query's filters on id, name, status and action.
struct StackFilter {
    filters: Vec<(&'static str, Vec<String>)>,
}

impl StackFilter {
    fn from_query(call: &Call) -> Self {
        let filter_values = |name: &'static str| {
            let values: Vec<String> = call.query_values(name).map(str::to_owned).collect();
            (!values.is_empty()).then_some((name, values))
        };
        Self {
            filters: FILTERS.into_iter().filter_map(filter_values).collect(),
        }
    }

    fn has_names_only(&self) -> bool {
        self.filters.iter().all(|(filter, _)| *filter == "name")
    }

    fn matches(&self, stack: &HeatStack) -> bool {
        let state = &stack.state;
        self.filters.iter().all(|(name, values)| {
            values.iter().any(|value| match *name {
                "id" => *value == stack.uid,
                "name" => *value == stack.name,
                "action" => *value == state.action,
                "owner_id" => stack.parent.as_ref() == Some(value),
                // Clients may filter by the bare status (`COMPLETE`) or by action and status
                // (`CREATE_COMPLETE`).
                _ => *value == state.status || *value == state.label(),
            })
        })
    }
}

/// Sorts the stacks and returns the requested page.
fn sort_and_paginate(
    call: &Call,
    mut stacks: Vec<HeatStack>,
    limit: Option<usize>,
) -> Result<Vec<HeatStack>, ApiError> {
    let keys: Vec<&str> = call.query_values("sort_keys").collect();
    let ascending = call.is_ascending()?;
    stacks.sort_by(|a, b| {
        let by_keys = keys.iter().map(|key| compare_by(key, a, b));
        let order = by_keys.fold(Ordering::Equal, Ordering::then);
        let order = order
            .then(a.created_ms.cmp(&b.created_ms))
            .then(a.id.cmp(&b.id));
        if ascending { order } else { order.reverse() }
    });
    let begin = match call.query("marker") {
        None => 0,
        Some(marker) => {
            let index = stacks.iter().position(|stack| stack.uid == marker);
            // `marker` is the id of the last stack on the previous page. If that stack has been
            // deleted since, return an empty page.
            index.map_or(stacks.len(), |index| index + 1)
        }
    };
    let page = stacks.into_iter().skip(begin);
    Ok(page.take(limit.unwrap_or(usize::MAX)).collect())
}

fn compare_by(key: &str, a: &HeatStack, b: &HeatStack) -> Ordering {
    match key {
        "name" | "stack_name" => a.name.cmp(&b.name),
        "status" | "stack_status" => a.state.label().cmp(&b.state.label()),
        "updated_at" | "updated_time" => a.updated_ms.cmp(&b.updated_ms),
        _ => Ordering::Equal,
    }
}
