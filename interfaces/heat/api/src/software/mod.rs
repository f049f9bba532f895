//! Software configs and deployments.
//!
//! A config or deployment created directly through this API is *standalone*: it is stored as a
//! hidden stack with a single resource. The client's request is saved as that stack's parameter, so
//! it can be read back before the stack converges. The same endpoints also report the configs and
//! deployments of regular stacks.

pub(crate) mod config;
pub(crate) mod deployment;

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    call::{ApiResult, Call, JsonObject, empty_response},
    failure::ApiError,
    nested::HeatStack,
    stack::{
        HIDDEN_TAG,
        list::fetch_all_stacks,
        submission::{Submission, SubmitMode},
    },
    uid::{UuidCodec, path_id},
};

/// Resource types that are software configs.
const CONFIG_TYPES: [&str; 5] = [
    "OS::Heat::SoftwareConfig",
    "OS::Heat::StructuredConfig",
    "OS::Heat::CloudConfig",
    "OS::Heat::MultipartMime",
    "OS::Heat::SoftwareComponent",
];
/// Resource types that deploy a config to a single server.
const DEPLOYMENT_TYPES: [&str; 2] = [
    "OS::Heat::SoftwareDeployment",
    "OS::Heat::StructuredDeployment",
];
/// Resource types that deploy a config to multiple servers.
const DEPLOYMENT_GROUP_TYPES: [&str; 2] = [
    "OS::Heat::SoftwareDeploymentGroup",
    "OS::Heat::StructuredDeploymentGroup",
];
/// A software config or deployment created through the API is stored as a hidden stack with a
/// single resource. This string is both that stack's tag and the resource's name.
const STANDALONE: &str = "software";
/// Name of the stack parameter that stores the client's API request. Used in the hidden stack that
/// represents a software config or deployment created through the API.
const SPEC_PARAMETER: &str = "asked";
/// Name of the masked stack parameter that holds a software deployment's config, if the config
/// contains secrets.
///
/// Other configs are stored in [`SPEC_PARAMETER`], which any viewer can read. For a secret config,
/// `SPEC_PARAMETER` reveals only the config's name.
const SECRET_CONFIG: &str = "secret_config";

/// Returns whether a software deployment's config contains secrets, and is therefore stored in the
/// hidden parameter [`SECRET_CONFIG`] instead of in `spec`.
fn has_secret_config(spec: &JsonObject) -> bool {
    let definition = spec.get("definition");
    definition.is_some_and(|definition| definition[SECRET_CONFIG] == true)
}

/// Returns the UUID that identifies a software config or deployment in the Heat API. The UUID
/// encodes the stack's id and a hash of the resource's name.
fn software_id(uids: UuidCodec, stack: &HeatStack, resource: &v1::Resource) -> String {
    uids.encode(stack.id, path_id(&resource.name))
}

/// Returns the UUID of a software config or deployment that was created through the API. `stack` is
/// the id of the hidden stack that stores the object.
fn standalone_id(uids: UuidCodec, stack: u64) -> String {
    uids.encode(stack, path_id(STANDALONE))
}

/// Returns the physical id to report to Heat clients, which is normally `resource.physical_id`.
///
/// Software configs and deployments are the exception. Clients use the reported id to fetch these
/// objects, so the id must be the API's UUID from `software_id`.
pub(crate) fn physical_id(uids: UuidCodec, stack: &HeatStack, resource: &v1::Resource) -> String {
    let mut software = CONFIG_TYPES.iter().chain(&DEPLOYMENT_TYPES);
    if !resource.physical_id.is_empty() && software.any(|name| *name == resource.r#type) {
        software_id(uids, stack, resource)
    } else {
        resource.physical_id.clone()
    }
}

/// A software config or deployment.
struct Software {
    id: String,
    stack: HeatStack,
    resource: v1::Resource,
    /// The fields of the API request that created this software config or deployment. `None` if the
    /// object was declared in a stack's template instead.
    spec: Option<JsonObject>,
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

    /// Builds the error for a request to modify a software config or deployment that was declared
    /// in a template. Such an object can be changed only by updating its stack.
    fn managed_by_stack_error(&self) -> ApiError {
        let (name, stack) = (&self.resource.name, &self.stack.name);
        let text =
            format!("resource {name} is managed by stack {stack}; update that stack instead");
        ApiError::new(StatusCode::BAD_REQUEST, "NotSupported", text)
    }

    /// Deletes a software config or deployment that was created through the API, by deleting the
    /// hidden stack that stores it. Fails for an object that was declared in a template.
    async fn delete(self, call: &Call) -> ApiResult {
        if self.spec.is_none() {
            return Err(self.managed_by_stack_error());
        }
        let request = v1::DeleteRequest {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: self.stack.namespace.clone(),
            name: self.stack.name.clone(),
            ..Default::default()
        };
        call.member.stacks().delete(request).await?;
        empty_response(StatusCode::NO_CONTENT)
    }
}

fn stored_spec(stack: &HeatStack) -> Option<JsonObject> {
    if !stack.tags.iter().any(|tag| tag == STANDALONE) {
        return None;
    }
    let spec = stack
        .parameters
        .iter()
        .find(|item| item.name == SPEC_PARAMETER)?;
    serde_json::from_str(&spec.json).ok()
}

