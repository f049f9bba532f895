//! Neutron resource types that each map to a single REST object.

use std::collections::BTreeSet;

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{rule, segments, value_specs};
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::compare::{Comparison, Mismatch, by_fields, mismatch};
use crate::object::descriptor::{
    Field, PropertyFilter, TypeDescriptor, attributes, fields, id, resolve_ids, string_set,
};
use crate::object::status::Status;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, update_fields};
use crate::ordering::{ImplicitDependency, comes_after};

/// Status values of networks, ports and routers. `DOWN` counts as ready.
pub(super) const STATUS: Status = Status {
    field: "status",
    ready: &["ACTIVE", "DOWN", "N/A"],
    failed: &["ERROR"],
    deletes_async: false,
};

struct Row {
    descriptor: TypeDescriptor,
    after: &'static [ImplicitDependency],
}

/// Changes where a resource type stores its ownership tag. Used for types whose objects have no
/// description field to hold the tag.
const fn with_tag_location(row: Row, tag: TagLocation) -> Row {
    let object = TypeDescriptor {
        tag,
        ..row.descriptor
    };
    Row {
        descriptor: object,
        ..row
    }
}

const fn row(
    type_name: &'static str,
    collection: Collection,
    status: Option<Status>,
    fields: &'static [Field],
    after: &'static [ImplicitDependency],
) -> Row {
    let object = TypeDescriptor {
        type_name,
        collection,
        tag: TagLocation::Description,
        status,
        fields,
        attributes: &[],
    };
    Row {
        descriptor: object,
        after,
    }
}

