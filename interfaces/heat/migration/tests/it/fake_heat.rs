//! A fake Heat server that implements only the API calls needed to migrate a stack.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use anneal_heat_migration::Cloud;
use async_trait::async_trait;
use serde_json::{Value, json};

pub(crate) const PROJECT: &str = "2f076fad23cf4dbd89d77816cab7813c";

pub(crate) struct Stack {
    pub(crate) id: String,
    pub(crate) status: &'static str,
    pub(crate) export: Value,
}

/// A simulated connection failure, which the fake Heat injects after a given number of requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    /// Number of requests that succeed before the simulated connection failure.
    pub(crate) after: usize,
    /// Whether Heat executes the request, so that only the response is lost.
    pub(crate) takes_effect: bool,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) stacks: BTreeMap<String, Stack>,
    /// Software configs and deployments, keyed by URL path, such as `software_configs/ID`.
    pub(crate) objects: BTreeMap<String, Value>,
    pub(crate) outage: Option<Outage>,
    pub(crate) has_snapshots: bool,
    pub(crate) forbids_abandon: bool,
    pub(crate) fails_abandon: bool,
    pub(crate) fails_adoption: bool,
    pub(crate) loses_adoption_response: bool,
    /// If set, replaces the stack's export just before an abandon request is handled, to simulate a
    /// concurrent update.
    pub(crate) last_moment_export: Option<Value>,
}

#[derive(Default)]
pub(crate) struct FakeHeat(Mutex<State>);

impl FakeHeat {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(crate) fn add(&self, name: &str, export: &Value) {
        let stack = Stack {
            id: format!("id-of-{name}"),
            status: "CREATE_COMPLETE",
            export: in_project(export.clone(), PROJECT),
        };
        self.state().stacks.insert(name.to_owned(), stack);
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.state().stacks.contains_key(name)
    }
}

pub(crate) fn in_project(mut export: Value, project: &str) -> Value {
    export["project_id"] = project.into();
    export
}

fn summary(name: &str, stack: &Stack) -> Value {
    json!({
        "id": stack.id, "stack_name": name, "project": stack.export["project_id"],
        "stack_status": stack.status, "stack_status_reason": "out of luck",
    })
}

/// Lists the resources of the nested stack `id`, as if they were created in the template's order.
fn list_resources(export: &Value, id: &str) -> Option<Value> {
    if export["id"] != id {
        let mut nested = export["resources"].as_object()?.values();
        return nested.find_map(|stack| list_resources(stack, id));
    }
    let names = export["template"]["resources"]
        .as_object()?
        .keys()
        .enumerate();
    let listed = names.map(
        |(time, name)| json!({ "resource_name": name, "creation_time": format!("{time:03}") }),
    );
    Some(json!({ "resources": listed.collect::<Value>() }))
}

