//! Neutron's floating IP API.

use serde_json::{Value, json};

use super::{Network, errors::error_response, touch};
use crate::{
    api::{ApiResponse, Caller},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_floating(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let external_network = text(&object["floating_network_id"]).to_owned();
        let network = self.get("networks", caller, &external_network)?;
        if network["router:external"] != true {
            let text = format!(
                "Bad floatingip request: Network {external_network} is not a valid external network."
            );
            return Err(error_response(400, "BadRequest", text));
        }
        let mut fixed_ip = json!({});
        for (from, to) in [
            ("floating_ip_address", "ip_address"),
            ("subnet_id", "subnet_id"),
        ] {
            if !object[from].is_null() {
                fixed_ip[to] = object[from].clone();
            }
        }
        let fixed_ips = (fixed_ip != json!({})).then(|| vec![fixed_ip]);
        let port = self.create_service_port(json!({
            "network_id": external_network, "device_id": object["id"], "device_owner": "network:floatingip",
            "fixed_ips": fixed_ips,
        }))?;
        object["floating_ip_address"] = port["fixed_ips"][0]["ip_address"].clone();
        let link = self.association(caller, &object, &object);
        let link = link.inspect_err(|_| drop(self.ports.remove(text(&port["id"]))))?;
        merge(&mut object, &link);
        object["port_forwardings"] = json!([]);
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("subnet_id");
        }
        Ok(self.floating_ips.add(object))
    }

    /// Validates the port in `spec` and returns the floating IP's association fields.
    fn association(
        &self,
        caller: &Caller,
        floating: &Value,
        spec: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let Some(id) = spec["port_id"].as_str() else {
            return Ok(json!({
                "port_id": null, "fixed_ip_address": null, "router_id": null, "status": "DOWN",
            }));
        };
        let port = self.get("ports", caller, id)?;
        let external_network = text(&floating["floating_network_id"]);
        let wanted = spec["fixed_ip_address"].as_str();
        let mut ips = items(&port["fixed_ips"]).iter();
        let ip = ips.find(|ip| match wanted {
            Some(wanted) => ip["ip_address"] == wanted,
            None => text(&ip["ip_address"]).contains('.'),
        });
        let Some(ip) = ip else {
            let text = match wanted {
                Some(wanted) => format!("Port {id} does not have fixed ip {wanted}"),
                None => {
                    format!("Cannot add floating IP to port {id} that has no fixed IPv4 addresses")
                }
            };
            return Err(error_response(
                400,
                "BadRequest",
                format!("Bad floatingip request: {text}."),
            ));
        };
        let subnet = text(&ip["subnet_id"]);
        let Some(router) = self.router_between(subnet, external_network) else {
            let text = format!(
                "External network {external_network} is not reachable from subnet {subnet}.  Therefore, cannot associate Port {id} \
                 with a Floating IP."
            );
            return Err(error_response(
                404,
                "ExternalGatewayForFloatingIPNotFound",
                text,
            ));
        };
        let other = self.floating_ips.filter_by("port_id", id).find(|other| {
            other["id"] != floating["id"]
                && other["fixed_ip_address"] == ip["ip_address"]
                && other["floating_network_id"] == external_network
        });
        if let Some(other) = other {
            let text = format!(
                "Cannot associate floating IP {} ({}) with port {id} using fixed IP {}, as that fixed IP already has a \
                 floating IP on external network {external_network}.",
                text(&floating["floating_ip_address"]),
                text(&other["id"]),
                text(&ip["ip_address"])
            );
            return Err(error_response(409, "FloatingIPPortAlreadyAssociated", text));
        }
        Ok(json!({
            "port_id": id, "fixed_ip_address": ip["ip_address"], "router_id": router, "status": "ACTIVE",
        }))
    }

    pub(super) fn update_floating(
        &mut self,
        caller: &Caller,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<ApiResponse>> {
        // Only an update that sets `port_id` or `fixed_ip_address` changes the association.
        if changes.get("port_id").is_some() || changes.get("fixed_ip_address").is_some() {
            let link = self.association(caller, before, changes)?;
            merge(changes, &link);
        }
        Ok(())
    }

    pub(super) fn before_delete_floating(&mut self, floating: &Value) {
        let ports = self.ports.filter_by("device_id", text(&floating["id"]));
        for port in ports
            .map(|port| text(&port["id"]).to_owned())
            .collect::<Vec<_>>()
        {
            self.ports.remove(&port);
        }
    }

    /// Disassociates all floating IPs from a port that is being deleted.
    pub(super) fn disassociate_port(&mut self, port: &str) {
        let linked = self.floating_ips.filter_by("port_id", port);
        for id in linked
            .map(|item| text(&item["id"]).to_owned())
            .collect::<Vec<_>>()
        {
            let free = json!({
                "port_id": null, "fixed_ip_address": null, "router_id": null, "status": "DOWN",
            });
            self.floating_ips.set(&id, &free);
            touch(&mut self.floating_ips, &id);
        }
    }

    pub(super) fn port_details(&self, floating: &Value) -> Value {
        let Some(port) = self.ports.get(text(&floating["port_id"])) else {
            return Value::Null;
        };
        let names = [
            "name",
            "network_id",
            "mac_address",
            "admin_state_up",
            "status",
            "device_id",
            "device_owner",
        ];
        let details = names
            .iter()
            .map(|name| ((*name).to_owned(), port[*name].clone()));
        Value::Object(details.collect())
    }
}
