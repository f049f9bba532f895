//! Neutron's types that are one REST object each.

use std::collections::BTreeSet;

use anneal_provider::{Diagnostic, Failure, PropertyPath, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::compare::{Compared, by_fields, mismatch};
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, Wanted, fields, id, ids, texts};
use crate::object::status::Status;
use crate::object::{Call, Change, Kept, ResourceType, put};
use crate::ordering::{After, comes_after};

/// What can be up, down, or on its way there.
pub(super) const STATUS: Status = Status {
    field: "status",
    ready: &["ACTIVE", "DOWN", "N/A"],
    failed: &["ERROR"],
    lingers: false,
};

struct Row {
    object: Object,
    after: &'static [After],
}

/// The same for one that has no description.
const fn unmarked(row: Row, mark: Mark) -> Row {
    let object = Object { mark, ..row.object };
    Row { object, ..row }
}

const fn row(
    type_name: &'static str,
    collection: Collection,
    status: Option<Status>,
    fields: &'static [Field],
    after: &'static [After],
) -> Row {
    let object = Object {
        type_name,
        collection,
        mark: Mark::Description,
        status,
        fields,
        attributes: &[],
    };
    Row { object, after }
}

const ROWS: &[Row] = &[
    row(
        "OS::Neutron::Net",
        Collection::network("networks", "network", "networks"),
        Some(STATUS),
        &[
            Field::id_of("qos_policy", "qos_policy_id", Named::QosPolicy),
            Field::entries("value_specs"),
            Field::apart("tags"),
            Field::apart("dhcp_agent_ids"),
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
            Field::apart("tags"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::Subnet",
        Collection::network("subnets", "subnet", "subnets"),
        None,
        &[
            Field::id_of("network", "network_id", Named::Network),
            Field::id_of("subnetpool", "subnetpool_id", Named::SubnetPool),
            Field::id_of("segment", "segment_id", Named::Segment),
            Field::or_null("gateway_ip"),
            Field::entries("value_specs"),
            Field::apart("tags"),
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
            Field::id_of("security_group", "security_group_id", Named::SecurityGroup),
            Field::id_of("remote_group", "remote_group_id", Named::SecurityGroup),
            Field::or_null("protocol"),
        ],
        &[],
    ),
    row(
        "OS::Neutron::FloatingIP",
        Collection::network("floatingips", "floatingip", "floatingips"),
        None,
        &[
            Field::id_of("floating_network", "floating_network_id", Named::Network),
            Field::id_of("floating_subnet", "subnet_id", Named::Subnet),
            Field::id_of("port_id", "port_id", Named::Port),
            Field::or_null("fixed_ip_address"),
            Field::entries("value_specs"),
        ],
        // An address can only be reached, or given to a port, once a router leads there.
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
    unmarked(
        row(
            "OS::Neutron::AddressScope",
            Collection::network("address-scopes", "address_scope", "address_scopes"),
            None,
            &[Field::id_of("tenant_id", "tenant_id", Named::Project)],
            &[],
        ),
        Mark::Name,
    ),
    row(
        "OS::Neutron::SubnetPool",
        Collection::network("subnetpools", "subnetpool", "subnetpools"),
        None,
        &[
            Field::id_of("address_scope", "address_scope_id", Named::AddressScope),
            Field::apart("tags"),
        ],
        &[],
    ),
    // Nova's newest API has none any more: its pools are external networks.
    Row {
        object: Object {
            attributes: &[
                ("ip", "floating_ip_address"),
                ("pool", "floating_network_id"),
            ],
            ..row(
                "OS::Nova::FloatingIP",
                Collection::network("floatingips", "floatingip", "floatingips"),
                None,
                &[Field::id_of("pool", "floating_network_id", Named::Network)],
                &[],
            )
            .object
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
    unmarked(
        row(
            "OS::Neutron::RBACPolicy",
            Collection::network("rbac-policies", "rbac_policy", "rbac_policies"),
            None,
            &[],
            &[],
        ),
        Mark::Alike(&["object_type", "object_id", "action", "target_tenant"]),
    ),
    row(
        "OS::Neutron::Segment",
        Collection::network("segments", "segment", "segments"),
        None,
        &[Field::id_of("network", "network_id", Named::Network)],
        &[],
    ),
];

const RULE: &str = "OS::Neutron::SecurityGroupRule";

/// The types of the table.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let kind = |row: &'static Row| -> Box<dyn ResourceType> { Box::new(NetworkObject(row)) };
    ROWS.iter().map(kind).collect()
}

/// Says so if neither of two properties is given.
pub(crate) fn one_of(
    properties: &Values,
    unknown: &[PropertyPath],
    names: [&str; 2],
) -> Vec<Diagnostic> {
    // What is not known yet stands there under the name that the template uses.
    let is_unknown = |name: &str| {
        let older = format!("{name}_id");
        let mut tops = unknown.iter().filter_map(PropertyPath::top);
        tops.any(|top| top == name || top == older)
    };
    let is_given = |name: &&str| properties.contains_key(*name) || is_unknown(name);
    if names.iter().any(is_given) {
        return Vec::new();
    }
    vec![Diagnostic {
        path: PropertyPath::property(names[0]),
        message: format!("`{}` or `{}` is needed", names[0], names[1]),
    }]
}

/// An object of one of Neutron's collections. Its tags have a call of their own.
struct NetworkObject(&'static Row);

#[async_trait]
impl ResourceType for NetworkObject {
    fn object(&self) -> &Object {
        &self.0.object
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        comes_after(schema, self.0.after);
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        match self.object().type_name {
            "OS::Neutron::Subnet" => one_of(properties, unknown, ["cidr", "subnetpool"]),
            _ => Vec::new(),
        }
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: Wanted<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, self.object(), properties, wanted).await?;
        if let Some(shared) = body.get("object_id")
            && let Some(named) = shared_as(properties)
        {
            let id = ids(call, named, shared).await?;
            body.insert("object_id".to_owned(), id);
        }
        if self.object().type_name == "OS::Nova::FloatingIP" && wanted.is_none() {
            let pool = body.entry("floating_network_id").or_insert(Value::Null);
            if pool.is_null() {
                *pool = only_way_out(call).await?.into();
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
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        if changed.contains("dhcp_agent_ids") {
            put_agents(call, object, properties).await?;
        }
        put_tags(call, self.object(), object, properties, changed).await
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let mut changed = changed.clone();
        if self.object().type_name == "OS::Neutron::FloatingIP" {
            // Neutron takes them for a new one only, and nobody wants another address for another name.
            changed.retain(|name| !name.starts_with("dns_"));
        }
        let joined = ["port_id", "fixed_ip_address"];
        let is_joined = changed.contains("port_id") || properties.contains_key("port_id");
        if is_joined && joined.iter().any(|name| changed.contains(*name)) {
            // A floating IP takes its port and the address there together, or not at all.
            changed.extend(joined.map(str::to_owned));
        }
        put(self, call, object, properties, &changed).await?;
        Ok(Change::Made)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("tags") && !properties.contains_key("dhcp_agent_ids")
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        seen(self.object(), object, property)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        let is_declared = properties.get(name).is_some_and(|value| *value != "");
        match (self.object().type_name, name) {
            // A rule with a restriction that the template lacks is a different rule.
            (RULE, _)
                if !is_declared
                    && name != "description"
                    && properties.contains_key("security_group") =>
            {
                let found = self.seen(object, name).unwrap_or_default();
                Ok(mismatch(name, &Value::Null, &found))
            }
            // Neutron does not report the subnet of a floating IP.
            (_, "floating_subnet") => Ok(None),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn write_mark(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        match self.object().type_name {
            // Rules are immutable.
            RULE => Ok(()),
            _ => crate::object::mark::put_on(call, self.object(), object).await,
        }
    }
}

/// The external network of a cloud that has one.
async fn only_way_out(call: &Call<'_>) -> Result<String, Failure> {
    const NETWORKS: Collection = Collection::network("networks", "network", "networks");
    let networks = call.cloud.all(&NETWORKS, "router:external=True").await?;
    match &networks[..] {
        [only] => Ok(id(only)?.to_owned()),
        several => Err(Failure::refused(format!(
            "there are {} external networks: say which by `pool`",
            several.len()
        ))),
    }
}

/// What kind of object an RBAC policy shares.
fn shared_as(properties: &Values) -> Option<Named> {
    Some(match properties.get("object_type")?.as_str()? {
        "network" => Named::Network,
        "qos_policy" => Named::QosPolicy,
        "security_group" => Named::SecurityGroup,
        "address_scope" => Named::AddressScope,
        "subnetpool" => Named::SubnetPool,
        _ => return None,
    })
}

/// What a property looks like in an object of Neutron's.
pub(super) fn seen(row: &Object, object: &Value, property: &str) -> Option<Value> {
    match property {
        "tags" => {
            let mut tags = object["tags"].as_array().cloned().unwrap_or_default();
            tags.sort_by_key(Value::to_string);
            Some(tags.into())
        }
        _ => crate::object::row::seen(row, object, property),
    }
}

/// Sets the tags, if they are among what changed; gives the object as it is with them.
pub(super) async fn put_tags(
    call: &Call<'_>,
    row: &Object,
    object: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<Option<Value>, Failure> {
    if !changed.contains("tags") {
        return Ok(None);
    }
    let tags = properties.get("tags").cloned();
    let body = json!({ "tags": tags.unwrap_or_else(|| json!([])) });
    let path = format!("{}/tags", row.collection.of(id(object)?));
    call.done(Ask::put(row.collection.service, path, &body))
        .await?;
    let mut object = object.clone();
    object["tags"] = body["tags"].clone();
    Ok(Some(object))
}

/// Puts the network on these DHCP agents, and on no others.
async fn put_agents(call: &Call<'_>, network: &Value, properties: &Values) -> Result<(), Failure> {
    let id = id(network)?;
    let service = crate::cloud::Service::Network;
    let wanted: BTreeSet<String> = texts(properties.get("dhcp_agent_ids"));
    let there = call
        .done(Ask::get(service, format!("networks/{id}/dhcp-agents")))
        .await?;
    let there: BTreeSet<String> = there["agents"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|agent| agent["id"].as_str().map(str::to_owned))
        .collect();
    for agent in wanted.difference(&there) {
        let body = json!({ "network_id": id });
        call.done(Ask::post(
            service,
            format!("agents/{agent}/dhcp-networks"),
            &body,
        ))
        .await?;
    }
    for agent in there.difference(&wanted) {
        let path = format!("agents/{agent}/dhcp-networks/{id}");
        call.cloud
            .ask(call.ctx, Ask::delete(service, path))
            .await?
            .found()?;
    }
    Ok(())
}
