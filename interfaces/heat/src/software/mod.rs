//! Software configs and deployments. One that a client makes on its own is a stack with that one resource, which lists of stacks leave
//! out; those of other stacks are told of by the same calls. What was asked is the stack's one parameter, so it is known at once.

pub(crate) mod config;
pub(crate) mod deployment;

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Object, done},
    failure::Failure,
    nested::{Stack, digest, mark},
    stack::{
        list::{HIDDEN, all},
        submission::{Extent, Submission},
    },
    uid::Uids,
};

/// Resources that are configs.
const CONFIGS: [&str; 5] = [
    "OS::Heat::SoftwareConfig",
    "OS::Heat::StructuredConfig",
    "OS::Heat::CloudConfig",
    "OS::Heat::MultipartMime",
    "OS::Heat::SoftwareComponent",
];
/// Resources that are deployments on one server.
const DEPLOYMENTS: [&str; 2] = [
    "OS::Heat::SoftwareDeployment",
    "OS::Heat::StructuredDeployment",
];
/// Resources that are deployments on several.
const GROUPS: [&str; 2] = [
    "OS::Heat::SoftwareDeploymentGroup",
    "OS::Heat::StructuredDeploymentGroup",
];
/// The tag of stacks that were made for one config or deployment.
const ALONE: &str = "software";
/// The parameter of these that has what was asked.
const ASKED: &str = "asked";
/// The hidden parameter for a deployment's config if that contains secrets. Viewers can read
/// [`ASKED`], which then only names the config.
const SECRET_CONFIG: &str = "secret_config";

/// Whether the config of a deployment is kept in [`SECRET_CONFIG`].
fn has_secret_config(asked: &Object) -> bool {
    let definition = asked.get("definition");
    definition.is_some_and(|definition| definition[SECRET_CONFIG] == true)
}

/// What the names of stacks begin with that only deploy something on this server.
pub fn deployments_on(server: &str) -> String {
    format!("software-deployment-{:016x}-", digest(server))
}

/// The id of a config or deployment.
fn id(uids: Uids, stack: &Stack, resource: &v1::Resource) -> String {
    uids.write(stack.id, mark(&resource.name))
}

/// That of one which is alone in its stack.
fn alone(uids: Uids, stack: u64) -> String {
    uids.write(stack, mark(ALONE))
}

/// What Heat's clients know a resource's object by: with a config or deployment they ask for it under that id.
pub(crate) fn physical_id(uids: Uids, stack: &Stack, resource: &v1::Resource) -> String {
    let mut software = CONFIGS.iter().chain(&DEPLOYMENTS);
    match !resource.physical_id.is_empty() && software.any(|name| *name == resource.r#type) {
        true => id(uids, stack, resource),
        false => resource.physical_id.clone(),
    }
}

/// A config or deployment.
struct Software {
    id: String,
    stack: Stack,
    resource: v1::Resource,
    /// What a client has asked; none: it is one of a stack's resources.
    asked: Option<Object>,
}

impl Software {
    fn attribute(&self, name: &str) -> Value {
        let mut attributes = self.resource.attributes.iter();
        let found = attributes.find(|attribute| attribute.name == name);
        let value = found.and_then(|found| serde_json::from_str(&found.json).ok());
        value.unwrap_or_default()
    }

    fn created_ms(&self) -> u64 {
        match self.resource.created_ms {
            0 => self.stack.created_ms,
            created_ms => created_ms,
        }
    }

    /// Whoever wants to change it has to change the stack.
    fn part_of_stack(&self) -> Failure {
        let (name, stack) = (&self.resource.name, &self.stack.name);
        let text = format!(
            "it is the resource {name} of the stack {stack}: this can only be done with that stack"
        );
        Failure::new(StatusCode::BAD_REQUEST, "NotSupported", text)
    }

    /// Deletes one that a client has made.
    async fn delete(self, call: &Call) -> Answer {
        if self.asked.is_none() {
            return Err(self.part_of_stack());
        }
        let request = v1::DeleteRequest {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: self.stack.namespace.clone(),
            name: self.stack.name.clone(),
            ..Default::default()
        };
        call.member.stacks().delete(request).await?;
        done(StatusCode::NO_CONTENT)
    }
}

