//! Resource types that link two objects: router interfaces, router gateways and floating IP
//! associations.
//!
//! A link is identified by the two objects it connects, so it can be found without an ownership tag
//! if the create response is lost. A gateway or floating IP that is already linked to a different
//! object is never reassigned.

mod gateway;

use std::collections::BTreeSet;

use anneal_provider_core::{
    Diagnostic, Failure, FailureClass, OnChange, PropertyPath, TypeSchema, Values,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use self::gateway::RouterGateway;
use super::table::one_of;
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::compare::{Comparison, by_fields};
use crate::object::descriptor::{Field, TypeDescriptor, resolve_ids};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};
use crate::ordering::{ImplicitDependency, comes_after};

const PORTS: Collection = Collection::network("ports", "port", "ports");
const ROUTERS: Collection = Collection::network("routers", "router", "routers");
const FLOATING_IPS: Collection = Collection::network("floatingips", "floatingip", "floatingips");

const fn link(
    type_name: &'static str,
    collection: Collection,
    fields: &'static [Field],
) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection,
        tag: TagLocation::None,
        status: None,
        fields,
        attributes: &[],
    }
}

/// Returns the resource types that connect two existing objects, such as a router and a subnet.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(RouterInterface),
        Box::new(RouterGateway),
        Box::new(FloatingIpAssociation(&PORT_ASSOCIATION)),
        Box::new(FloatingIpAssociation(&SERVER_ASSOCIATION)),
    ]
}

/// Sets the `id` field of `object` to the physical ID of a link, such as `ROUTER:NETWORK`.
fn with_id(mut object: Value, id: String) -> Value {
    object["id"] = id.into();
    object
}

async fn id_of(
    call: &Call<'_>,
    properties: &Values,
    name: &str,
    named: ReferenceKind,
) -> Result<String, Failure> {
    let reference = properties.get(name).cloned().unwrap_or_default();
    let id = resolve_ids(call, named, &reference).await?;
    let id = id.as_str().filter(|id| !id.is_empty()).map(str::to_owned);
    id.ok_or_else(|| Failure::refused(format!("property `{name}` must not be empty")))
}

/// Returns the properties, or fails if they are unknown. An association, such as a router
/// interface, can only be found through the objects that its properties name.
fn require_link_properties(properties: Option<&Values>) -> Result<&Values, Failure> {
    properties.ok_or_else(|| {
        Failure::cannot_tell(
            "cannot look up the Neutron association because its properties are unknown; check \
             whether it exists, then run `anneal resource resolve`",
        )
    })
}

/// Returns the failure for an object that is already linked elsewhere. The failure is transient,
/// because the same stack update may be about to remove that link.
fn already_linked(message: String) -> Failure {
    Failure::nothing_done(FailureClass::Transient, message)
}

const INTERFACE: TypeDescriptor = link(
    "OS::Neutron::RouterInterface",
    PORTS,
    &[
        Field::id_of("router", "device_id", ReferenceKind::Router),
        Field::id_of("port", "port_id", ReferenceKind::Port),
        Field::id_of("subnet", "subnet_id", ReferenceKind::Subnet),
    ],
);

/// A router's port on a subnet. The physical ID is `ROUTER:PORT:SUBNET`, or `ROUTER:PORT` if the
/// template specifies a port.
///
/// IPv6 subnets of the same network share a router port, but are added and removed individually.
struct RouterInterface;

/// Splits an interface's physical ID into router, port and optional subnet.
fn parse_interface_id(id: &str) -> (&str, &str, Option<&str>) {
    let (router, rest) = id.split_once(':').unwrap_or((id, ""));
    match rest.split_once(':') {
        Some((port, subnet)) => (router, port, Some(subnet)),
        None => (router, rest, None),
    }
}

fn is_on_subnet(port: &Value, subnet: &str) -> bool {
    let mut addresses = port["fixed_ips"].as_array().into_iter().flatten();
    addresses.any(|address| address["subnet_id"] == subnet)
}

