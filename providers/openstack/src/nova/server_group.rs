//! `OS::Nova::ServerGroup`. A server group has no field for an ownership tag, and its name need not
//! be unique.

use anneal_provider_core::{Failure, FailureEffect, Values, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::listing::Collection;
use crate::object::Leftovers;
use crate::object::descriptor::TypeDescriptor;
use crate::object::tag::TagLocation;
use crate::object::{Call, ResourceType};

/// The first Nova microversion that supports soft policies, such as `soft-affinity`. The next
/// constant is the first microversion that takes `rules` and a single `policy`.
const SOFT_POLICY_VERSION: &str = "2.15";
const RULES_VERSION: &str = "2.64";

const GROUP: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Nova::ServerGroup",
    collection: Collection {
        service: Service::Compute,
        path: "os-server-groups",
        key: "server_group",
        list_key: "server_groups",
        details: "os-server-groups",
        takes_ids: false,
        version: Some(SOFT_POLICY_VERSION),
    },
    tag: TagLocation::None,
    status: None,
    fields: &[],
    attributes: &[],
};

/// A group of servers with an affinity or anti-affinity policy.
pub(super) struct ServerGroup;

fn policies(properties: &Values) -> Value {
    properties
        .get("policies")
        .cloned()
        .unwrap_or_else(|| json!(["anti-affinity"]))
}

fn name(call: &Call<'_>, properties: &Values) -> String {
    let given = properties
        .get("name")
        .and_then(Value::as_str)
        .filter(|name| !name.is_empty());
    given.map_or_else(|| physical_name(call.ctx), str::to_owned)
}

/// Returns the IDs of the groups that could belong to this resource: empty groups with the same
/// name and policy.
async fn candidate_ids(call: &Call<'_>, properties: &Values) -> Result<Vec<String>, Failure> {
    let (name, policies) = (name(call, properties), policies(properties));
    let groups = call.cloud.list(&GROUP.collection, "limit=1000").await?;
    let alike = groups.iter().filter(|group| {
        group["name"] == name && group["policies"] == policies && group["members"] == json!([])
    });
    Ok(alike
        .filter_map(|group| group["id"].as_str().map(str::to_owned))
        .collect())
}

#[async_trait]
impl ResourceType for ServerGroup {
    fn descriptor(&self) -> &TypeDescriptor {
        &GROUP
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let before = candidate_ids(call, properties).await?;
        let mut group = json!({ "name": name(call, properties) });
        let mut version = SOFT_POLICY_VERSION;
        match properties.get("rules") {
            Some(rules) => {
                group["policy"] = policies(properties)[0].clone();
                group["rules"] = rules.clone();
                version = RULES_VERSION;
            }
            None => group["policies"] = policies(properties),
        }
        let body = json!({ "server_group": group });
        let request = ServiceRequest::post(Service::Compute, GROUP.collection.path, &body)
            .with_version(version);
        let created = call.send(request).await;
        if let Err(failure) = &created
            && failure.verdict == FailureEffect::Unknown
        {
            // The request's outcome is unknown, and server groups have no ownership tag to search
            // for. List the matching groups again. If exactly one is new, assume that this request
            // created that group. If the listing fails, the outcome stays unknown.
            let now = candidate_ids(call, properties).await.unwrap_or_default();
            if let [only] = &now
                .iter()
                .filter(|id| !before.contains(id))
                .collect::<Vec<_>>()[..]
            {
                return Ok(json!({ "id": only }));
            }
        }
        Ok(created?["server_group"].take())
    }

    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        // A server group has no tag. Only its generated name identifies the owner.
        let Some(properties) = properties.filter(|given| !given.contains_key("name")) else {
            return Ok(Vec::new());
        };
        let ids = candidate_ids(call, properties).await?;
        Ok(ids.iter().map(|id| json!({ "id": id })).collect())
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let cannot_tell = |message: &str| Failure::cannot_tell(message);
        let properties = properties.ok_or_else(|| {
            cannot_tell("cannot look up the server group because its properties are unknown")
        })?;
        match &candidate_ids(call, properties).await?[..] {
            [] => Ok(None),
            [only] if !only.is_empty() && !properties.contains_key("name") => {
                Ok(Some(only.clone()))
            }
            _ => Err(cannot_tell(
                "a server group with this name exists but has no ownership tag; check \
                 whether it belongs to this resource, then run `anneal resource resolve`",
            )),
        }
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        (property == "policies")
            .then(|| object["policies"].clone())
            .filter(|policies| !policies.is_null())
    }

    async fn leftovers(&self, call: &Call<'_>, _properties: &Values) -> Result<Leftovers, Failure> {
        // Use `list` with a high limit instead of `list_all`. Nova pages server groups by offset,
        // and rejects the `marker` parameter.
        let groups = call.cloud.list(&GROUP.collection, "limit=1000").await?;
        Ok(Leftovers::Candidates(groups))
    }
}
