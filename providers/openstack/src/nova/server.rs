//! `OS::Nova::Server`. Networks, block devices and user data are handled in sibling modules.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{
    AttributeSchema, Diagnostic, Failure, FailureEffect, HandoverStep, Kind, OnChange,
    PropertyPath, TypeSchema, Values,
};
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};

use super::agent::{self, AgentConfig};
use super::{
    SERVERS, addresses, block_device, handover, import, interfaces, networks, resize, termination,
    user_data,
};
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::object::Predecessor;
use crate::object::TYPE_DATA;
use crate::object::compare::Comparison;
use crate::object::descriptor::{
    Field, TypeDescriptor, attributes, field_value, fields, id, resolve_ids, set_name_and_tag,
    string_set,
};
use crate::object::status::{Status, poll_until};
use crate::object::tag;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, restore};
use crate::ordering::comes_after;

const SERVER: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Nova::Server",
    collection: SERVERS,
    tag: TagLocation::Metadata,
    status: Some(Status {
        field: "status",
        // States other than `ACTIVE` count as ready too, because a server that an operator stopped
        // or paused still matches its template.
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
        deletes_async: true,
    }),
    fields: &[
        Field::id_of("flavor", "flavorRef", ReferenceKind::Flavor),
        Field::id_of("image", "imageRef", ReferenceKind::Image),
        Field::renamed("admin_pass", "adminPass"),
        Field::renamed("diskConfig", "OS-DCF:diskConfig"),
        Field::custom("networks"),
        Field::custom("security_groups"),
        Field::custom("block_device_mapping"),
        Field::custom("block_device_mapping_v2"),
        Field::custom("user_data"),
        Field::custom("user_data_format"),
        Field::custom("user_data_update_policy"),
        Field::custom("flavor_update_policy"),
        Field::custom("image_update_policy"),
        Field::custom("scheduler_hints"),
        Field::custom("metadata"),
        Field::custom("personality"),
        Field::custom("tags"),
        Field::custom("reservation_id"),
        Field::custom("software_config_transport"),
        Field::custom("deployment_swift_data"),
        Field::custom("admin_user"),
        Field::custom(restore::PROPERTY),
    ],
    attributes: &[("instance_name", "OS-EXT-SRV-ATTR:instance_name")],
};

/// First Nova microversion with the server tags API.
pub(super) const TAGS_VERSION: &str = "2.26";

pub(super) struct Server;