const ROWS: &[Row] = &[
    row(
        "OS::Neutron::Net",
        Collection::network("networks", "network", "networks"),
        Some(STATUS),
        &[
            Field::id_of("qos_policy", "qos_policy_id", ReferenceKind::QosPolicy),
            Field::entries("value_specs"),
            Field::custom("tags"),
            Field::custom("dhcp_agent_ids"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::ProviderNet",
        Collection::network("networks", "network", "networks"),
        Some(STATUS),
        &[
            Field::renamed("network_type", "provider:network_type"),
            Field::renamed("physical_network", "provider:physical_network"),
            Field::renamed("segmentation_id", "provider:segmentation_id"),
            Field::renamed("router_external", "router:external"),
            Field::custom("tags"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::Subnet",
        Collection::network("subnets", "subnet", "subnets"),
        None,
        &[
            Field::id_of("network", "network_id", ReferenceKind::Network),
            Field::id_of("subnetpool", "subnetpool_id", ReferenceKind::SubnetPool),
            Field::id_of("segment", "segment_id", ReferenceKind::Segment),
            Field::or_null("gateway_ip"),
            Field::entries("value_specs"),
            Field::custom("tags"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::SecurityGroupRule",
        Collection::network(
            "security-group-rules",
            "security_group_rule",
            "security_group_rules",
        ),
        None,
        &[
            Field::id_of(
                "security_group",
                "security_group_id",
                ReferenceKind::SecurityGroup,
            ),
            Field::id_of(
                "remote_group",
                "remote_group_id",
                ReferenceKind::SecurityGroup,
            ),
            Field::or_null("protocol"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::FloatingIP",
        Collection::network("floatingips", "floatingip", "floatingips"),
        None,
        &[
            Field::id_of(
                "floating_network",
                "floating_network_id",
                ReferenceKind::Network,
            ),
            Field::id_of("floating_subnet", "subnet_id", ReferenceKind::Subnet),
            Field::id_of("port_id", "port_id", ReferenceKind::Port),
            Field::or_null("fixed_ip_address"),
            Field::entries("value_specs"),
        ],
        // Implicit dependencies on routers. A floating IP can be reached or associated only after a
        // router connects the external network to the port's subnet.
        &[
            ("OS::Neutron::RouterGateway", "floating_network", "network"),
            (
                "OS::Neutron::Router",
                "floating_network",
                "external_gateway_info.network",
            ),
            (
                "OS::Neutron::RouterInterface",
                "port_id>fixed_ips[].subnet",
                "subnet",
            ),
            (
                "OS::Neutron::RouterInterface",
                "port_id>network",
                "subnet>network",
            ),
        ],
    ),
    with_tag_location(
        row(
            "OS::Neutron::AddressScope",
            Collection::network("address-scopes", "address_scope", "address_scopes"),
            None,
            &[Field::id_of(
                "tenant_id",
                "tenant_id",
                ReferenceKind::Project,
            )],
            &[],
        ),
        TagLocation::Name,
    ),
    row(
        "OS::Neutron::SubnetPool",
        Collection::network("subnetpools", "subnetpool", "subnetpools"),
        None,
        &[
            Field::id_of(
                "address_scope",
                "address_scope_id",
                ReferenceKind::AddressScope,
            ),
            Field::custom("tags"),
        ],
        &[],
    ),
    // Current Nova versions have no floating IP API, so this type uses Neutron. A pool is an
    // external network.
    Row {
        descriptor: TypeDescriptor {
            attributes: &[
                ("ip", "floating_ip_address"),
                ("pool", "floating_network_id"),
            ],
            ..row(
                "OS::Nova::FloatingIP",
                Collection::network("floatingips", "floatingip", "floatingips"),
                None,
                &[Field::id_of(
                    "pool",
                    "floating_network_id",
                    ReferenceKind::Network,
                )],
                &[],
            )
            .descriptor
        },
        after: &[
            ("OS::Neutron::RouterGateway", "pool", "network"),
            (
                "OS::Neutron::Router",
                "pool",
                "external_gateway_info.network",
            ),
        ],
    },
    row(
        "OS::Neutron::QoSPolicy",
        Collection::network("qos/policies", "policy", "policies"),
        None,
        &[],
        &[],
    ),
    with_tag_location(
        row(
            "OS::Neutron::RBACPolicy",
            Collection::network("rbac-policies", "rbac_policy", "rbac_policies"),
            None,
            &[],
            &[],
        ),
        TagLocation::UniqueFields(&["object_type", "object_id", "action", "target_tenant"]),
    ),
    row(
        "OS::Neutron::Segment",
        Collection::network("segments", "segment", "segments"),
        None,
        &[Field::id_of(
            "network",
            "network_id",
            ReferenceKind::Network,
        )],
        &[],
    ),
];

const RULE: &str = "OS::Neutron::SecurityGroupRule";

/// The `gateway_ip` that lets Neutron choose the address when it creates a subnet.
const AUTOMATIC: &str = "auto";

/// Returns the resource types that [`ROWS`] defines.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let kind = |row: &'static Row| -> Box<dyn ResourceType> { Box::new(NetworkObject(row)) };
    ROWS.iter().map(kind).collect()
}

/// Returns a diagnostic if neither of the two properties is set.
pub(crate) fn one_of(
    properties: &Values,
    unknown: &[PropertyPath],
    names: [&str; 2],
) -> Vec<Diagnostic> {
    // A property whose value is not known yet still counts as set. `unknown` has the names exactly
    // as written in the template, so also look for the deprecated alias, such as `network_id` for
    // `network`.
    let is_unknown = |name: &str| {
        let alias = format!("{name}_id");
        let mut tops = unknown.iter().filter_map(PropertyPath::top);
        tops.any(|top| top == name || top == alias)
    };
    let is_given = |name: &&str| properties.contains_key(*name) || is_unknown(name);
    if names.iter().any(is_given) {
        return Vec::new();
    }
    vec![Diagnostic {
        path: PropertyPath::property(names[0]),
        message: format!("either `{}` or `{}` is required", names[0], names[1]),
    }]
}

/// A resource type backed by a Neutron collection. Neutron tags are set with a separate request.
struct NetworkObject(&'static Row);

impl NetworkObject {
    fn is_network(&self) -> bool {
        self.descriptor().collection.path == "networks"
    }
}

#[async_trait]
impl ResourceType for NetworkObject {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.0.descriptor
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        comes_after(schema, self.0.after);
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        match self.descriptor().type_name {
            "OS::Neutron::Subnet" => one_of(properties, unknown, ["cidr", "subnetpool"]),
            _ => Vec::new(),
        }
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, self.descriptor(), properties, wanted).await?;
        if body.get("gateway_ip").is_some_and(|it| it == AUTOMATIC) {
            body.remove("gateway_ip");
        }
        if let Some(shared) = body.get("object_id")
            && let Some(named) = rbac_object_kind(properties)
        {
            let id = resolve_ids(call, named, shared).await?;
            body.insert("object_id".to_owned(), id);
        }
        if self.descriptor().type_name == "OS::Nova::FloatingIP" && wanted.is_none() {
            let pool = body.entry("floating_network_id").or_insert(Value::Null);
            if pool.is_null() {
                *pool = sole_external_network(call).await?.into();
            }
        }
        Ok(body)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if changed.contains("dhcp_agent_ids") {
            put_agents(call, object, properties).await?;
        }
        let tagged = put_tags(call, self.descriptor(), object, properties, changed).await?;
        if !self.is_network() {
            return Ok(tagged);
        }
        let mut network = tagged.unwrap_or_else(|| object.clone());
        segments::annotate(call, &mut network).await?;
        Ok(Some(network))
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        _properties: &Values,
    ) -> Result<(), Failure> {
        if self.is_network() {
            segments::annotate(call, object).await?;
        }
        Ok(())
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = attributes(self.descriptor(), object);
        if self.is_network() && record.own.is_array() {
            values.insert("segments".to_owned(), record.own.clone());
        }
        Ok(values)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        if changed.contains("gateway_ip")
            && object["gateway_ip"].is_null()
            && properties
                .get("gateway_ip")
                .is_some_and(|it| it == AUTOMATIC)
        {
            return Err(Failure::refused(
                "Neutron chooses a gateway only for a new subnet. Set `gateway_ip` to an address",
            ));
        }
        let mut changed = changed.clone();
        if self.descriptor().type_name == "OS::Neutron::FloatingIP" {
            // Ignore DNS changes. Neutron accepts these fields only on creation, and they do not
            // justify replacing the floating IP.
            changed.retain(|name| !name.starts_with("dns_"));
        }
        let joined = ["port_id", "fixed_ip_address"];
        let is_joined = changed.contains("port_id") || properties.contains_key("port_id");
        if is_joined && joined.iter().any(|name| changed.contains(*name)) {
            // Neutron requires `port_id` and `fixed_ip_address` in the same request.
            changed.extend(joined.map(str::to_owned));
        }
        let properties = &value_specs::for_update(object, properties);
        update_fields(self, call, object, properties, &changed).await?;
        Ok(UpdateOutcome::Applied)
    }

    fn is_complete(&self, object: &Value, properties: &Values) -> bool {
        !(properties.contains_key("tags")
            || properties.contains_key("dhcp_agent_ids")
            || segments::are_visible(object))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        neutron_value(self.descriptor(), object, property)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        let is_declared = properties.get(name).is_some_and(|value| *value != "");
        match (self.descriptor().type_name, name) {
            (RULE, "protocol" | "port_range_min" | "port_range_max" | "remote_ip_prefix")
                if is_declared =>
            {
                let declared = Value::Object(properties.clone());
                let is_same = rule::canonical(&declared)[name] == rule::canonical(object)[name];
                Ok((!is_same).then(|| Mismatch {
                    desired: declared[name].clone(),
                    found: object[name].clone(),
                }))
            }
            // For a security group rule, also compare the fields that the template omits. An
            // existing rule with an extra restriction, such as a port range, is not the declared
            // rule.
            (RULE, _)
                if !is_declared
                    && name != "description"
                    && properties.contains_key("security_group") =>
            {
                let found = self.observed_value(object, name).unwrap_or_default();
                Ok(mismatch(name, &Value::Null, &found))
            }
            // Assume that `floating_subnet` matches, because Neutron does not report the subnet of
            // a floating IP.
            (_, "floating_subnet") => Ok(None),
            // These apply only at creation, and only if the cloud has a DNS service.
            ("OS::Neutron::FloatingIP", "dns_name" | "dns_domain") => Ok(None),
            (_, "gateway_ip") if is_declared && properties[name] == AUTOMATIC => Ok(None),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        match self.descriptor().type_name {
            // Security group rules cannot be modified, so an imported rule gets no ownership tag.
            RULE => Ok(()),
            _ => crate::object::tag::tag_existing(call, self.descriptor(), object).await,
        }
    }
}

/// Returns the ID of the cloud's external network. Fails unless exactly one exists.
async fn sole_external_network(call: &Call<'_>) -> Result<String, Failure> {
    const NETWORKS: Collection = Collection::network("networks", "network", "networks");
    let networks = call
        .cloud
        .list_all(&NETWORKS, "router:external=True")
        .await?;
    match &networks[..] {
        [only] => Ok(id(only)?.to_owned()),
        several => Err(Failure::refused(format!(
            "found {} external networks; select one with `pool`",
            several.len()
        ))),
    }
}

/// Returns the kind of object that an RBAC policy shares.
fn rbac_object_kind(properties: &Values) -> Option<ReferenceKind> {
    Some(match properties.get("object_type")?.as_str()? {
        "network" => ReferenceKind::Network,
        "qos_policy" => ReferenceKind::QosPolicy,
        "security_group" => ReferenceKind::SecurityGroup,
        "address_scope" => ReferenceKind::AddressScope,
        "subnetpool" => ReferenceKind::SubnetPool,
        _ => return None,
    })
}

/// Returns the value of a property in a Neutron object. Tags are sorted for comparison.
pub(super) fn neutron_value(row: &TypeDescriptor, object: &Value, property: &str) -> Option<Value> {
    match property {
        "tags" => {
            let mut tags = object["tags"].as_array().cloned().unwrap_or_default();
            tags.sort_by_key(Value::to_string);
            Some(tags.into())
        }
        _ => crate::object::descriptor::field_value(row, object, property),
    }
}

/// Sets the Neutron tags if they changed, and returns the updated object.
pub(super) async fn put_tags(
    call: &Call<'_>,
    row: &TypeDescriptor,
    object: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<Option<Value>, Failure> {
    if !changed.contains("tags") {
        return Ok(None);
    }
    let tags = properties.get("tags").cloned();
    let body = json!({ "tags": tags.unwrap_or_else(|| json!([])) });
    let path = format!("{}/tags", row.collection.object_path(id(object)?));
    call.send(ServiceRequest::put(row.collection.service, path, &body))
        .await?;
    let mut object = object.clone();
    object["tags"] = body["tags"].clone();
    Ok(Some(object))
}

/// Schedules the network on exactly the declared DHCP agents.
async fn put_agents(call: &Call<'_>, network: &Value, properties: &Values) -> Result<(), Failure> {
    let id = id(network)?;
    let service = crate::cloud::Service::Network;
    let wanted: BTreeSet<String> = string_set(properties.get("dhcp_agent_ids"));
    let existing = call
        .send(ServiceRequest::get(
            service,
            format!("networks/{id}/dhcp-agents"),
        ))
        .await?;
    let existing: BTreeSet<String> = existing["agents"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|agent| agent["id"].as_str().map(str::to_owned))
        .collect();
    for agent in wanted.difference(&existing) {
        let body = json!({ "network_id": id });
        call.send(ServiceRequest::post(
            service,
            format!("agents/{agent}/dhcp-networks"),
            &body,
        ))
        .await?;
    }
    for agent in existing.difference(&wanted) {
        let path = format!("agents/{agent}/dhcp-networks/{id}");
        call.cloud
            .execute(call.ctx, ServiceRequest::delete(service, path))
            .await?
            .into_optional_body()?;
    }
    Ok(())
}
