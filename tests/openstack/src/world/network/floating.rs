//! Floating IPs.

use serde_json::{Value, json};

use super::{Network, refusal::refused, touch};
use crate::{
    call::{Answer, Who},
    table::{items, merge, text},
};

impl Network {
    pub(super) fn create_floating(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let outside = text(&object["floating_network_id"]).to_owned();
        let network = self.get("networks", who, &outside)?;
        if network["router:external"] != true {
            let text = format!(
                "Bad floatingip request: Network {outside} is not a valid external network."
            );
            return Err(refused(400, "BadRequest", text));
        }
        let mut wish = json!({});
        for (from, to) in [
            ("floating_ip_address", "ip_address"),
            ("subnet_id", "subnet_id"),
        ] {
            if !object[from].is_null() {
                wish[to] = object[from].clone();
            }
        }
        let wishes = (wish != json!({})).then(|| vec![wish]);
        let port = self.own_port(json!({
            "network_id": outside, "device_id": object["id"], "device_owner": "network:floatingip",
            "fixed_ips": wishes,
        }))?;
        object["floating_ip_address"] = port["fixed_ips"][0]["ip_address"].clone();
        let link = self.link(who, &object, &object);
        let link = link.inspect_err(|_| drop(self.ports.remove(text(&port["id"]))))?;
        merge(&mut object, &link);
        object["port_forwardings"] = json!([]);
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("subnet_id");
        }
        Ok(self.floating.add(object))
    }

    /// What a floating IP says of the port that `said` gives it.
    fn link(&self, who: &Who, floating: &Value, said: &Value) -> Result<Value, Box<Answer>> {
        let Some(id) = said["port_id"].as_str() else {
            return Ok(json!({
                "port_id": null, "fixed_ip_address": null, "router_id": null, "status": "DOWN",
            }));
        };
        let port = self.get("ports", who, id)?;
        let outside = text(&floating["floating_network_id"]);
        let wanted = said["fixed_ip_address"].as_str();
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
            return Err(refused(
                400,
                "BadRequest",
                format!("Bad floatingip request: {text}."),
            ));
        };
        let subnet = text(&ip["subnet_id"]);
        let Some(router) = self.router_between(subnet, outside) else {
            let text = format!(
                "External network {outside} is not reachable from subnet {subnet}.  Therefore, cannot associate Port {id} \
                 with a Floating IP."
            );
            return Err(refused(404, "ExternalGatewayForFloatingIPNotFound", text));
        };
        let other = self.floating.of("port_id", id).find(|other| {
            other["id"] != floating["id"]
                && other["fixed_ip_address"] == ip["ip_address"]
                && other["floating_network_id"] == outside
        });
        if let Some(other) = other {
            let text = format!(
                "Cannot associate floating IP {} ({}) with port {id} using fixed IP {}, as that fixed IP already has a \
                 floating IP on external network {outside}.",
                text(&floating["floating_ip_address"]),
                text(&other["id"]),
                text(&ip["ip_address"])
            );
            return Err(refused(409, "FloatingIPPortAlreadyAssociated", text));
        }
        Ok(json!({
            "port_id": id, "fixed_ip_address": ip["ip_address"], "router_id": router, "status": "ACTIVE",
        }))
    }

    pub(super) fn change_floating(
        &mut self,
        who: &Who,
        before: &Value,
        changes: &mut Value,
    ) -> Result<(), Box<Answer>> {
        // A change that says nothing of the port takes it away, unless it is of the description alone.
        if changes.get("port_id").is_some() || changes.get("fixed_ip_address").is_some() {
            let link = self.link(who, before, changes)?;
            merge(changes, &link);
        }
        Ok(())
    }

    pub(super) fn before_floating_goes(&mut self, floating: &Value) {
        let ports = self.ports.of("device_id", text(&floating["id"]));
        for port in ports
            .map(|port| text(&port["id"]).to_owned())
            .collect::<Vec<_>>()
        {
            self.ports.remove(&port);
        }
    }

    /// A port that goes leaves its floating IPs without one.
    pub(super) fn let_go_of_port(&mut self, port: &str) {
        let linked = self.floating.of("port_id", port);
        for id in linked
            .map(|one| text(&one["id"]).to_owned())
            .collect::<Vec<_>>()
        {
            let free = json!({
                "port_id": null, "fixed_ip_address": null, "router_id": null, "status": "DOWN",
            });
            self.floating.set(&id, &free);
            touch(&mut self.floating, &id);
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