#[async_trait]
impl ResourceType for RouterInterface {
    fn descriptor(&self) -> &TypeDescriptor {
        &INTERFACE
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        one_of(properties, unknown, ["subnet", "port"])
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let router = id_of(call, properties, "router", ReferenceKind::Router).await?;
        let (body, subnet) = if properties.contains_key("port") {
            let port = id_of(call, properties, "port", ReferenceKind::Port).await?;
            (json!({ "port_id": port }), String::new())
        } else {
            let subnet = id_of(call, properties, "subnet", ReferenceKind::Subnet).await?;
            (json!({ "subnet_id": subnet }), format!(":{subnet}"))
        };
        let path = format!("routers/{router}/add_router_interface");
        let interface = call
            .send(ServiceRequest::put(Service::Network, path, &body))
            .await?;
        let port = interface["port_id"].as_str().unwrap_or_default();
        let known = format!("{router}:{port}{subnet}");
        Ok(with_id(interface, known))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        // Do nothing if this resource's router interface is already gone. The request below may
        // select the interface by subnet, and could remove another interface that was added to that
        // subnet later.
        if self.read(call, id).await?.is_none() {
            return Ok(());
        }
        let (router, port, subnet) = parse_interface_id(id);
        let path = format!("routers/{router}/remove_router_interface");
        let body = match subnet {
            Some(subnet) => json!({ "subnet_id": subnet }),
            None => json!({ "port_id": port }),
        };
        let response = call
            .cloud
            .execute(call.ctx, ServiceRequest::put(Service::Network, path, &body))
            .await?;
        response.into_optional_body().map(drop)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, port, subnet) = parse_interface_id(id);
        let port = call.cloud.read(&PORTS, port).await?;
        let port = port.filter(|port| {
            port["device_id"] == router && subnet.is_none_or(|subnet| is_on_subnet(port, subnet))
        });
        Ok(port.map(|mut port| {
            port["port_id"] = port["id"].clone();
            port["subnet_id"] = match subnet {
                Some(subnet) => subnet.into(),
                None => port["fixed_ips"][0]["subnet_id"].clone(),
            };
            with_id(port, id.to_owned())
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_link_properties(properties)?;
        let router = id_of(call, properties, "router", ReferenceKind::Router).await?;
        let ports = call
            .cloud
            .list(&PORTS, &format!("device_id={}", url_encode(&router)))
            .await?;
        let port_id = |port: &Value| port["id"].as_str().map(str::to_owned);
        if properties.contains_key("port") {
            let wanted = id_of(call, properties, "port", ReferenceKind::Port).await?;
            let attached = ports.iter().filter_map(port_id).find(|id| *id == wanted);
            return Ok(attached.map(|port| format!("{router}:{port}")));
        }
        let subnet = id_of(call, properties, "subnet", ReferenceKind::Subnet).await?;
        // Skip the router's gateway port, which may be on the same subnet.
        let mut inside = ports
            .iter()
            .filter(|port| port["device_owner"] != "network:router_gateway");
        let attached = inside
            .find(|port| is_on_subnet(port, &subnet))
            .and_then(port_id);
        Ok(attached.map(|port| format!("{router}:{port}:{subnet}")))
    }

    fn observed_value(&self, _object: &Value, _property: &str) -> Option<Value> {
        None
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        names_only(given, id)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        link_id(self, call, given, properties).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}

/// The differences between the Neutron and Nova floating IP association types.
struct AssociationKind {
    descriptor: TypeDescriptor,
    /// The property that names the floating IP.
    address: &'static str,
    /// Name of the template property that specifies the port or server with which the floating IP
    /// is associated, such as `port_id`.
    end: &'static str,
    after: &'static [ImplicitDependency],
}

const PORT_ASSOCIATION: AssociationKind = AssociationKind {
    descriptor: link("OS::Neutron::FloatingIPAssociation", FLOATING_IPS, &[]),
    address: "floatingip_id",
    end: "port_id",
    after: &[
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
        (
            "OS::Neutron::RouterGateway",
            "floatingip_id>floating_network",
            "network",
        ),
    ],
};

const SERVER_ASSOCIATION: AssociationKind = AssociationKind {
    descriptor: link("OS::Nova::FloatingIPAssociation", FLOATING_IPS, &[]),
    address: "floating_ip",
    end: "server_id",
    after: &[
        (
            "OS::Neutron::RouterInterface",
            "server_id>networks[].network",
            "subnet>network",
        ),
        (
            "OS::Neutron::RouterInterface",
            "server_id>networks[].port>network",
            "subnet>network",
        ),
        ("OS::Neutron::RouterGateway", "floating_ip>pool", "network"),
    ],
};

/// Returns the server's first port with an IPv4 address, which receives the floating IP.
async fn first_ipv4_port(call: &Call<'_>, server: &str) -> Result<String, Failure> {
    let query = format!("device_id={}", url_encode(server));
    let ports = call.cloud.list(&PORTS, &query).await?;
    let has_address = |port: &&Value| {
        let mut addresses = port["fixed_ips"].as_array().into_iter().flatten();
        addresses.any(|address| {
            let address = address["ip_address"].as_str();
            address.is_some_and(|address| address.contains('.'))
        })
    };
    let port = ports.iter().find(has_address);
    let port = port.and_then(|port| port["id"].as_str());
    port.map(str::to_owned).ok_or_else(|| {
        let message = format!("server {server} has no port with an IPv4 address yet");
        Failure::nothing_done(FailureClass::Transient, message)
    })
}

/// Associates a floating IP with a port, or with a server's first IPv4 port. The physical ID is the
/// ID of the floating IP.
struct FloatingIpAssociation(&'static AssociationKind);

impl FloatingIpAssociation {
    async fn port(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        if self.0.end == "port_id" {
            return id_of(call, properties, "port_id", ReferenceKind::Port).await;
        }
        let server = id_of(call, properties, self.0.end, ReferenceKind::Server).await?;
        first_ipv4_port(call, &server).await
    }

    async fn put(
        &self,
        call: &Call<'_>,
        address: &str,
        properties: &Values,
    ) -> Result<Value, Failure> {
        let port = self.port(call, properties).await?;
        let mut body = json!({ "port_id": port });
        if let Some(fixed) = properties.get("fixed_ip_address") {
            body["fixed_ip_address"] = fixed.clone();
        }
        let body = json!({ "floatingip": body });
        let mut response = call
            .send(ServiceRequest::put(
                Service::Network,
                FLOATING_IPS.object_path(address),
                &body,
            ))
            .await?;
        Ok(response["floatingip"].take())
    }
}

#[async_trait]
impl ResourceType for FloatingIpAssociation {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.0.descriptor
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
        if let Some(address) = schema
            .properties
            .iter_mut()
            .find(|property| property.name == self.0.address)
        {
            address.update = OnChange::Replace;
        }
        comes_after(schema, self.0.after);
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let address = properties
            .get(self.0.address)
            .and_then(Value::as_str)
            .unwrap_or_default();
        let before = call
            .cloud
            .read(&FLOATING_IPS, address)
            .await?
            .unwrap_or_default();
        let port = self.port(call, properties).await?;
        if let Some(other) = before["port_id"].as_str().filter(|other| *other != port) {
            return Err(already_linked(format!(
                "floating IP {address} is already associated with port {other}, and this \
                 resource does not manage that association"
            )));
        }
        self.put(call, address, properties).await
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        // If the port is unchanged and the template names no fixed IP, send no request, and keep
        // the current address. A request without a fixed IP could fail, because Neutron cannot
        // choose among a port's several addresses.
        let keeps_address = !properties.contains_key("fixed_ip_address")
            && object["port_id"] == self.port(call, properties).await?;
        if !keeps_address {
            self.put(call, crate::object::descriptor::id(object)?, properties)
                .await?;
        }
        Ok(UpdateOutcome::Applied)
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let recorded_port = record.and_then(|record| record.seen.get(self.0.end));
        let is_reassigned = |address: &Value| {
            recorded_port.is_some_and(|recorded_port| address["port_id"] != *recorded_port)
        };
        // Do nothing if the floating IP was associated with another port in the meantime.
        if self
            .read(call, id)
            .await?
            .as_ref()
            .is_none_or(is_reassigned)
        {
            return Ok(());
        }
        let body = json!({ "floatingip": { "port_id": null } });
        let response = call
            .cloud
            .execute(
                call.ctx,
                ServiceRequest::put(Service::Network, FLOATING_IPS.object_path(id), &body),
            )
            .await?;
        response.into_optional_body().map(drop)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let address = call.cloud.read(&FLOATING_IPS, id).await?;
        Ok(address.filter(|address| !address["port_id"].is_null()))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_link_properties(properties)?;
        let address = properties
            .get(self.0.address)
            .and_then(Value::as_str)
            .unwrap_or_default();
        let port = self.port(call, properties).await?;
        let found = self.read(call, address).await?;
        Ok(found
            .filter(|found| found["port_id"] == port)
            .map(|_| address.to_owned()))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        (property == self.0.end).then(|| object["port_id"].clone())
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        names_only(given, id)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        link_id(self, call, given, properties).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        // Compare only the fixed IP. `import_id` has already checked that the floating IP and its
        // port or server match the template.
        if name != "fixed_ip_address" {
            return Ok(None);
        }
        by_fields(self, call, object, properties, name).await
    }
}