/// Returns the field `name` of `body`, or `default` if the field is missing or null.
fn field_or(body: &JsonObject, name: &str, default: Value) -> Value {
    let value = body.get(name).filter(|value| !value.is_null());
    value.cloned().unwrap_or(default)
}

/// Creates or updates the hidden stack that stores a software config or deployment created through
/// the API. Returns the stack's id.
///
/// The stack has a single resource, defined by `type_name` and `properties`. The client's request,
/// `spec`, is stored as a stack parameter that `properties` can reference.
async fn submit_standalone(
    call: &Call,
    (name, mut mode): (&str, SubmitMode),
    (type_name, properties): (&str, Value),
    mut spec: JsonObject,
) -> Result<u64, ApiError> {
    let secret_config = spec.remove(SECRET_CONFIG);
    let has_secret_config = has_secret_config(&spec);
    let mut body = json!({
        "template": {
            "heat_template_version": "2021-04-16",
            "parameters": { SPEC_PARAMETER: { "type": "json" } },
            "resources": { STANDALONE: { "type": type_name, "properties": properties } },
        },
        "parameters": { SPEC_PARAMETER: spec },
        "tags": [HIDDEN_TAG, STANDALONE],
    });
    if has_secret_config {
        body["template"]["parameters"][SECRET_CONFIG] = json!({ "type": "json", "hidden": true });
        match secret_config {
            Some(config) => body["parameters"][SECRET_CONFIG] = config,
            // No new secret config was given. Submit a patch to keep the stored value, because a
            // full update resets omitted parameters.
            None => mode = SubmitMode::Patch,
        }
    }
    let body = crate::stack::into_object(body);
    let mut submission = Submission::from_body(call, body, name, mode)?;
    // A client may report a software deployment as failed, and later as complete. The stack must
    // not halt on the failure, so that the later report can still take effect.
    let options = submission.header.options.get_or_insert_default();
    options.set_on_failure(v1::OnFailure::Continue);
    let reply = call.member.stacks().submit(submission.chunks()).await?;
    Ok(reply.into_inner().stack_id)
}

/// Returns a template expression that reads the field `name` of the client's API request, which is
/// stored in the stack parameter `SPEC_PARAMETER`.
fn spec_field(name: &str) -> Value {
    json!({ "get_param": [SPEC_PARAMETER, name] })
}

impl Call {
    /// Lists the project's configs or deployments of the given types, newest first.
    async fn list_software(&self, types: &[&str]) -> Result<Vec<Software>, ApiError> {
        let mut found = Vec::new();
        // List all stacks, including those tagged as hidden, because standalone configs and
        // deployments are stored in hidden stacks.
        let request = v1::ListStacksRequest {
            namespace: self.project.clone(),
            ..Default::default()
        };
        for stack in fetch_all_stacks(self, request).await? {
            match self.software_in_stack(stack, types).await {
                Ok(software) => found.extend(software),
                // The stack was deleted after it was listed.
                Err(failure) if failure.status == StatusCode::NOT_FOUND => {}
                Err(failure) => return Err(failure),
            }
        }
        found.sort_by_key(|item| std::cmp::Reverse((item.created_ms(), item.stack.id)));
        Ok(found)
    }

    async fn software_in_stack(
        &self,
        stack: HeatStack,
        types: &[&str],
    ) -> Result<Vec<Software>, ApiError> {
        let is_standalone = stack.tags.iter().any(|tag| tag == STANDALONE);
        if is_standalone && stack.status == "deleting" {
            return Ok(Vec::new());
        }
        let request = v1::ListResourcesRequest {
            stack: Some(stack.reference()),
            types: types.iter().map(|name| (*name).to_owned()).collect(),
            ..Default::default()
        };
        let resources = self.list_resources(&stack, request).await?;
        let stack = if is_standalone && stack.parameters.is_empty() && !resources.is_empty() {
            self.stack_by_id(&stack.name, (stack.id, 0)).await?
        } else {
            stack
        };
        let software = resources.into_iter().map(|resource| Software {
            id: software_id(self.uids, &stack, &resource),
            spec: stored_spec(&stack),
            stack: stack.clone(),
            resource,
        });
        Ok(software.collect())
    }

    /// Looks up a config or deployment by API id. `entity` is Heat's name for the object in error
    /// messages.
    async fn find_software(
        &self,
        id: &str,
        types: &[&str],
        entity: &str,
    ) -> Result<Software, ApiError> {
        let not_found = || {
            let text = format!("The {entity} ({id}) could not be found.");
            ApiError::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
        };
        let (stack, resource_id) = self.uids.decode(id).ok_or_else(not_found)?;
        let stack = match self.stack_by_id(id, (stack, 0)).await {
            Ok(stack) if stack.deleted_ms == 0 => stack,
            Err(failure) if failure.status != StatusCode::NOT_FOUND => return Err(failure),
            _ => return Err(not_found()),
        };
        let found = self.software_in_stack(stack, types).await?.into_iter();
        let mut found = found.filter(|item| path_id(&item.resource.name) == resource_id);
        found.next().ok_or_else(not_found)
    }
}