#[async_trait]
impl ResourceType for Server {
    fn descriptor(&self) -> &TypeDescriptor {
        &SERVER
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.suspends = true;
        schema.properties.push(restore::schema("image"));
        comes_after(
            schema,
            &[("OS::Neutron::Subnet", "networks[].network|uuid", "network")],
        );
        schema.attributes.push(AttributeSchema::new(
            agent::DIGEST,
            Kind::String,
            "Digest of the token that the server's agent uses to poll for deployments.",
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
                    "a server requires an `image`, or a boot disk in `block_device_mapping_v2`"
                        .to_owned(),
            });
        }
        found
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let requested = resize::with_restored_image(properties);
        let mut body = fields(call, &SERVER, &requested, None).await?;
        set_name_and_tag(call, &SERVER, properties, &mut body);
        let agent = AgentConfig::for_server(call.ctx, properties);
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
        let disks = block_device::add_mappings(call, properties, &mut body).await?;
        let networks = networks::add_networks(call, properties, &mut body, disks).await?;
        let mut payload = json!({ "server": body });
        if let Some(hints) = properties.get("scheduler_hints") {
            payload["os:scheduler_hints"] = hints.clone();
        }
        let mut request = ServiceRequest::post(Service::Compute, "servers", &payload);
        // Use the lowest sufficient microversion, because later versions reject fields that earlier
        // versions accept.
        request.version = networks.version;
        let created = call.send(request).await;
        // If Nova definitely rejected the request, delete the ports that were created for the
        // server. If the outcome is unknown, keep them, because the server may exist. Any cleanup
        // then happens after Anneal has checked whether it does.
        let is_refused = |failure: &Failure| failure.verdict == FailureEffect::NothingDone;
        if created.as_ref().is_err_and(is_refused) {
            networks::abandon(call, networks).await;
        }
        let created = created?;
        let server = created["server"]["id"].as_str().unwrap_or_default();
        // Nova's create response contains little more than the ID, so build a minimal server object
        // here. `type_data` lists the pre-existing volumes, which must not be deleted with the
        // server if the build fails.
        let type_data = termination::record(properties);
        Ok(json!({ "id": server, "status": "BUILD", TYPE_DATA: type_data }))
    }

    async fn initial_type_data(
        &self,
        _call: &Call<'_>,
        properties: &Values,
    ) -> Result<Value, Failure> {
        Ok(termination::record(properties))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        if let Some(record) = record {
            let volumes = termination::protected(call, record).await?;
            termination::preserve(call, id, &volumes).await?;
        }
        let request = ServiceRequest::delete(Service::Compute, SERVERS.object_path(id));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        // Confirm a pending resize to the declared flavor. An earlier attempt may have been
        // interrupted after resizing the server but before confirming.
        if object["status"] == "VERIFY_RESIZE"
            && resize::has_flavor(call, object, properties).await?
        {
            resize::confirm(call, self, id(object)?).await?;
        }
        if changed.contains("tags") {
            let tags = properties.get("tags").cloned().unwrap_or_else(|| json!([]));
            let body = json!({ "tags": tags });
            let path = format!("servers/{}/tags", id(object)?);
            call.send(
                ServiceRequest::put(Service::Compute, path, &body).with_version(TAGS_VERSION),
            )
            .await?;
        }
        if !changed.contains("networks") {
            return Ok(None);
        }
        let declared = match before {
            Some(before) => Some(interfaces::change(call, object, properties, before).await?),
            // The server was just created, and the create request has already attached its
            // interfaces.
            None => None,
        };
        let has_floating_ips =
            interfaces::sync_floating_ips(call, object, properties, before).await?;
        if declared.is_none() && !has_floating_ips {
            return Ok(None);
        }
        let mut server = self.read(call, id(object)?).await?;
        if let (Some(server), Some(declared)) = (&mut server, declared) {
            server[interfaces::DECLARED] = declared;
        }
        Ok(server)
    }

    fn replaced_by_policy(&self, properties: &Values, changed: &BTreeSet<String>) -> Vec<String> {
        resize::replaced_by_policy(properties, changed)
    }

    fn data_loss_risk(
        &self,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Option<&'static str> {
        let replacing = resize::replaced_by_policy(properties, changed);
        let in_place = changed - &replacing.into_iter().collect::<BTreeSet<_>>();
        resize::needs_rebuild(properties, &in_place).then_some(if in_place.contains("image") {
            "a different image rebuilds the server and erases its root disk"
        } else {
            "different user data rebuilds the server and erases its root disk"
        })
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
    ) -> Result<UpdateOutcome, Failure> {
        let changed = &resize::effective_changes(call, object, properties, changed).await?;
        if object["status"] == "VERIFY_RESIZE" && !changed.contains("flavor") {
            resize::confirm(call, self, id(object)?).await?;
        }
        let because = resize::replaced_by_policy(properties, changed);
        if !because.is_empty() {
            return Ok(UpdateOutcome::NeedsReplace(because));
        }
        let server = id(object)?;
        if resize::needs_rebuild(properties, changed)
            && !changed.contains(restore::PROPERTY)
            && call
                .ctx
                .progress
                .as_ref()
                .is_some_and(|progress| progress.is_protected())
        {
            return Err(Failure::refused(format!(
                "a new `image` or `user_data` would rebuild the protected server {server}, and \
                 erase its disk; undo the change, or remove `protect`"
            )));
        }
        if changed.contains("name") {
            let mut named = Values::new();
            set_name_and_tag(call, &SERVER, properties, &mut named);
            let body = json!({ "server": { "name": named["name"] } });
            call.send(ServiceRequest::put(
                Service::Compute,
                SERVERS.object_path(server),
                &body,
            ))
            .await?;
        }
        if changed.contains("metadata") {
            let agent = object["metadata"][agent::DIGEST].as_str();
            let body = json!({ "metadata": metadata(call, properties, agent) });
            let path = format!("servers/{server}/metadata");
            call.send(ServiceRequest::put(Service::Compute, path, &body))
                .await?;
        }
        if changed.contains("admin_pass")
            && let Some(password) = properties.get("admin_pass")
        {
            let body = json!({ "changePassword": { "adminPass": password } });
            resize::send_action(call, server, &body, None).await?;
        }
        if changed.contains("flavor") {
            let flavor = properties.get("flavor").cloned().unwrap_or_default();
            let flavor = resolve_ids(call, ReferenceKind::Flavor, &flavor).await?;
            resize::resize(call, self, object, &flavor).await?;
        }
        Ok(UpdateOutcome::Applied)
    }

    async fn rebuild(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<bool, Failure> {
        let changed = &resize::effective_changes(call, object, properties, changed).await?;
        if changed.contains(restore::PROPERTY) {
            resize::rebuild(call, self, object, &resize::with_restored_image(properties)).await?;
        } else if resize::needs_rebuild(properties, changed) {
            resize::rebuild(call, self, object, properties).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    async fn set_suspended(
        &self,
        call: &Call<'_>,
        server: &str,
        suspend: bool,
    ) -> Result<(), Failure> {
        let (from, to, action) = if suspend {
            ("ACTIVE", "SUSPENDED", "suspend")
        } else {
            ("SUSPENDED", "ACTIVE", "resume")
        };
        let is_awaited = |object: &Value| object["status"] == to;
        match self.read(call, server).await? {
            Some(object) if object["status"] == from => {
                resize::send_action(call, server, &json!({ (action): null }), None).await?;
                poll_until(call, self, server, is_awaited).await.map(drop)
            }
            // Leave a server in any other state, such as shut off or shelved, unchanged.
            _ => Ok(()),
        }
    }

    async fn clean_up(
        &self,
        call: &Call<'_>,
        record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        // Delete the ports that Anneal created for the server. Also search for such ports if the
        // server's creation never completed, because the `ports` flag may not have been saved.
        if record.is_none_or(|record| !record.whole || record.own["ports"] == true) {
            networks::delete_ports(call).await?;
        }
        if let Some(record) = record {
            import::delete_ports(call, record).await?;
        }
        Ok(())
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let found = tag::find(self, call, properties).await?;
        if found.is_none() && properties.is_none_or(networks::has_implicit_ports) {
            // The server was never created or has been deleted. Delete the ports that Anneal
            // created for the server, which would otherwise leak.
            networks::delete_ports(call).await?;
        }
        Ok(found)
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "flavor" => Some(object["flavor"]["id"].clone()),
            // A server that was manually rebuilt from another image may hold new data. Only a
            // template change triggers a rebuild, so the image is not checked for drift.
            "image" => None,
            "networks" => Some(addresses::fixed_addresses(object)),
            "metadata" => {
                let declared = SERVER.tag.strip("metadata", &object["metadata"]);
                Some(agent::strip_digest(declared))
            }
            "tags" | "user_data" | "admin_pass" => None,
            _ => field_value(&SERVER, object, property),
        }
    }

    fn type_data(
        &self,
        object: &Value,
        properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> Value {
        // The `ports` flag records that Anneal has created ports for this server, and must delete
        // them with the server. Never clear the flag, because a port can outlive its entry in
        // `networks`.
        let had_ports = before.is_some_and(|record| record.own["ports"] == true);
        let mut type_data = json!({
            "ports": had_ports || networks::has_implicit_ports(properties),
            "floating_ips": networks::floating_ips(properties),
            "interfaces": interfaces::declared_macs(object, before),
            "tags": string_set(properties.get("tags")),
        });
        let imported = match object.get(interfaces::DECLARED) {
            Some(_) => object.get(import::PORTS_NOTE),
            None => before.and_then(|record| record.own.get(import::PORTS_KEY)),
        };
        if let Some(imported) = imported {
            type_data[import::PORTS_KEY] = imported.clone();
        }
        type_data
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = attributes(&SERVER, object);
        // Use the stored tags. Servers are read with Nova's base API microversion, whose response
        // has no tags.
        values.insert("tags".to_owned(), record.own["tags"].clone());
        addresses::add_attributes(call, object, &mut values).await?;
        for (name, empty) in [
            ("os_collect_config", json!({})),
            ("console_urls", json!({})),
        ] {
            values.insert(name.to_owned(), empty);
        }
        if let Some(digest) = object["metadata"].get(agent::DIGEST) {
            values.insert(agent::DIGEST.to_owned(), digest.clone());
        }
        Ok(values)
    }

    fn fault_message(&self, object: &Value) -> String {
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
    ) -> Comparison {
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

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        import::tag_ports(call, object).await?;
        tag::tag_existing(call, &SERVER, object).await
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

/// Builds the server's metadata. Nova accepts only strings, so other values are encoded as JSON, as
/// Heat does.
pub(super) fn metadata(call: &Call<'_>, properties: &Values, agent: Option<&str>) -> Value {
    let declared = properties.get("metadata").and_then(Value::as_object);
    let stringify = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let metadata = declared.into_iter().flatten();
    let mut body = Values::new();
    let mut entries: Values = metadata
        .map(|(key, value)| (key.clone(), stringify(value).into()))
        .collect();
    entries.extend(agent.map(|digest| (agent::DIGEST.to_owned(), digest.into())));
    body.insert("metadata".to_owned(), entries.into());
    SERVER.tag.add_to(call.ctx, &mut body);
    body.remove("metadata").unwrap_or_default()
}
