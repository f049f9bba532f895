//! A client for the parts of Heat's REST API that are needed to migrate a stack.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::Value;

use crate::error::Error;
use crate::export::is_plain_name;

/// Initial interval for polling a stack's status. The interval grows up to `MAX_POLL_INTERVAL`.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Number of stacks per page of a listing.
const PAGE_SIZE: usize = 100;

/// Provides access to Heat and other OpenStack services within a project. Methods return errors as
/// strings that can be shown to the operator.
#[async_trait]
pub trait Cloud: Send + Sync {
    /// Returns the id of the project.
    fn project(&self) -> &str;

    /// Sends a request to Heat, and returns the status and the body of the response. `path` is
    /// relative to the project's endpoint.
    async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), String>;

    /// Returns the ids of the network ports that Anneal created implicitly, for the entries in a
    /// server's `networks` property.
    async fn implicit_ports(&self, server: &str) -> Result<Vec<String>, String>;

    /// Returns the ids of all ports that are attached to a server.
    async fn attached_ports(&self, _server: &str) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }
}

/// The summary of a stack in Heat.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct HeatStack {
    pub(crate) id: String,
    pub(crate) stack_name: String,
    /// The last action and its status, such as `CREATE_COMPLETE`.
    pub(crate) stack_status: String,
    pub(crate) stack_status_reason: Option<String>,
    /// The id of the owning project. Heat includes it only when it lists the stacks of all
    /// projects, as it does for an administrator.
    project: Option<String>,
}

impl HeatStack {
    /// Returns whether the stack is being deleted or abandoned. Heat reports the same status for
    /// both.
    pub(crate) fn is_leaving(&self) -> bool {
        self.stack_status.starts_with("DELETE_")
    }

    pub(crate) fn reason(&self) -> &str {
        self.stack_status_reason.as_deref().unwrap_or_default()
    }
}

/// A client for Heat's REST API.
pub(crate) struct Heat<'a>(pub(crate) &'a dyn Cloud);

