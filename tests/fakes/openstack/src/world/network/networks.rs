//! Neutron's networks API.

use serde_json::{Value, json};

use super::{Network, errors::error_response};
use crate::{
    api::{ApiResponse, Caller},
    table::{items, merge, text},
};

/// The encapsulation overhead of Geneve, the default network type, in bytes.
const GENEVE_OVERHEAD: u64 = 58;

/// Rejects any availability zone hint, because the fake has no zone with network agents.
pub(super) fn reject_zone_hints(object: &Value) -> Result<(), Box<ApiResponse>> {
    match items(&object["availability_zone_hints"]) {
        [] => Ok(()),
        [zone, ..] => {
            let text = format!("AvailabilityZone {} could not be found.", text(zone));
            Err(error_response(404, "AvailabilityZoneNotFound", text))
        }
    }
}

impl Network {
    pub(super) fn create_network(&mut self, mut object: Value) -> Result<Value, Box<ApiResponse>> {
        if object["provider:network_type"].is_null() {
            self.last_segmentation_id += 1;
            merge(
                &mut object,
                &json!({ "provider:network_type": "geneve", "provider:segmentation_id": self.last_segmentation_id }),
            );
        }
        let flat = ["flat", "vlan"].contains(&text(&object["provider:network_type"]));

        let max_mtu = if flat { 1500 } else { 1500 - GENEVE_OVERHEAD };
        if object["mtu"] == 0 {
            object["mtu"] = max_mtu.into();
        }
        if object["mtu"].as_u64() > Some(max_mtu) {
            let text = format!(
                "Invalid input for operation: Requested MTU is too big, maximum is {max_mtu}."
            );
            return Err(error_response(400, "InvalidInput", text));
        }
        reject_zone_hints(&object)?;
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

    /// Deletes a network's subnets, or fails if the network still has ports.
    pub(super) fn before_delete_network(&mut self, id: &str) -> Result<(), Box<ApiResponse>> {
        let ports: Vec<&str> = self
            .ports
            .filter_by("network_id", id)
            .map(|port| text(&port["id"]))
            .collect();
        if !ports.is_empty() {
            let text = format!(
                "Unable to complete operation on network {id}. There are one or more ports still in use on the network, id \
                 for these ports is: {}.",
                ports.join(",")
            );
            return Err(error_response(409, "NetworkInUse", text));
        }
        let subnets = self.subnets.filter_by("network_id", id);
        let subnets: Vec<String> = subnets
            .map(|subnet| text(&subnet["id"]).to_owned())
            .collect();
        for subnet in subnets {
            self.subnets.remove(&subnet);
        }
        Ok(())
    }

    /// Returns the segments of all networks. The list is empty unless the caller is an
    /// administrator.
    pub(super) fn segments(&self, caller: &Caller) -> Value {
        let visible_networks = self.networks.all().filter(|_| caller.admin);
        let segment = |network: &Value| {
            json!({
                "id": network["id"], "network_id": network["id"], "name": null, "description": null,
                "physical_network": network["provider:physical_network"],
                "network_type": network["provider:network_type"],
                "segmentation_id": network["provider:segmentation_id"], "created_at": network["created_at"],
                "updated_at": network["created_at"], "revision_number": 0,
            })
        };
        let extra = self.segments.all().filter(|_| caller.admin).cloned();
        visible_networks.map(segment).chain(extra).collect()
    }
}