impl State {
    fn respond(&mut self, method: &str, path: &str, body: &Value) -> Option<Value> {
        let path = path.split('?').next().unwrap();
        match (method, &path.split('/').collect::<Vec<_>>()[..]) {
            ("GET", ["stacks"]) => {
                let all = self.stacks.iter().map(|(name, it)| summary(name, it));
                Some(json!({ "stacks": all.collect::<Value>() }))
            }
            ("POST", ["stacks", "preview"]) => Some(json!({})),
            ("POST", ["stacks"]) => Some(self.adopt(body)),
            ("GET", ["stacks", name, _]) => self.show(name),
            ("GET", ["stacks", _, id, "resources"]) => {
                (self.stacks.values()).find_map(|stack| list_resources(&stack.export, id))
            }
            ("GET", ["stacks", name, _, part]) => {
                let export = &self.stacks.get(*name)?.export;
                Some(match *part {
                    "export" => export.clone(),
                    "template" => export["template"].clone(),
                    _ if self.has_snapshots => json!({ "snapshots": [{}] }),
                    _ => json!({ "snapshots": [] }),
                })
            }
            ("DELETE", ["stacks", name, _, "abandon"]) => {
                let stack = self.stacks.get_mut(*name)?;
                stack.status = "DELETE_IN_PROGRESS";
                // Real Heat abandons a stack by updating it to an empty template. Imitate that, so
                // that any later export of the stack is empty.
                let empty = json!({ "template": {}, "resources": {} });
                let export = std::mem::replace(&mut stack.export, empty);
                Some(self.last_moment_export.take().unwrap_or(export))
            }
            ("POST", [collection]) => {
                let mut object = body.clone();
                let id = format!("object-{}", self.objects.len());
                object["id"] = id.as_str().into();
                self.objects
                    .insert(format!("{collection}/{id}"), object.clone());
                Some(json!({ collection.trim_end_matches('s'): object }))
            }
            ("GET" | "PUT", [collection, _]) => {
                let object = self.objects.get_mut(path)?;
                for (name, value) in body.as_object().into_iter().flatten() {
                    object[name] = value.clone();
                }
                Some(json!({ collection.trim_end_matches('s'): object }))
            }
            _ => panic!("a move must not send {method} {path}"),
        }
    }

    /// Returns the stack's current status, and then finishes any abandon or adoption in progress. A
    /// polling client therefore sees `IN_PROGRESS` exactly once.
    fn show(&mut self, name: &str) -> Option<Value> {
        let stack = self.stacks.get_mut(name)?;
        let response = json!({ "stack": summary(name, stack) });
        match stack.status {
            "DELETE_IN_PROGRESS" if self.fails_abandon => stack.status = "DELETE_FAILED",
            "DELETE_IN_PROGRESS" => drop(self.stacks.remove(name)),
            "ADOPT_IN_PROGRESS" if self.fails_adoption => stack.status = "ADOPT_FAILED",
            "ADOPT_IN_PROGRESS" => stack.status = "ADOPT_COMPLETE",
            _ => {}
        }
        Some(response)
    }

    fn adopt(&mut self, request: &Value) -> Value {
        let data = request["adopt_stack_data"].as_str().unwrap();
        let mut export: Value = serde_json::from_str(data).unwrap();
        export["environment"] = request["environment"].clone();
        export["files"] = request["files"].clone();
        (export["action"], export["status"]) = ("ADOPT".into(), "COMPLETE".into());
        let name = request["stack_name"].as_str().unwrap();
        let stack = Stack {
            id: "adopted".to_owned(),
            status: "ADOPT_IN_PROGRESS",
            export: in_project(export, PROJECT),
        };
        assert!(self.stacks.insert(name.to_owned(), stack).is_none());
        json!({ "stack": { "id": "adopted" } })
    }
}

#[async_trait]
impl Cloud for FakeHeat {
    fn project(&self) -> &str {
        PROJECT
    }

    async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), String> {
        let (mut state, body) = (self.state(), body.unwrap_or(&Value::Null));
        if state.loses_adoption_response && (method, path) == ("POST", "stacks") {
            state.outage = Some(Outage {
                after: 0,
                takes_effect: true,
            });
        }
        if let Some(outage) = state.outage.take_if(|it| it.after == 0) {
            if outage.takes_effect {
                state.respond(method, path, body);
            }
            return Err("the connection was reset".to_owned());
        }
        if let Some(outage) = &mut state.outage {
            outage.after -= 1;
        }
        if state.forbids_abandon && path.ends_with("/abandon") {
            return Ok((403, json!({ "error": { "message": "not authorized" } })));
        }
        Ok(match state.respond(method, path, body) {
            Some(body) => (200, body),
            None => (404, json!({ "error": { "type": "EntityNotFound" } })),
        })
    }

    async fn implicit_ports(&self, _server: &str) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    async fn attached_ports(&self, server: &str) -> Result<Vec<String>, String> {
        Ok(vec![format!("port-of-{server}")])
    }
}
