//! `OS::Nova::ServerGroup`. It has no place for a mark, and its name need not be its own.

use anneal_provider::{Failure, Values, Verdict, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::listing::Collection;
use crate::object::Leftovers;
use crate::object::mark::Mark;
use crate::object::row::Object;
use crate::object::{Call, ResourceType};

/// Soft policies are known since this version; rules, and one policy instead of a list, since the other.
const SOFT: &str = "2.15";
const RULES: &str = "2.64";

const GROUP: Object = Object {
    type_name: "OS::Nova::ServerGroup",
    collection: Collection {
        service: Service::Compute,
        path: "os-server-groups",
        key: "server_group",
        list_key: "server_groups",
        details: "os-server-groups",
        takes_ids: false,
        version: Some(SOFT),
    },
    mark: Mark::None,
    status: None,
    fields: &[],
    attributes: &[],
};

/// A group of servers that are to be near each other, or apart.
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

/// Groups that could be this one: of its name and policy, and without servers.
async fn alike(call: &Call<'_>, properties: &Values) -> Result<Vec<String>, Failure> {
    let (name, policies) = (name(call, properties), policies(properties));
    let groups = call.cloud.page(&GROUP.collection, "limit=1000").await?;
    let alike = groups.iter().filter(|group| {
        group["name"] == name && group["policies"] == policies && group["members"] == json!([])
    });
    Ok(alike
        .filter_map(|group| group["id"].as_str().map(str::to_owned))
        .collect())
}

#[async_trait]
impl ResourceType for ServerGroup {
    fn object(&self) -> &Object {
        &GROUP
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let before = alike(call, properties).await?;
        let mut group = json!({ "name": name(call, properties) });
        let mut version = SOFT;
        match properties.get("rules") {
            Some(rules) => {
                group["policy"] = policies(properties)[0].clone();
                group["rules"] = rules.clone();
                version = RULES;
            }
            None => group["policies"] = policies(properties),
        }
        let body = json!({ "server_group": group });
        let ask = Ask::post(Service::Compute, GROUP.collection.path, &body).at(version);
        let made = call.done(ask).await;
        if let Err(failure) = &made
            && failure.verdict == Verdict::Unknown
        {
            // What was not there before the call is what it made.
            let now = alike(call, properties).await?;
            if let [only] = &now
                .iter()
                .filter(|id| !before.contains(id))
                .collect::<Vec<_>>()[..]
            {
                return Ok(json!({ "id": only }));
            }
        }
        Ok(made?["server_group"].take())
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let cannot_tell = |message: &str| Failure::cannot_tell(message);
        let properties = properties
            .ok_or_else(|| cannot_tell("what the server group was to be is not known any more"))?;
        match &alike(call, properties).await?[..] {
            [] => Ok(None),
            [only] if !only.is_empty() && !properties.contains_key("name") => {
                Ok(Some(only.clone()))
            }
            _ => Err(cannot_tell(
                "there is a server group of this name, and nothing tells whose it is: say whether it is this resource's",
            )),
        }
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        (property == "policies")
            .then(|| object["policies"].clone())
            .filter(|policies| !policies.is_null())
    }

    async fn leftovers(&self, call: &Call<'_>, _properties: &Values) -> Result<Leftovers, Failure> {
        // This listing is paged by offset, and rejects a marker.
        let groups = call.cloud.page(&GROUP.collection, "limit=1000").await?;
        Ok(Leftovers::Among(groups))
    }
}
