//! Stack lookup and URLs. A request that specifies only a stack's name or id is redirected to the
//! canonical URL, which contains both.

mod other_project;

use anneal_proto::v1;
use axum::{
    extract::{Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use self::other_project::RequestById;
use crate::{
    ApiState,
    call::{Call, encode_segment},
    failure::ApiError,
    nested::HeatStack,
    uid::is_uid,
};

/// Prefix of a stack ARN, the form that `get_resource` returns for a nested stack.
const ARN_PREFIX: &str = "arn:";
/// Path segments under `/stacks` that are endpoints rather than stack names.
const RESERVED_SEGMENTS: [&str; 2] = ["preview", "detail"];

/// Middleware that redirects a request to the stack's canonical URL if the path has only a name, id
/// or ARN, or if an administrator addresses another project's stack. Other requests pass through.
pub(crate) async fn redirect_to_canonical_url(
    State(heat): State<ApiState>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    let by_id = RequestById::parse(&heat, &parts);
    let response = serve_in_project(&heat, Request::from_parts(parts, body), next).await;
    match by_id.filter(|_| response.status() == StatusCode::NOT_FOUND) {
        Some(by_id) => by_id.redirect(&heat).await.unwrap_or(response),
        None => response,
    }
}

async fn serve_in_project(heat: &ApiState, request: Request, next: Next) -> Response {
    let Some(partial_path) = PartialStackPath::parse(request.uri().path()) else {
        return next.run(request).await;
    };
    let (parts, _) = request.into_parts();
    let call = Call::new(heat, &parts, partial_path.project);
    let stack = match call.find_stack(&partial_path.stack).await {
        Ok(stack) => stack,
        Err(failure) => return failure.into_response(),
    };
    let mut location = call.stack_url(&stack) + &partial_path.rest;
    if let Some(query) = parts.uri.query() {
        location = format!("{location}?{query}");
    }
    let headers = [(header::LOCATION, location)];
    (StatusCode::FOUND, headers).into_response()
}

/// A request path that uses a single identifier for a stack, instead of the canonical form
/// `stacks/NAME/ID`.
#[derive(Debug, PartialEq, Eq)]
struct PartialStackPath {
    project: String,
    /// The stack's name, id or ARN.
    stack: String,
    /// The remainder of the path, still percent-encoded.
    rest: String,
}

impl PartialStackPath {
    /// Parses a request path. Returns `None` if the path is already canonical or does not refer to
    /// a stack.
    fn parse(path: &str) -> Option<Self> {
        let path = path.strip_prefix("/v1/")?;
        let (project, path) = path.split_once("/stacks/")?;
        let (stack, rest) = path.split_once('/').unwrap_or((path, ""));
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (mut stack, mut rest) = (decode(stack), rest);
        if stack.starts_with(ARN_PREFIX) && !stack.contains('/') {
            // The ARN's slashes were not escaped, so the next two segments are the stack's name and
            // id.
            let (_, after) = rest.split_once('/')?;
            let (id, after) = after.split_once('/').unwrap_or((after, ""));
            (stack, rest) = (format!("{ARN_PREFIX}{id}"), after);
        }
        let next = rest.split('/').next().unwrap_or_default();
        if project.contains('/') || stack.is_empty() || is_uid(next) {
            return None;
        }
        if rest.is_empty() && RESERVED_SEGMENTS.contains(&&*stack) {
            return None;
        }
        Some(Self {
            project: decode(project),
            stack,
            rest: match rest {
                "" => String::new(),
                rest => format!("/{rest}"),
            },
        })
    }
}

/// Returns a stack's canonical URL, `BASE/stacks/NAME/ID`.
pub(crate) fn stack_url(base: &str, name: &str, id: &str) -> String {
    format!("{base}/stacks/{}/{id}", encode_segment(name))
}

/// Builds an entry for a `links` array in Heat's format.
pub(crate) fn link(rel: &str, href: &str) -> Value {
    json!({ "href": href, "rel": rel })
}

impl Call {
    /// Looks up a stack by name, id or ARN.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or the caller may not read it.
    async fn find_stack(&self, identifier: &str) -> Result<HeatStack, ApiError> {
        let id = match identifier.strip_prefix(ARN_PREFIX) {
            Some(arn) => arn.rsplit('/').next().unwrap_or_default(),
            None => identifier,
        };
        if let Some(ids) = self.uids.decode(id)
            && let Ok(stack) = self.stack_by_id(identifier, ids).await
        {
            return Ok(stack);
        }
        let by_name = v1::StackRef {
            namespace: self.project.clone(),
            name: identifier.to_owned(),
            hide_values_only: true,
            ..Default::default()
        };
        let not_found = match self.member.stacks().show(by_name).await {
            Ok(stack) => return Ok(HeatStack::new(self.uids, stack.into_inner())),
            Err(status) => ApiError::for_stack(identifier)(status),
        };
        match (not_found.status, identifier.parse()) {
            // In a stack from an earlier release, `OS::stack_id` is the numeric id.
            (StatusCode::NOT_FOUND, Ok(id @ 1..)) => self.stack_by_id(identifier, (id, 0)).await,
            (StatusCode::NOT_FOUND, _) => {
                self.find_nested_by_name(identifier).await?.ok_or(not_found)
            }
            _ => Err(not_found),
        }
    }

    /// Looks up a stack by its decoded id, including deleted stacks. `identifier` is used only in
    /// error messages.
    pub(crate) async fn stack_by_id(
        &self,
        identifier: &str,
        (id, nested_id): (u64, u64),
    ) -> Result<HeatStack, ApiError> {
        let by_id = v1::StackRef {
            namespace: self.project.clone(),
            id,
            hide_values_only: true,
            ..Default::default()
        };
        let stack = self.member.stacks().show(by_id).await;
        let stack = stack.map_err(ApiError::for_stack(identifier))?;
        let stack = HeatStack::new(self.uids, stack.into_inner());
        if nested_id == 0 {
            return Ok(stack);
        }
        let nested = if stack.deleted_ms > 0 {
            None
        } else {
            match self.find_nested_by_id(stack.clone(), nested_id).await {
                // The root stack was deleted after the lookup above. Fall through to the search for
                // deleted nested stacks.
                Err(failure) if failure.status == StatusCode::NOT_FOUND => None,
                nested => nested?,
            }
        };
        let nested = match nested {
            None => self.find_deleted_nested(&stack, nested_id).await?,
            found => found,
        };
        nested.ok_or_else(|| ApiError::stack_not_found(identifier))
    }

    /// Returns the stack named in the request path, even if the stack has been deleted.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack is unknown or the caller may not read it.
    pub(crate) async fn stack(&self) -> Result<HeatStack, ApiError> {
        let name = self.path_param("stack");
        let ids = self.uids.decode(self.path_param("id"));
        let ids = ids.ok_or_else(|| ApiError::stack_not_found(name))?;
        let stack = self.stack_by_id(name, ids).await?;
        if stack.name == name {
            Ok(stack)
        } else {
            Err(ApiError::stack_not_found(name))
        }
    }

    /// Returns the stack named in the request path, treating a deleted stack as not found.
    pub(crate) async fn live_stack(&self) -> Result<HeatStack, ApiError> {
        let stack = self.stack().await?;
        if stack.deleted_ms > 0 || stack.status == "deleted" {
            Err(ApiError::stack_not_found(&stack.name))
        } else {
            Ok(stack)
        }
    }

    /// Returns the stack named in the request path, for operations that apply only to root stacks.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack is nested, deleted or unknown.
    pub(crate) async fn root_stack(&self) -> Result<HeatStack, ApiError> {
        let stack = self.live_stack().await?;
        if !stack.is_nested() {
            return Ok(stack);
        }
        let text = format!(
            "{} is a nested stack: this operation is only supported on its root stack.",
            stack.name
        );
        Err(ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text))
    }

    /// Returns the stack's ARN.
    pub(crate) fn arn(&self, stack: &HeatStack) -> String {
        format!(
            "{ARN_PREFIX}openstack:heat::{}:stacks/{}/{}",
            self.project, stack.name, stack.uid
        )
    }

    /// Returns the stack's canonical URL.
    pub(crate) fn stack_url(&self, stack: &HeatStack) -> String {
        stack_url(&self.base, &stack.name, &stack.uid)
    }
}

impl HeatStack {
    /// Returns a gRPC reference to the root stack, even if this stack is nested.
    pub(crate) fn reference(&self) -> v1::StackRef {
        v1::StackRef {
            namespace: self.namespace.clone(),
            id: self.id,
            hide_values_only: true,
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "0100008a-bc00-8def-8123-000000000000";

    fn parse_path(path: &str) -> Option<(String, String)> {
        PartialStackPath::parse(path).map(|parsed| (parsed.stack, parsed.rest))
    }

    #[test]
    fn partial_stack_paths_are_parsed_for_redirect() {
        let expected = |stack: &str, rest: &str| Some((stack.to_owned(), rest.to_owned()));
        assert_eq!(parse_path("/v1/default/stacks/web"), expected("web", ""));
        assert_eq!(parse_path(&format!("/v1/p/stacks/{ID}")), expected(ID, ""));
        assert_eq!(
            parse_path("/v1/p/stacks/web/resources/a%2Fb"),
            expected("web", "/resources/a%2Fb")
        );
        let arn = format!("arn:openstack:heat::p:stacks/web/{ID}");
        let escaped = arn.replace('/', "%2F");
        assert_eq!(
            parse_path(&format!("/v1/p/stacks/{escaped}/events")),
            expected(&arn, "/events")
        );
        assert_eq!(
            parse_path(&format!("/v1/p/stacks/{arn}/events")),
            expected(&format!("arn:{ID}"), "/events")
        );
    }

    #[test]
    fn canonical_and_non_stack_paths_are_not_redirected() {
        let canonical = format!("/v1/p/stacks/web/{ID}/resources");
        for path in [
            canonical.as_str(),
            "/v1/p/stacks",
            "/v1/p/stacks/preview",
            "/v1/p/validate",
            "/",
        ] {
            assert_eq!(parse_path(path), None, "{path}");
        }
    }
}
