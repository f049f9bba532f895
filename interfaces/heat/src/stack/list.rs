//! Lists of stacks, with filters and pages.

use std::cmp::Ordering;

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::show::summary;
use crate::{
    call::{Answer, Call, answer, found},
    failure::Failure,
    nested::Stack,
};

/// Stacks with this tag are in no list that does not ask for them.
pub(crate) const HIDDEN: &str = "hidden";
/// What a list can be narrowed down by.
const FILTERS: [&str; 4] = ["id", "name", "status", "action"];

/// `GET /stacks`.
pub(crate) async fn list(call: Call) -> Answer {
    let all_projects = call.flag("global_tenant")?;
    if all_projects {
        let refusal = "You are not authorized to use global_index.";
        call.administers_all(refusal).await?;
    }
    let asked = asked(&call, all_projects)?;
    let wanted = Wanted::read(&call);
    let (deleted, nested) = (call.flag("show_deleted")?, call.flag("show_nested")?);
    let with_count = call.flag("with_count")?;
    let limit = call.number("limit")?.filter(|limit| *limit > 0);
    let is_by_age = call.all("sort_keys").next().is_none() && !call.ascends()?;
    if let Some(limit) = limit
        && is_by_age
        && !(deleted || nested || with_count)
        && wanted.has_names_only()
    {
        let page = newest(&call, asked, limit).await?;
        return found("stacks", shown(&call, &page, all_projects));
    }
    let mut stacks = all(&call, asked.clone()).await?;
    if deleted {
        let deleted = v1::ListStacksRequest { deleted, ..asked };
        stacks.extend(all(&call, deleted).await?);
    }
    if nested {
        stacks = with_nested(&call, stacks).await?;
    }
    stacks.retain(|stack| wanted.has(stack));
    let count = stacks.len();
    let page = page(&call, stacks, limit)?;
    let shown = shown(&call, &page, all_projects);
    if with_count {
        let body = json!({ "stacks": shown, "count": count });
        return Ok(answer(StatusCode::OK, &body));
    }
    found("stacks", shown)
}

fn shown(call: &Call, stacks: &[Stack], with_project: bool) -> Vec<Value> {
    let shown = stacks.iter().map(|stack| {
        let mut shown = summary(call, stack);
        if with_project {
            shown.insert("project".to_owned(), stack.namespace.as_str().into());
        }
        shown.into()
    });
    shown.collect()
}

/// Those with the tags that the query asks for.
fn asked(call: &Call, all_namespaces: bool) -> Result<v1::ListStacksRequest, Failure> {
    let tags = |name: &str| -> Vec<String> {
        let given = call.all(name).flat_map(|tags| tags.split(','));
        given.map(str::to_owned).collect()
    };
    let mut not_tags_any = tags("not_tags_any");
    if !call.flag("show_hidden")? {
        not_tags_any.push(HIDDEN.to_owned());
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

/// Every stack that a request asks for.
pub(crate) async fn all(
    call: &Call,
    request: v1::ListStacksRequest,
) -> Result<Vec<Stack>, Failure> {
    some(call, request, usize::MAX).await
}

/// The newest ones after the query's marker.
async fn newest(
    call: &Call,
    request: v1::ListStacksRequest,
    limit: usize,
) -> Result<Vec<Stack>, Failure> {
    let after_id = match call.query("marker").map(|marker| call.uids.read(marker)) {
        None => 0,
        Some(Some((id, 0))) => id,
        // None of those in the list.
        Some(_) => return Ok(Vec::new()),
    };
    let request = v1::ListStacksRequest {
        names: call.all("name").map(str::to_owned).collect(),
        newest_first: true,
        after_id,
        ..request
    };
    some(call, request, limit).await
}

async fn some(
    call: &Call,
    mut request: v1::ListStacksRequest,
    limit: usize,
) -> Result<Vec<Stack>, Failure> {
    let mut stacks = Vec::new();
    loop {
        request.page_size = u32::try_from(limit - stacks.len()).unwrap_or(0);
        let page = call.member.stacks().list(request.clone()).await?;
        let page = page.into_inner();
        let found = page.stacks.into_iter();
        stacks.extend(found.map(|stack| Stack::new(call.uids, stack)));
        if page.next_page_token.is_empty() || stacks.len() >= limit {
            return Ok(stacks);
        }
        request.page_token = page.next_page_token;
    }
}

/// The same, each followed by those nested in it.
async fn with_nested(call: &Call, stacks: Vec<Stack>) -> Result<Vec<Stack>, Failure> {
    let mut all = Vec::new();
    let mut open: Vec<Stack> = stacks.into_iter().rev().collect();
    while let Some(stack) = open.pop() {
        if let Some(resources) = call.level_if_there(&stack, &stack.path).await? {
            let nesting = resources.iter().filter(|resource| resource.nests);
            open.extend(nesting.map(|resource| stack.below(call.uids, resource)));
        }
        all.push(stack);
    }
    Ok(all)
}

/// What the query's filters let through.
struct Wanted {
    filters: Vec<(&'static str, Vec<String>)>,
}

impl Wanted {
    fn read(call: &Call) -> Self {
        let asked = |name: &'static str| {
            let values: Vec<String> = call.all(name).map(str::to_owned).collect();
            (!values.is_empty()).then_some((name, values))
        };
        Self {
            filters: FILTERS.into_iter().filter_map(asked).collect(),
        }
    }

    fn has_names_only(&self) -> bool {
        self.filters.iter().all(|(filter, _)| *filter == "name")
    }

    fn has(&self, stack: &Stack) -> bool {
        let state = &stack.state;
        self.filters.iter().all(|(name, values)| {
            values.iter().any(|value| match *name {
                "id" => *value == stack.uid,
                "name" => *value == stack.name,
                "action" => *value == state.action,
                // Both forms are in use.
                _ => *value == state.status || *value == state.text(),
            })
        })
    }
}

/// Puts them in order, and cuts out what was asked for.
fn page(call: &Call, mut stacks: Vec<Stack>, limit: Option<usize>) -> Result<Vec<Stack>, Failure> {
    let keys: Vec<&str> = call.all("sort_keys").collect();
    let ascending = call.ascends()?;
    stacks.sort_by(|a, b| {
        let by_keys = keys.iter().map(|key| by(key, a, b));
        let order = by_keys.fold(Ordering::Equal, Ordering::then);
        let order = order
            .then(a.created_ms.cmp(&b.created_ms))
            .then(a.id.cmp(&b.id));
        if ascending { order } else { order.reverse() }
    });
    let begin = match call.query("marker") {
        None => 0,
        Some(marker) => {
            let place = stacks.iter().position(|stack| stack.uid == marker);
            // It may have gone since.
            place.map_or(stacks.len(), |place| place + 1)
        }
    };
    let page = stacks.into_iter().skip(begin);
    Ok(page.take(limit.unwrap_or(usize::MAX)).collect())
}

fn by(key: &str, a: &Stack, b: &Stack) -> Ordering {
    match key {
        "name" | "stack_name" => a.name.cmp(&b.name),
        "status" | "stack_status" => a.state.text().cmp(&b.state.text()),
        "updated_at" | "updated_time" => a.updated_ms.cmp(&b.updated_ms),
        _ => Ordering::Equal,
    }
}