fn asked(stack: &Stack) -> Option<Object> {
    if !stack.tags.iter().any(|tag| tag == ALONE) {
        return None;
    }
    let asked = stack.parameters.iter().find(|it| it.name == ASKED)?;
    serde_json::from_str(&asked.json).ok()
}

/// A value that was asked for; null and what is absent are the same.
fn given(body: &Object, name: &str, absent: Value) -> Value {
    let value = body.get(name).filter(|value| !value.is_null());
    value.cloned().unwrap_or(absent)
}

/// The stack of a config or deployment alone. `properties`: how those of its resource follow from what was asked.
async fn submit(
    call: &Call,
    (name, mut extent): (&str, Extent),
    (type_name, properties): (&str, Value),
    mut asked: Object,
) -> Result<u64, Failure> {
    let secret_config = asked.remove(SECRET_CONFIG);
    let has_secret_config = has_secret_config(&asked);
    let mut body = json!({
        "template": {
            "heat_template_version": "2021-04-16",
            "parameters": { ASKED: { "type": "json" } },
            "resources": { ALONE: { "type": type_name, "properties": properties } },
        },
        "parameters": { ASKED: asked },
        "tags": [HIDDEN, ALONE],
    });
    if has_secret_config {
        body["template"]["parameters"][SECRET_CONFIG] = json!({ "type": "json", "hidden": true });
        match secret_config {
            Some(config) => body["parameters"][SECRET_CONFIG] = config,
            // An update that names no config keeps the stored value.
            None => extent = Extent::Alter,
        }
    }
    let body = crate::stack::show::object(body);
    let mut submission = Submission::read(call, body, name, extent)?;
    // Whoever has told of a failure may tell of a success after it.
    let options = submission.header.options.get_or_insert_default();
    options.set_on_failure(v1::OnFailure::Continue);
    let reply = call.member.stacks().submit(submission.chunks()).await?;
    Ok(reply.into_inner().stack_id)
}

/// A property with a part of what was asked.
fn part(name: &str) -> Value {
    json!({ "get_param": [ASKED, name] })
}

impl Call {
    /// All of these types in the project, newest first.
    async fn software(&self, types: &[&str]) -> Result<Vec<Software>, Failure> {
        let mut found = Vec::new();
        // Those of their own are in no list that people see.
        let request = v1::ListStacksRequest {
            namespace: self.project.clone(),
            ..Default::default()
        };
        for stack in all(self, request).await? {
            found.extend(self.software_of(stack, types).await?);
        }
        found.sort_by_key(|it| std::cmp::Reverse((it.created_ms(), it.stack.id)));
        Ok(found)
    }

    async fn software_of(&self, stack: Stack, types: &[&str]) -> Result<Vec<Software>, Failure> {
        let is_alone = stack.tags.iter().any(|tag| tag == ALONE);
        if is_alone && stack.status == "deleting" {
            return Ok(Vec::new());
        }
        let request = v1::ListResourcesRequest {
            stack: Some(stack.reference()),
            types: types.iter().map(|name| (*name).to_owned()).collect(),
            ..Default::default()
        };
        let resources = self.resources(&stack, request).await?;
        let stack = match is_alone && stack.parameters.is_empty() && !resources.is_empty() {
            true => self.by_id(&stack.name, (stack.id, 0)).await?,
            false => stack,
        };
        let software = resources.into_iter().map(|resource| Software {
            id: id(self.uids, &stack, &resource),
            asked: asked(&stack),
            stack: stack.clone(),
            resource,
        });
        Ok(software.collect())
    }

    /// The one with this id. `what`: as Heat calls it.
    async fn software_with(
        &self,
        id: &str,
        types: &[&str],
        what: &str,
    ) -> Result<Software, Failure> {
        let none = || {
            let text = format!("The {what} ({id}) could not be found.");
            Failure::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
        };
        let (stack, marked) = self.uids.read(id).ok_or_else(none)?;
        let stack = match self.by_id(id, (stack, 0)).await {
            Ok(stack) if stack.deleted_ms == 0 => stack,
            Err(failure) if failure.status != StatusCode::NOT_FOUND => return Err(failure),
            _ => return Err(none()),
        };
        let found = self.software_of(stack, types).await?.into_iter();
        let mut found = found.filter(|it| mark(&it.resource.name) == marked);
        found.next().ok_or_else(none)
    }
}
