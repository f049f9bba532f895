//! How stacks are called. A client says a name or an id, and is redirected to the address that has both.

use anneal_proto::v1;
use axum::{
    extract::{Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::{
    Heat,
    call::{Call, encode},
    failure::Failure,
    nested::Stack,
    uid::is_uid,
};

/// What begins the long form of an address, which `get_resource` of a nested stack gives.
const ARN: &str = "arn:";
/// Paths below `/stacks` that are no stack's.
const OTHERS: [&str; 2] = ["preview", "detail"];

/// Redirects whoever calls a stack by its name or id alone; lets all others through.
pub(crate) async fn lead_to_stack(
    State(heat): State<Heat>,
    request: Request,
    next: Next,
) -> Response {
    let Some(asked) = Asked::read(request.uri().path()) else {
        return next.run(request).await;
    };
    let (parts, _) = request.into_parts();
    let call = Call::new(&heat, &parts, asked.project);
    let stack = match call.find(&asked.stack).await {
        Ok(stack) => stack,
        Err(failure) => return failure.into_response(),
    };
    let mut to = call.address(&stack) + &asked.rest;
    if let Some(query) = parts.uri.query() {
        to = format!("{to}?{query}");
    }
    let found = [(header::LOCATION, to)];
    (StatusCode::FOUND, found).into_response()
}

/// A path that names a stack, but not in full.
#[derive(Debug, PartialEq, Eq)]
struct Asked {
    project: String,
    /// A name, an id, or an ARN.
    stack: String,
    /// The rest of the path, as it was written.
    rest: String,
}

impl Asked {
    /// `None`: the path is whole, or names no stack.
    fn read(path: &str) -> Option<Self> {
        let path = path.strip_prefix("/v1/")?;
        let (project, path) = path.split_once("/stacks/")?;
        let (stack, rest) = path.split_once('/').unwrap_or((path, ""));
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (mut stack, mut rest) = (decode(stack), rest);
        if stack.starts_with(ARN) && !stack.contains('/') {
            // It was written with plain slashes: its name and id come next.
            let (_, after) = rest.split_once('/')?;
            let (id, after) = after.split_once('/').unwrap_or((after, ""));
            (stack, rest) = (format!("{ARN}{id}"), after);
        }
        let next = rest.split('/').next().unwrap_or_default();
        if project.contains('/') || stack.is_empty() || is_uid(next) {
            return None;
        }
        if rest.is_empty() && OTHERS.contains(&&*stack) {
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

/// `BASE/stacks/NAME/ID`.
pub(crate) fn address(base: &str, name: &str, id: &str) -> String {
    format!("{base}/stacks/{}/{id}", encode(name))
}

/// A link as Heat lists them.
pub(crate) fn link(rel: &str, href: &str) -> Value {
    json!({ "href": href, "rel": rel })
}

impl Call {
    /// The stack that a client calls by its name, its id or an ARN.
    ///
    /// # Errors
    /// There is none, or it may not be seen.
    async fn find(&self, called: &str) -> Result<Stack, Failure> {
        let id = match called.strip_prefix(ARN) {
            Some(arn) => arn.rsplit('/').next().unwrap_or_default(),
            None => called,
        };
        if let Some(ids) = self.uids.read(id)
            && let Ok(stack) = self.by_id(called, ids).await
        {
            return Ok(stack);
        }
        let by_name = v1::StackRef {
            namespace: self.project.clone(),
            name: called.to_owned(),
            hide_values_only: true,
            ..Default::default()
        };
        let missing = match self.member.stacks().show(by_name).await {
            Ok(stack) => return Ok(Stack::new(self.uids, stack.into_inner())),
            Err(status) => Failure::of_stack(called)(status),
        };
        match missing.status {
            StatusCode::NOT_FOUND => self.nested_named(called).await?.ok_or(missing),
            _ => Err(missing),
        }
    }

    /// The stack with an id, also one that is gone. `called`: for messages.
    pub(crate) async fn by_id(
        &self,
        called: &str,
        (id, marked): (u64, u64),
    ) -> Result<Stack, Failure> {
        let by_id = v1::StackRef {
            namespace: self.project.clone(),
            id,
            hide_values_only: true,
            ..Default::default()
        };
        let stack = self.member.stacks().show(by_id).await;
        let stack = stack.map_err(Failure::of_stack(called))?;
        let stack = Stack::new(self.uids, stack.into_inner());
        if marked == 0 {
            return Ok(stack);
        }
        let nested = match stack.deleted_ms > 0 {
            true => None,
            false => match self.nested(stack.clone(), marked).await {
                // The whole stack has gone since it was shown.
                Err(failure) if failure.status == StatusCode::NOT_FOUND => None,
                nested => nested?,
            },
        };
        let nested = match nested {
            None => self.nested_before(&stack, marked).await?,
            found => found,
        };
        nested.ok_or_else(|| Failure::no_stack(called))
    }

    /// The stack of the path, also one that is gone.
    ///
    /// # Errors
    /// There is none, or it may not be seen.
    pub(crate) async fn stack(&self) -> Result<Stack, Failure> {
        let name = self.name("stack");
        let ids = self.uids.read(self.name("id"));
        let ids = ids.ok_or_else(|| Failure::no_stack(name))?;
        let stack = self.by_id(name, ids).await?;
        match stack.name == name {
            true => Ok(stack),
            false => Err(Failure::no_stack(name)),
        }
    }

    /// The same, as long as it is there.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn living_stack(&self) -> Result<Stack, Failure> {
        let stack = self.stack().await?;
        match stack.deleted_ms > 0 || stack.status == "deleted" {
            true => Err(Failure::no_stack(&stack.name)),
            false => Ok(stack),
        }
    }

    /// The same, if it is a whole one, which can be changed.
    ///
    /// # Errors
    /// It is nested; or as above.
    pub(crate) async fn whole_stack(&self) -> Result<Stack, Failure> {
        let stack = self.living_stack().await?;
        if !stack.is_nested() {
            return Ok(stack);
        }
        let text = format!(
            "{} is nested in another stack: this can only be done with the stack around it.",
            stack.name
        );
        Err(Failure::new(StatusCode::BAD_REQUEST, "NotSupported", text))
    }

    /// What a stack is called everywhere.
    pub(crate) fn arn(&self, stack: &Stack) -> String {
        format!(
            "{ARN}openstack:heat::{}:stacks/{}/{}",
            self.project, stack.name, stack.uid
        )
    }

    /// The address of a stack.
    pub(crate) fn address(&self, stack: &Stack) -> String {
        address(&self.base, &stack.name, &stack.uid)
    }
}

impl Stack {
    /// What the services call it by: as a whole, also if it is nested.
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

    fn asked(path: &str) -> Option<(String, String)> {
        Asked::read(path).map(|asked| (asked.stack, asked.rest))
    }

    #[test]
    fn whoever_says_half_of_the_address_is_led_to_the_whole() {
        let by = |stack: &str, rest: &str| Some((stack.to_owned(), rest.to_owned()));
        assert_eq!(asked("/v1/default/stacks/web"), by("web", ""));
        assert_eq!(asked(&format!("/v1/p/stacks/{ID}")), by(ID, ""));
        assert_eq!(
            asked("/v1/p/stacks/web/resources/a%2Fb"),
            by("web", "/resources/a%2Fb")
        );
        let arn = format!("arn:openstack:heat::p:stacks/web/{ID}");
        let written = arn.replace('/', "%2F");
        assert_eq!(
            asked(&format!("/v1/p/stacks/{written}/events")),
            by(&arn, "/events")
        );
        assert_eq!(
            asked(&format!("/v1/p/stacks/{arn}/events")),
            by(&format!("arn:{ID}"), "/events")
        );
    }

    #[test]
    fn all_else_goes_on() {
        let whole = format!("/v1/p/stacks/web/{ID}/resources");
        for path in [
            whole.as_str(),
            "/v1/p/stacks",
            "/v1/p/stacks/preview",
            "/v1/p/validate",
            "/",
        ] {
            assert_eq!(asked(path), None, "{path}");
        }
    }
}
