//! Trunks, segments, and what is said of routers' routes one by one.

use serde_json::{Value, json};

use super::{Network, kind, refusal::refused};
use crate::{
    call::{Answer, Call, Outcome, Who, told},
    table::{items, merge, text},
    time::{new_id, now},
};

impl Network {
    pub(super) fn create_trunk(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let ports = kind("ports").ok_or_else(super::nothing_there)?;
        self.find(ports, who, text(&object["port_id"]))?;
        object["status"] = "DOWN".into();
        Ok(self.trunks.add(object))
    }

    /// Refuses to delete a port that carries others, or is carried.
    pub(super) fn check_untrunked(&self, port: &str) -> Result<(), Box<Answer>> {
        for trunk in self.trunks.all() {
            let trunk_id = text(&trunk["id"]);
            if trunk["port_id"] == port {
                let message =
                    format!("Port {port} is currently a parent port for trunk {trunk_id}.");
                return Err(refused(409, "PortInUseAsTrunkParent", message));
            }
            if items(&trunk["sub_ports"])
                .iter()
                .any(|one| one["port_id"] == port)
            {
                let message = format!("Port {port} is currently a subport for trunk {trunk_id}.");
                return Err(refused(409, "PortInUseAsSubPort", message));
            }
        }
        Ok(())
    }

    /// Adds ports to a trunk, or takes them from it.
    pub(super) fn sub_ports(&mut self, who: &Who, id: &str, adds: bool, said: &Value) -> Outcome {
        let trunks = kind("trunks").ok_or_else(super::nothing_there)?;
        let mut trunk = self.find(trunks, who, id)?;
        let mut there = items(&trunk["sub_ports"]).to_vec();
        for said in items(&said["sub_ports"]) {
            let port = text(&said["port_id"]);
            let at = there.iter().position(|one| one["port_id"] == port);
            match (adds, at) {
                (true, _) => there.push(said.clone()),
                (false, Some(at)) => drop(there.remove(at)),
                (false, None) => {
                    let message = format!("SubPort {port} on trunk {id} could not be found.");
                    return Err(refused(404, "SubPortNotFound", message));
                }
            }
        }
        trunk["sub_ports"] = there.into();
        Ok(Answer::new(200, self.trunks.add(trunk)))
    }

    /// Adds routes to a router, or takes them from it: those that are there, or gone, change nothing.
    pub(super) fn extra_routes(
        &mut self,
        who: &Who,
        id: &str,
        adds: bool,
        said: &Value,
    ) -> Outcome {
        let routers = kind("routers").ok_or_else(super::nothing_there)?;
        let router = self.find(routers, who, id)?;
        let said = items(&said["router"]["routes"]);
        let mut routes = items(&router["routes"]).to_vec();
        routes.retain(|route| !said.contains(route));
        if adds {
            routes.extend_from_slice(said);
        }
        let mut changed = self.update("routers", who, id, &json!({ "routes": routes }))?;
        // Only this call tells all that Neutron keeps of a router.
        merge(
            &mut changed,
            &json!({
                "enable_snat": true, "gw_port_id": null, "ha_vr_id": 0, "enable_default_route_ecmp": false,
                "enable_default_route_bfd": false,
            }),
        );
        told("router", changed)
    }
}

/// Segments beyond the one that every network has.
pub(super) fn segments(network: &mut Network, call: &Call, path: &[&str]) -> Outcome {
    let missing = |id: &str| {
        refused(
            404,
            "SegmentNotFound",
            format!("Segment {id} could not be found."),
        )
    };
    let all = network.segments(&call.who);
    let said = &call.body["segment"];
    match (call.method.as_str(), path) {
        ("GET", []) => {
            let of = call.asked("network_id");
            let asked: Vec<&str> = call
                .query
                .iter()
                .filter(|(name, _)| name == "id")
                .map(|(_, id)| id.as_str())
                .collect();
            let fits = |segment: &&Value| {
                of.is_none_or(|of| segment["network_id"] == of)
                    && (asked.is_empty() || asked.contains(&text(&segment["id"])))
                    && call
                        .asked("name")
                        .is_none_or(|name| segment["name"] == name)
                    && call.asked("marker").is_none()
            };
            told(
                "segments",
                items(&all).iter().filter(fits).cloned().collect::<Value>(),
            )
        }
        ("POST", []) => {
            let mut made = json!({ "name": null, "description": "", "physical_network": null, "segmentation_id": 2000 });
            merge(&mut made, said);
            let time = now();
            merge(
                &mut made,
                &json!({ "id": new_id(), "created_at": time, "updated_at": time, "revision_number": 0 }),
            );
            crate::call::answered(201, "segment", network.segments.add(made))
        }
        (method, [id]) => match (method, network.segments.get(id).cloned()) {
            ("GET", _) => match items(&all).iter().find(|one| one["id"] == *id) {
                Some(segment) => told("segment", segment.clone()),
                None => Err(missing(id)),
            },
            (_, None) => Err(missing(id)),
            ("PUT", Some(mut segment)) => {
                merge(&mut segment, said);
                let count = segment["revision_number"].as_u64().unwrap_or_default();
                segment["revision_number"] = (count + 1).into();
                told("segment", network.segments.add(segment))
            }
            (_, Some(_)) => {
                network.segments.remove(id);
                Ok(Answer::empty(204))
            }
        },
        _ => Err(super::nothing_there()),
    }
}
