//! What joins two objects and is none by itself: a router's interfaces and gateway, and a floating IP's port.
//!
//! Each is known by what it joins, so a lost one is found without a mark. What is joined to something else is never taken away from
//! there.

use std::collections::BTreeSet;

use anneal_provider::{
    Diagnostic, Failure, FailureClass, OnChange, PropertyPath, TypeSchema, Values,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::table::one_of;
use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::compare::{Compared, by_fields};
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, ids};
use crate::object::{Call, Change, Kept, ResourceType};
use crate::ordering::{After, comes_after};

const PORTS: Collection = Collection::network("ports", "port", "ports");
const ROUTERS: Collection = Collection::network("routers", "router", "routers");
const ADDRESSES: Collection = Collection::network("floatingips", "floatingip", "floatingips");

const fn link(type_name: &'static str, collection: Collection, fields: &'static [Field]) -> Object {
    Object {
        type_name,
        collection,
        mark: Mark::None,
        status: None,
        fields,
        attributes: &[],
    }
}

/// The types of this file.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(RouterInterface),
        Box::new(RouterGateway),
        Box::new(FloatingIpAssociation(&AT_PORT)),
        Box::new(FloatingIpAssociation(&AT_SERVER)),
    ]
}

/// An object with an id of its own making.
fn known_as(mut object: Value, id: String) -> Value {
    object["id"] = id.into();
    object
}

async fn id_of(
    call: &Call<'_>,
    properties: &Values,
    name: &str,
    named: Named,
) -> Result<String, Failure> {
    let called = properties.get(name).cloned().unwrap_or_default();
    let id = ids(call, named, &called).await?;
    let id = id.as_str().filter(|id| !id.is_empty()).map(str::to_owned);
    id.ok_or_else(|| Failure::refused(format!("property `{name}` says nothing")))
}

/// What is joined can only be told from the properties.
fn properties_of(properties: Option<&Values>) -> Result<&Values, Failure> {
    properties.ok_or_else(|| {
        Failure::cannot_tell(
            "what was to be joined is not known any more: look whether it is, and say so",
        )
    })
}

/// It is joined to something else. What goes in the same change leaves it in a moment.
fn joined_elsewhere(message: String) -> Failure {
    Failure::nothing_done(FailureClass::Transient, message)
}

const INTERFACE: Object = link(
    "OS::Neutron::RouterInterface",
    PORTS,
    &[
        Field::id_of("router", "device_id", Named::Router),
        Field::id_of("port", "port_id", Named::Port),
        Field::id_of("subnet", "subnet_id", Named::Subnet),
    ],
);

/// A router's port on a subnet. Known as `ROUTER:PORT:SUBNET`, or as `ROUTER:PORT` where the port was declared.
///
/// Several IPv6 subnets of a network are on one port of the router, and come and go one by one.
struct RouterInterface;

/// What an interface's id says: router, port, and subnet if it is known by that too.
fn joined_by(id: &str) -> (&str, &str, Option<&str>) {
    let (router, rest) = id.split_once(':').unwrap_or((id, ""));
    match rest.split_once(':') {
        Some((port, subnet)) => (router, port, Some(subnet)),
        None => (router, rest, None),
    }
}

fn is_on(port: &Value, subnet: &str) -> bool {
    let mut addresses = port["fixed_ips"].as_array().into_iter().flatten();
    addresses.any(|address| address["subnet_id"] == subnet)
}