impl Heat<'_> {
    /// Sends a request to Heat. Returns `None` for a 404 response whose body is Heat's own
    /// not-found error. Any other 404, for example from a proxy, is an error.
    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<Value>, Error> {
        let response = self.0.request(method, path, body).await;
        let (status, body) = response.map_err(|message| Error::Cloud {
            status: None,
            message,
        })?;
        let error = &body["error"];
        match (status, error["type"].as_str()) {
            (200..300, _) => Ok(Some(body)),
            (404, Some("EntityNotFound" | "NotFound")) => Ok(None),
            (_, kind) => {
                let message = error["message"].as_str().unwrap_or("no error message");
                let mut message = format!("Heat returned {status} for {method} {path}: {message}");
                if kind == Some("NotSupported") {
                    message += " (set enable_stack_abandon and enable_stack_adopt in heat.conf)";
                }
                let status = Some(status);
                Err(Error::Cloud { status, message })
            }
        }
    }

    /// Like [`Self::send`], but a missing object is an error.
    pub(crate) async fn require(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Error> {
        let response = self.send(method, path, body).await?;
        response.ok_or_else(|| Error::Cloud {
            status: Some(404),
            message: format!("Heat returned 404 for {method} {path}"),
        })
    }

    /// Reads a software config or deployment.
    pub(crate) async fn object(&self, collection: &str, id: &str) -> Result<Option<Value>, Error> {
        if is_plain_name(id) {
            self.send("GET", &format!("{collection}/{id}"), None).await
        } else {
            Ok(None)
        }
    }

    /// Lists the project's root stacks, including hidden stacks. `filter` is empty or a query
    /// string that starts with `&`.
    pub(crate) async fn stacks(&self, filter: &str) -> Result<Vec<HeatStack>, Error> {
        let mut stacks = self.visible_stacks(filter).await?;
        stacks.retain(|stack| self.owner(stack) == self.0.project());
        Ok(stacks)
    }

    fn owner<'s>(&'s self, stack: &'s HeatStack) -> &'s str {
        stack.project.as_deref().unwrap_or(self.0.project())
    }

    async fn visible_stacks(&self, filter: &str) -> Result<Vec<HeatStack>, Error> {
        let mut all: Vec<HeatStack> = Vec::new();
        loop {
            let marker = all.last().map(|last| format!("&marker={}", last.id));
            let marker = marker.unwrap_or_default();
            let path = format!("stacks?show_hidden=true&limit={PAGE_SIZE}{filter}{marker}");
            let page: Vec<HeatStack> = parse(&self.require("GET", &path, None).await?["stacks"])?;
            let is_last = page.len() < PAGE_SIZE;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    pub(crate) async fn find(&self, name: &str) -> Result<Option<HeatStack>, Error> {
        let stacks = self.stacks(&format!("&name={name}")).await?;
        Ok(stacks.into_iter().find(|stack| stack.stack_name == name))
    }

    /// Reads a stack. Returns `None` if the stack has been deleted or abandoned completely.
    pub(crate) async fn show(&self, name: &str, id: &str) -> Result<Option<HeatStack>, Error> {
        let path = format!("stacks/{name}/{id}?resolve_outputs=false");
        let body = self.send("GET", &path, None).await?;
        let stack: Option<HeatStack> = body.map(|body| parse(&body["stack"])).transpose()?;
        Ok(stack.filter(|stack| stack.stack_status != "DELETE_COMPLETE"))
    }

    /// Reads a part of a stack, such as `snapshots` or `template`.
    pub(crate) async fn part(&self, name: &str, id: &str, part: &str) -> Result<Value, Error> {
        let path = format!("stacks/{name}/{id}/{part}");
        self.require("GET", &path, None).await
    }

    pub(crate) async fn export(&self, name: &str, id: &str) -> Result<Value, Error> {
        let export = checked_export(self.part(name, id, "export").await?)?;
        let project = self.0.project();
        match export["project_id"].as_str() {
            Some(owner) if owner != project => Err(Error::refused(
                format!("stack {name} belongs to project {owner}, not to project {project}"),
                "log in to the stack's project",
            )),
            _ => Ok(export),
        }
    }

    /// Asks Heat to abandon a stack, and returns the stack export from Heat's response. Does not
    /// wait for Heat to finish.
    pub(crate) async fn abandon(&self, name: &str, id: &str) -> Result<Value, Error> {
        let path = format!("stacks/{name}/{id}/abandon");
        checked_export(self.require("DELETE", &path, None).await?)
    }

    /// Polls a stack until the stack is gone or `is_done` returns true.
    pub(crate) async fn wait(
        &self,
        name: &str,
        id: &str,
        is_done: impl Fn(&HeatStack) -> bool,
    ) -> Result<Option<HeatStack>, Error> {
        let mut interval = FIRST_POLL_INTERVAL;
        loop {
            match self.show(name, id).await? {
                Some(stack) if !is_done(&stack) => tokio::time::sleep(interval).await,
                stack => return Ok(stack),
            }
            interval = MAX_POLL_INTERVAL.min(interval * 2);
        }
    }

    /// Ensures that Heat no longer manages a stack. First waits for any abandon in progress. If the
    /// stack still exists afterwards, abandons the stack and waits again.
    pub(crate) async fn release(&self, name: &str, id: &str) -> Result<(), Error> {
        let is_idle = |stack: &HeatStack| stack.stack_status != "DELETE_IN_PROGRESS";
        if self.wait(name, id, is_idle).await?.is_none() {
            return Ok(());
        }
        self.abandon(name, id).await?;
        self.wait_until_abandoned(name, id).await
    }

    /// Polls until the stack has disappeared from Heat. Call this after Heat has accepted the
    /// abandon request. Fails if the stack reaches `DELETE_FAILED`.
    pub(crate) async fn wait_until_abandoned(&self, name: &str, id: &str) -> Result<(), Error> {
        let has_failed = |stack: &HeatStack| stack.stack_status == "DELETE_FAILED";
        match self.wait(name, id, has_failed).await? {
            None => Ok(()),
            Some(stack) => Err(Error::refused(
                format!("Heat failed to abandon {name}: {}", stack.reason()),
                "do not delete the stack in Heat, because that would delete its objects",
            )),
        }
    }
}

/// Returns the names of the stacks that Heat shows to the user, by project. An administrator sees
/// the stacks of all projects.
///
/// # Errors
///
/// Returns an error if the stacks cannot be listed.
pub async fn stacks_by_project(cloud: &dyn Cloud) -> Result<BTreeMap<String, Vec<String>>, Error> {
    let (heat, mut projects) = (Heat(cloud), BTreeMap::<String, Vec<String>>::new());
    for stack in heat.visible_stacks("").await? {
        let names = projects.entry(heat.owner(&stack).to_owned()).or_default();
        names.push(stack.stack_name);
    }
    Ok(projects)
}

fn parse<'a, T: Deserialize<'a>>(value: &'a Value) -> Result<T, Error> {
    T::deserialize(value).map_err(|error| unexpected(&error.to_string()))
}

fn checked_export(export: Value) -> Result<Value, Error> {
    if export["template"].is_object() && export["resources"].is_object() {
        Ok(export)
    } else {
        Err(unexpected("not a stack export"))
    }
}

pub(crate) fn unexpected(detail: &str) -> Error {
    Error::Cloud {
        status: None,
        message: format!("unexpected response from Heat: {detail}"),
    }
}
