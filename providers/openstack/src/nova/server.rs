//! `OS::Nova::Server`: the server itself. Its networks, disks and user data have files of their own.

use std::collections::BTreeSet;

use anneal_provider::value::as_text;
use anneal_provider::{
    AttributeSchema, Diagnostic, Failure, HandoverStep, Kind, OnChange, PropertyPath, TypeSchema,
    Values, Verdict,
};
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};

use super::agent::{self, Agent};
use super::{
    SERVERS, addresses, block_device, handover, import, interfaces, networks, resize, termination,
    user_data,
};
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::object::OWN;
use crate::object::Predecessor;
use crate::object::compare::Compared;
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, attributes, fields, id, ids, named_and_marked, seen};
use crate::object::status::{Status, until};
use crate::object::{Call, Change, Kept, ResourceType};
use crate::ordering::comes_after;

const SERVER: Object = Object {
    type_name: "OS::Nova::Server",
    collection: SERVERS,
    mark: Mark::Metadata,
    status: Some(Status {
        field: "status",
        // What a person has stopped or paused is still what was declared.
        ready: &[
            "ACTIVE",
            "SHUTOFF",
            "PAUSED",
            "SUSPENDED",
            "RESCUE",
            "SHELVED",
            "SHELVED_OFFLOADED",
            "VERIFY_RESIZE",
        ],
        failed: &["ERROR"],
        lingers: true,
    }),
    fields: &[
        Field::id_of("flavor", "flavorRef", Named::Flavor),
        Field::id_of("image", "imageRef", Named::Image),
        Field::renamed("admin_pass", "adminPass"),
        Field::renamed("diskConfig", "OS-DCF:diskConfig"),
        Field::apart("networks"),
        Field::apart("security_groups"),
        Field::apart("block_device_mapping"),
        Field::apart("block_device_mapping_v2"),
        Field::apart("user_data"),
        Field::apart("user_data_format"),
        Field::apart("user_data_update_policy"),
        Field::apart("flavor_update_policy"),
        Field::apart("image_update_policy"),
        Field::apart("scheduler_hints"),
        Field::apart("metadata"),
        Field::apart("personality"),
        Field::apart("tags"),
        Field::apart("reservation_id"),
        Field::apart("software_config_transport"),
        Field::apart("deployment_swift_data"),
        Field::apart("admin_user"),
    ],
    attributes: &[("instance_name", "OS-EXT-SRV-ATTR:instance_name")],
};

/// Tags have a call of their own since this version.
pub(super) const TAGS: &str = "2.26";

/// A server.
pub(super) struct Server;