#[async_trait]
impl ResourceType for RouterInterface {
    fn object(&self) -> &Object {
        &INTERFACE
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        one_of(properties, unknown, ["subnet", "port"])
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let router = id_of(call, properties, "router", Named::Router).await?;
        let (body, subnet) = if properties.contains_key("port") {
            let port = id_of(call, properties, "port", Named::Port).await?;
            (json!({ "port_id": port }), String::new())
        } else {
            let subnet = id_of(call, properties, "subnet", Named::Subnet).await?;
            (json!({ "subnet_id": subnet }), format!(":{subnet}"))
        };
        let path = format!("routers/{router}/add_router_interface");
        let interface = call.done(Ask::put(Service::Network, path, &body)).await?;
        let port = interface["port_id"].as_str().unwrap_or_default();
        let known = format!("{router}:{port}{subnet}");
        Ok(known_as(interface, known))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        // Removal by subnet would also remove an interface that someone else has added since.
        if self.look(call, id).await?.is_none() {
            return Ok(());
        }
        let (router, port, subnet) = joined_by(id);
        let path = format!("routers/{router}/remove_router_interface");
        let body = match subnet {
            Some(subnet) => json!({ "subnet_id": subnet }),
            None => json!({ "port_id": port }),
        };
        let answer = call
            .cloud
            .ask(call.ctx, Ask::put(Service::Network, path, &body))
            .await?;
        answer.found().map(drop)
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, port, subnet) = joined_by(id);
        let port = call.cloud.look(&PORTS, port).await?;
        let port = port.filter(|port| {
            port["device_id"] == router && subnet.is_none_or(|subnet| is_on(port, subnet))
        });
        Ok(port.map(|mut port| {
            port["port_id"] = port["id"].clone();
            port["subnet_id"] = match subnet {
                Some(subnet) => subnet.into(),
                None => port["fixed_ips"][0]["subnet_id"].clone(),
            };
            known_as(port, id.to_owned())
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties_of(properties)?;
        let router = id_of(call, properties, "router", Named::Router).await?;
        let ports = call
            .cloud
            .page(&PORTS, &format!("device_id={}", in_query(&router)))
            .await?;
        let port_id = |port: &Value| port["id"].as_str().map(str::to_owned);
        if properties.contains_key("port") {
            let wanted = id_of(call, properties, "port", Named::Port).await?;
            let joined = ports.iter().filter_map(port_id).find(|id| *id == wanted);
            return Ok(joined.map(|port| format!("{router}:{port}")));
        }
        let subnet = id_of(call, properties, "subnet", Named::Subnet).await?;
        // Its way out may be on the same subnet.
        let mut inside = ports
            .iter()
            .filter(|port| port["device_owner"] != "network:router_gateway");
        let joined = inside.find(|port| is_on(port, &subnet)).and_then(port_id);
        Ok(joined.map(|port| format!("{router}:{port}:{subnet}")))
    }

    fn seen(&self, _object: &Value, _property: &str) -> Option<Value> {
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

const GATEWAY: Object = link(
    "OS::Neutron::RouterGateway",
    ROUTERS,
    &[
        Field::id_of("router_id", "router_id", Named::Router),
        Field::id_of("network", "network_id", Named::Network),
    ],
);

/// A router's way out. Known as `ROUTER:NETWORK`.
struct RouterGateway;

impl RouterGateway {
    async fn put(call: &Call<'_>, router: &str, gateway: Value) -> Result<Value, Failure> {
        let body = json!({ "router": { "external_gateway_info": gateway } });
        let mut answer = call
            .done(Ask::put(Service::Network, ROUTERS.of(router), &body))
            .await?;
        Ok(answer["router"].take())
    }
}

#[async_trait]
impl ResourceType for RouterGateway {
    fn object(&self) -> &Object {
        &GATEWAY
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
        comes_after(
            schema,
            &[
                ("OS::Neutron::RouterInterface", "router_id", "router"),
                ("OS::Neutron::Subnet", "network", "network"),
            ],
        );
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let router = id_of(call, properties, "router_id", Named::Router).await?;
        let network = id_of(call, properties, "network", Named::Network).await?;
        let before = call
            .cloud
            .look(&ROUTERS, &router)
            .await?
            .unwrap_or_default();
        let there = before["external_gateway_info"]["network_id"].as_str();
        let made = match there.map(str::to_owned) {
            Some(there) if there == network => before,
            Some(other) => {
                return Err(joined_elsewhere(format!(
                    "the gateway of router {router} leads to network {other}, which is not this resource's"
                )));
            }
            None => Self::put(call, &router, json!({ "network_id": network })).await?,
        };
        Ok(known_as(made, format!("{router}:{network}")))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        if self.look(call, id).await?.is_some() {
            let (router, _) = id.split_once(':').unwrap_or((id, ""));
            Self::put(call, router, json!({})).await?;
        }
        Ok(())
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, network) = id.split_once(':').unwrap_or((id, ""));
        let found = call.cloud.look(&ROUTERS, router).await?;
        let found = found.filter(|found| found["external_gateway_info"]["network_id"] == network);
        Ok(found.map(|mut found| {
            found["router_id"] = router.into();
            found["network_id"] = network.into();
            known_as(found, id.to_owned())
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties_of(properties)?;
        let router = id_of(call, properties, "router_id", Named::Router).await?;
        let network = id_of(call, properties, "network", Named::Network).await?;
        let id = format!("{router}:{network}");
        Ok(self.look(call, &id).await?.map(|_| id))
    }

    fn seen(&self, _object: &Value, _property: &str) -> Option<Value> {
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

/// What a floating IP is joined to, as a type says it.
struct End {
    object: Object,
    /// The property that names the floating IP.
    address: &'static str,
    /// The property that names the other end.
    end: &'static str,
    after: &'static [After],
}

const AT_PORT: End = End {
    object: link("OS::Neutron::FloatingIPAssociation", ADDRESSES, &[]),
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

const AT_SERVER: End = End {
    object: link("OS::Nova::FloatingIPAssociation", ADDRESSES, &[]),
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

/// The port of a server that gets a floating IP: the first with an IPv4 address.
async fn port_of(call: &Call<'_>, server: &str) -> Result<String, Failure> {
    let query = format!("device_id={}", in_query(server));
    let ports = call.cloud.page(&PORTS, &query).await?;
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

/// A floating IP at a port, or at a server's first one. Known as the floating IP.
struct FloatingIpAssociation(&'static End);

impl FloatingIpAssociation {
    async fn port(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        if self.0.end == "port_id" {
            return id_of(call, properties, "port_id", Named::Port).await;
        }
        let server = id_of(call, properties, self.0.end, Named::Server).await?;
        port_of(call, &server).await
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
        let mut answer = call
            .done(Ask::put(Service::Network, ADDRESSES.of(address), &body))
            .await?;
        Ok(answer["floatingip"].take())
    }
}

#[async_trait]
impl ResourceType for FloatingIpAssociation {
    fn object(&self) -> &Object {
        &self.0.object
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
            .look(&ADDRESSES, address)
            .await?
            .unwrap_or_default();
        let port = self.port(call, properties).await?;
        if let Some(other) = before["port_id"].as_str().filter(|other| *other != port) {
            return Err(joined_elsewhere(format!(
                "floating IP {address} is at port {other}, which is not this resource's doing"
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
    ) -> Result<Change, Failure> {
        self.put(call, crate::object::row::id(object)?, properties)
            .await?;
        Ok(Change::Made)
    }

    async fn delete(&self, call: &Call<'_>, id: &str, kept: Option<&Kept>) -> Result<(), Failure> {
        let own = kept.and_then(|kept| kept.seen.get(self.0.end));
        let is_others = |address: &Value| own.is_some_and(|own| address["port_id"] != *own);
        // Another port may have got the address since.
        if self.look(call, id).await?.as_ref().is_none_or(is_others) {
            return Ok(());
        }
        let body = json!({ "floatingip": { "port_id": null } });
        let answer = call
            .cloud
            .ask(
                call.ctx,
                Ask::put(Service::Network, ADDRESSES.of(id), &body),
            )
            .await?;
        answer.found().map(drop)
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let address = call.cloud.look(&ADDRESSES, id).await?;
        Ok(address.filter(|address| !address["port_id"].is_null()))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties_of(properties)?;
        let address = properties
            .get(self.0.address)
            .and_then(Value::as_str)
            .unwrap_or_default();
        let port = self.port(call, properties).await?;
        let found = self.look(call, address).await?;
        Ok(found
            .filter(|found| found["port_id"] == port)
            .map(|_| address.to_owned()))
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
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
    ) -> Compared {
        // `import_id` has matched both ends.
        if name != "fixed_ip_address" {
            return Ok(None);
        }
        by_fields(self, call, object, properties, name).await
    }
}
