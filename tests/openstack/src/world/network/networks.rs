//! Networks.

use serde_json::{Value, json};

use super::{Network, refusal::refused};
use crate::{
    call::{Answer, Who},
    table::{items, merge, text},
};

/// What the cloud carries networks with that nobody said anything of.
const OVERHEAD: u64 = 58;

/// No zone has agents here.
pub(super) fn no_zone(object: &Value) -> Result<(), Box<Answer>> {
    match items(&object["availability_zone_hints"]) {
        [] => Ok(()),
        [zone, ..] => {
            let text = format!("AvailabilityZone {} could not be found.", text(zone));
            Err(refused(404, "AvailabilityZoneNotFound", text))
        }
    }
}

impl Network {
    pub(super) fn create_network(&mut self, mut object: Value) -> Result<Value, Box<Answer>> {
        if object["provider:network_type"].is_null() {
            self.segment += 1;
            merge(
                &mut object,
                &json!({ "provider:network_type": "geneve", "provider:segmentation_id": self.segment }),
            );
        }
        let flat = ["flat", "vlan"].contains(&text(&object["provider:network_type"]));

        let most = if flat { 1500 } else { 1500 - OVERHEAD };
        if object["mtu"] == 0 {
            object["mtu"] = most.into();
        }
        if object["mtu"].as_u64() > Some(most) {
            let text = format!(
                "Invalid input for operation: Requested MTU is too big, maximum is {most}."
            );
            return Err(refused(400, "InvalidInput", text));
        }
        no_zone(&object)?;
        if let Some(fields) = object.as_object_mut() {
            fields.shift_remove("segments");
        }
        merge(
            &mut object,
            &json!({ "status": "ACTIVE", "availability_zones": [], "l2_adjacency": true }),
        );
        if object["router:external"] != true
            && let Some(fields) = object.as_object_mut()
        {
            fields.shift_remove("is_default");
        }
        Ok(self.networks.add(object))
    }

    /// Its subnets go with it, unless a port is left.
    pub(super) fn before_network_goes(&mut self, id: &str) -> Result<(), Box<Answer>> {
        let ports: Vec<&str> = self
            .ports
            .of("network_id", id)
            .map(|port| text(&port["id"]))
            .collect();
        if !ports.is_empty() {
            let text = format!(
                "Unable to complete operation on network {id}. There are one or more ports still in use on the network, id \
                 for these ports is: {}.",
                ports.join(",")
            );
            return Err(refused(409, "NetworkInUse", text));
        }
        let subnets = self.subnets.of("network_id", id);
        let subnets: Vec<String> = subnets
            .map(|subnet| text(&subnet["id"]).to_owned())
            .collect();
        for subnet in subnets {
            self.subnets.remove(&subnet);
        }
        Ok(())
    }

    /// What carries each network, for the administrator.
    pub(super) fn segments(&self, who: &Who) -> Value {
        let seen = self.networks.all().filter(|_| who.admin);
        let segment = |network: &Value| {
            json!({
                "id": network["id"], "network_id": network["id"], "name": null, "description": null,
                "physical_network": network["provider:physical_network"],
                "network_type": network["provider:network_type"],
                "segmentation_id": network["provider:segmentation_id"], "created_at": network["created_at"],
                "updated_at": network["created_at"], "revision_number": 0,
            })
        };
        let more = self.segments.all().filter(|_| who.admin).cloned();
        seen.map(segment).chain(more).collect()
    }
}