#[async_trait]
impl ResourceType for Server {
    fn object(&self) -> &Object {
        &SERVER
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.suspends = true;
        comes_after(
            schema,
            &[("OS::Neutron::Subnet", "networks[].network|uuid", "network")],
        );
        schema.attributes.push(AttributeSchema::new(
            agent::DIGEST,
            Kind::String,
            "The digest of the token with which its agent asks what there is to do.",
        ));
        for property in &mut schema.properties {
            if matches!(
                property.name.as_str(),
                "flavor" | "image" | "user_data" | "networks"
            ) {
                property.update = OnChange::Depends;
            }
        }
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let is_given = |name: &str| {
            properties
                .get(name)
                .is_some_and(|value| *value != json!([]))
                || unknown.iter().any(|path| path.top() == Some(name))
        };
        let mut found = networks::check(properties, unknown);
        if !["image", "block_device_mapping", "block_device_mapping_v2"]
            .iter()
            .any(|name| is_given(name))
        {
            found.push(Diagnostic {
                path: PropertyPath::property("image"),
                message:
                    "a server needs an `image`, or a disk to boot from in `block_device_mapping_v2`"
                        .to_owned(),
            });
        }
        found
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &SERVER, properties, None).await?;
        named_and_marked(call, &SERVER, properties, &mut body);
        let agent = Agent::of(call.ctx, properties);
        let digest = agent.as_ref().map(|agent| &*agent.digest);
        body.insert("metadata".to_owned(), metadata(call, properties, digest));
        body.entry("imageRef").or_insert_with(|| "".into());
        if let Some(user_data) = user_data::encoded(properties, agent.map(|it| it.part))? {
            body.insert("user_data".to_owned(), user_data.into());
        }
        if let Some(files) = properties
            .get("personality")
            .and_then(Value::as_object)
            .filter(|files| !files.is_empty())
        {
            let file = |(path, text): (&String, &Value)| json!({ "path": path, "contents": BASE64.encode(as_text(text).unwrap_or_default()) });
            body.insert("personality".to_owned(), files.iter().map(file).collect());
        }
        let disks = block_device::put(call, properties, &mut body).await?;
        let networks = networks::put(call, properties, &mut body, disks).await?;
        let mut request = json!({ "server": body });
        if let Some(hints) = properties.get("scheduler_hints") {
            request["os:scheduler_hints"] = hints.clone();
        }
        let mut ask = Ask::post(Service::Compute, "servers", &request);
        // Later versions refuse what earlier ones take, so the earliest that has all that is asked for is the right one.
        ask.version = networks.version;
        let created = call.done(ask).await;
        // Of a server that may be there after all, the look that follows decides.
        let is_refused = |failure: &Failure| failure.verdict == Verdict::NothingDone;
        if created.as_ref().is_err_and(is_refused) {
            networks::abandon(call, networks).await;
        }
        let created = created?;
        let server = created["server"]["id"].as_str().unwrap_or_default();
        // The answer to a create tells hardly more than the id.
        let own = termination::record(properties);
        Ok(json!({ "id": server, "status": "BUILD", OWN: own }))
    }

    async fn own(&self, _call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        Ok(termination::record(properties))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, kept: Option<&Kept>) -> Result<(), Failure> {
        let volumes = kept.map(termination::protected).unwrap_or_default();
        termination::preserve(call, id, &volumes).await?;
        let request = Ask::delete(Service::Compute, SERVERS.of(id));
        call.cloud.ask(call.ctx, request).await?.found().map(drop)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        // An earlier attempt may have ended between a resize and its confirmation.
        if object["status"] == "VERIFY_RESIZE"
            && resize::has_flavor(call, object, properties).await?
        {
            resize::confirm(call, self, id(object)?).await?;
        }
        if changed.contains("tags") {
            let tags = properties.get("tags").cloned().unwrap_or_else(|| json!([]));
            let body = json!({ "tags": tags });
            let path = format!("servers/{}/tags", id(object)?);
            call.done(Ask::put(Service::Compute, path, &body).at(TAGS))
                .await?;
        }
        if !changed.contains("networks") {
            return Ok(None);
        }
        let declared = match before {
            Some(before) => Some(interfaces::change(call, object, properties, before).await?),
            // It was made with them.
            None => None,
        };
        let joined = interfaces::join_addresses(call, object, properties, before).await?;
        if declared.is_none() && !joined {
            return Ok(None);
        }
        let mut server = self.look(call, id(object)?).await?;
        if let (Some(server), Some(declared)) = (&mut server, declared) {
            server[interfaces::DECLARED] = declared;
        }
        Ok(server)
    }

    fn replaces(&self, properties: &Values, changed: &BTreeSet<String>) -> Vec<String> {
        resize::replaces(properties, changed)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("tags") && networks::floating_ips(properties).is_empty()
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let changed = &resize::differing(call, object, properties, changed).await?;
        if object["status"] == "VERIFY_RESIZE" && !changed.contains("flavor") {
            resize::confirm(call, self, id(object)?).await?;
        }
        let because = resize::replaces(properties, changed);
        if !because.is_empty() {
            return Ok(Change::NeedsReplace(because));
        }
        let server = id(object)?;
        if changed.contains("name") {
            let mut named = Values::new();
            named_and_marked(call, &SERVER, properties, &mut named);
            let body = json!({ "server": { "name": named["name"] } });
            call.done(Ask::put(Service::Compute, SERVERS.of(server), &body))
                .await?;
        }
        if changed.contains("metadata") {
            let agent = object["metadata"][agent::DIGEST].as_str();
            let body = json!({ "metadata": metadata(call, properties, agent) });
            let path = format!("servers/{server}/metadata");
            call.done(Ask::put(Service::Compute, path, &body)).await?;
        }
        if changed.contains("admin_pass")
            && let Some(password) = properties.get("admin_pass")
        {
            let body = json!({ "changePassword": { "adminPass": password } });
            resize::act(call, server, &body, None).await?;
        }
        if changed.contains("flavor") {
            let flavor = properties.get("flavor").cloned().unwrap_or_default();
            let flavor = ids(call, Named::Flavor, &flavor).await?;
            resize::resize(call, self, object, &flavor).await?;
        }
        if resize::rebuilds(properties, changed) {
            resize::rebuild(call, self, object, properties).await?;
        }
        Ok(Change::Made)
    }

    async fn sleep(&self, call: &Call<'_>, server: &str, sleeps: bool) -> Result<(), Failure> {
        let (from, to, action) = match sleeps {
            true => ("ACTIVE", "SUSPENDED", "suspend"),
            false => ("SUSPENDED", "ACTIVE", "resume"),
        };
        let is_awaited = |object: &Value| object["status"] == to;
        match self.look(call, server).await? {
            Some(object) if object["status"] == from => {
                resize::act(call, server, &json!({ (action): null }), None).await?;
                until(call, self, server, is_awaited).await.map(drop)
            }
            // Shut off or shelved, it rests already, and stays so.
            _ => Ok(()),
        }
    }

    async fn sweep(&self, call: &Call<'_>, kept: Option<&Kept>) -> Result<(), Failure> {
        // One that never was whole may have left ports that nobody noted.
        if kept.is_none_or(|kept| !kept.whole || kept.own["ports"] == true) {
            networks::delete_ports(call).await?;
        }
        if let Some(kept) = kept {
            import::delete_ports(call, kept).await?;
        }
        Ok(())
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let found = mark::find(self, call, properties).await?;
        if found.is_none() && properties.is_none_or(networks::makes_ports) {
            // They were made for a server that never came, or is gone.
            networks::delete_ports(call).await?;
        }
        Ok(found)
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "flavor" => Some(object["flavor"]["id"].clone()),
            // A server that somebody has built anew from another image has data on it by now: only who declares another image
            // asks for another disk.
            "image" => None,
            "networks" => Some(addresses::seen(object)),
            "metadata" => {
                let declared = SERVER.mark.without("metadata", &object["metadata"]);
                Some(agent::without(declared))
            }
            "tags" | "user_data" | "admin_pass" => None,
            _ => seen(&SERVER, object, property),
        }
    }

    fn keeps(&self, object: &Value, properties: &Values, before: Option<&Kept>) -> Value {
        // Also ports of networks that are not declared any more may have outlived a change.
        let made = before.is_some_and(|kept| kept.own["ports"] == true);
        let mut own = json!({
            "ports": made || networks::makes_ports(properties),
            "floating_ips": networks::floating_ips(properties),
            "interfaces": interfaces::kept(object, before),
        });
        let imported = match object.get(interfaces::DECLARED) {
            Some(_) => object.get(import::PORTS_NOTE),
            None => before.and_then(|kept| kept.own.get(import::PORTS_KEY)),
        };
        if let Some(imported) = imported {
            own[import::PORTS_KEY] = imported.clone();
        }
        own
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _kept: &Kept,
    ) -> Result<Values, Failure> {
        let mut told = attributes(&SERVER, object);
        addresses::tell(call, object, &mut told).await?;
        for (name, nothing) in [
            ("os_collect_config", json!({})),
            ("console_urls", json!({})),
        ] {
            told.insert(name.to_owned(), nothing);
        }
        if let Some(digest) = object["metadata"].get(agent::DIGEST) {
            told.insert(agent::DIGEST.to_owned(), digest.clone());
        }
        Ok(told)
    }

    fn fault(&self, object: &Value) -> String {
        object["fault"]["message"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        import::compare(call, object, properties, name).await
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        import::annotate(call, object, properties).await
    }

    async fn hand_over(
        &self,
        call: &Call<'_>,
        predecessor: &Predecessor<'_>,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        handover::step(call, predecessor, step).await
    }
}

/// Nova takes text only; anything else goes as JSON, as Heat sends it.
pub(super) fn metadata(call: &Call<'_>, properties: &Values, agent: Option<&str>) -> Value {
    let declared = properties.get("metadata").and_then(Value::as_object);
    let as_told = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let metadata = declared.into_iter().flatten();
    let mut body = Values::new();
    let mut told: Values = metadata
        .map(|(key, value)| (key.clone(), as_told(value).into()))
        .collect();
    told.extend(agent.map(|digest| (agent::DIGEST.to_owned(), digest.into())));
    body.insert("metadata".to_owned(), told.into());
    SERVER.mark.put(call.ctx, &mut body);
    body.remove("metadata").unwrap_or_default()
}
