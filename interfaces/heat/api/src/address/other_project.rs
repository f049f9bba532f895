//! Lets an administrator address any project's stack by id, as Heat does.

use anneal_proto::v1;
use axum::{
    http::{StatusCode, header, request::Parts},
    response::{IntoResponse as _, Response},
};

use crate::{
    ApiState,
    call::{Call, encode_segment, origin},
};

/// A request whose path contains the id of a stack.
pub(super) struct RequestById {
    parts: Parts,
    project: String,
    /// The part of the path that follows `/stacks/`, with the query.
    rest: String,
    stack_id: u64,
}

impl RequestById {
    pub(super) fn parse(heat: &ApiState, parts: &Parts) -> Option<Self> {
        let target = parts.uri.path_and_query()?.as_str();
        let (project, rest) = target.strip_prefix("/v1/")?.split_once("/stacks/")?;
        let mut segments = rest.split(['/', '?']).take(2);
        let (stack_id, _) = segments.find_map(|segment| heat.uids.decode(segment))?;
        Some(Self {
            parts: parts.clone(),
            project: project.to_owned(),
            rest: rest.to_owned(),
            stack_id,
        })
    }

    /// Returns a redirect to the project that owns the stack, if that is another project and the
    /// caller is an administrator of all projects.
    pub(super) async fn redirect(self, heat: &ApiState) -> Option<Response> {
        let call = Call::new(heat, &self.parts, self.project);
        call.require_cluster_admin("").await.ok()?;
        // A 404 usually means that a resource is missing, not the stack itself. Check for the stack
        // in the requested project before searching all other projects.
        if call.stack_by_id("", (self.stack_id, 0)).await.is_ok() {
            return None;
        }
        let owner = encode_segment(&find_owner(&call, self.stack_id).await?);
        let location = format!("{}/v1/{owner}/stacks/{}", origin(&self.parts), self.rest);
        let headers = [(header::LOCATION, location)];
        (owner != call.project).then(|| (StatusCode::TEMPORARY_REDIRECT, headers).into_response())
    }
}

async fn find_owner(call: &Call, stack_id: u64) -> Option<String> {
    let mut request = v1::ListStacksRequest {
        all_namespaces: true,
        ..Default::default()
    };
    loop {
        let page = call.member.stacks().list(request.clone()).await;
        let page = page.ok()?.into_inner();
        let found = page.stacks.into_iter().find(|stack| stack.id == stack_id);
        if found.is_some() || page.next_page_token.is_empty() {
            return found.map(|stack| stack.namespace);
        }
        request.page_token = page.next_page_token;
    }
}
