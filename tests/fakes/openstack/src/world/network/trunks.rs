//! Trunks, network segments, and atomic updates of a router's extra routes.

use serde_json::{Value, json};

use super::{Network, errors::error_response, kind};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    table::{items, merge, text},
    time::{new_id, now},
};

/// Fails if the trunk is disabled, which prevents its deletion and any change to its subports.
pub(super) fn check_enabled(trunk: &Value) -> Result<(), Box<ApiResponse>> {
    if trunk["admin_state_up"] == false {
        let message = format!("Trunk {} is currently disabled.", text(&trunk["id"]));
        return Err(error_response(409, "TrunkDisabled", message));
    }
    Ok(())
}

impl Network {
    pub(super) fn create_trunk(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let ports = kind("ports").ok_or_else(super::no_route)?;
        self.find(ports, caller, text(&object["port_id"]))?;
        object["status"] = "DOWN".into();
        Ok(self.trunks.add(object))
    }

    /// Fails if `port` is the parent port or a subport of a trunk.
    pub(super) fn check_not_in_trunk(&self, port: &str) -> Result<(), Box<ApiResponse>> {
        for trunk in self.trunks.all() {
            let trunk_id = text(&trunk["id"]);
            if trunk["port_id"] == port {
                let message =
                    format!("Port {port} is currently a parent port for trunk {trunk_id}.");
                return Err(error_response(409, "PortInUseAsTrunkParent", message));
            }
            if items(&trunk["sub_ports"])
                .iter()
                .any(|item| item["port_id"] == port)
            {
                let message = format!("Port {port} is currently a subport for trunk {trunk_id}.");
                return Err(error_response(409, "PortInUseAsSubPort", message));
            }
        }
        Ok(())
    }

    /// Adds subports to a trunk, or removes subports if `adds` is false.
    pub(super) fn update_subports(
        &mut self,
        caller: &Caller,
        id: &str,
        adds: bool,
        spec: &Value,
    ) -> ApiResult {
        let trunks = kind("trunks").ok_or_else(super::no_route)?;
        let mut trunk = self.find(trunks, caller, id)?;
        check_enabled(&trunk)?;
        let mut subports = items(&trunk["sub_ports"]).to_vec();
        for spec in items(&spec["sub_ports"]) {
            let port = text(&spec["port_id"]);
            let at = subports.iter().position(|item| item["port_id"] == port);
            match (adds, at) {
                (true, _) => subports.push(spec.clone()),
                (false, Some(at)) => drop(subports.remove(at)),
                (false, None) => {
                    let message = format!("SubPort {port} on trunk {id} could not be found.");
                    return Err(error_response(404, "SubPortNotFound", message));
                }
            }
        }
        trunk["sub_ports"] = subports.into();
        Ok(ApiResponse::new(200, self.trunks.add(trunk)))
    }

    /// Adds or removes a router's extra routes. Adding an existing route or removing a missing
    /// route is not an error.
    pub(super) fn update_extra_routes(
        &mut self,
        caller: &Caller,
        id: &str,
        adds: bool,
        spec: &Value,
    ) -> ApiResult {
        let routers = kind("routers").ok_or_else(super::no_route)?;
        let router = self.find(routers, caller, id)?;
        let spec = items(&spec["router"]["routes"]);
        let mut routes = items(&router["routes"]).to_vec();
        routes.retain(|route| !spec.contains(route));
        if adds {
            routes.extend_from_slice(spec);
        }
        let mut changed = self.update("routers", caller, id, &json!({ "routes": routes }))?;
        // Add the internal router fields that real Neutron returns only when extra routes are added
        // or removed.
        merge(
            &mut changed,
            &json!({
                "enable_snat": true, "gw_port_id": null, "ha_vr_id": 0, "enable_default_route_ecmp": false,
                "enable_default_route_bfd": false,
            }),
        );
        ok_response("router", changed)
    }
}

/// Handles segment requests. Only segments added after a network's creation can be updated or
/// deleted.
pub(super) fn handle_segments(
    network: &mut Network,
    request: &ApiRequest,
    path: &[&str],
) -> ApiResult {
    let missing = |id: &str| {
        error_response(
            404,
            "SegmentNotFound",
            format!("Segment {id} could not be found."),
        )
    };
    let all = network.segments(&request.caller);
    let spec = &request.body["segment"];
    match (request.method.as_str(), path) {
        ("GET", []) => {
            let network_id = request.query_param("network_id");
            let requested: Vec<&str> = request
                .query
                .iter()
                .filter(|(name, _)| name == "id")
                .map(|(_, id)| id.as_str())
                .collect();
            let is_match = |segment: &&Value| {
                network_id.is_none_or(|network_id| segment["network_id"] == network_id)
                    && (requested.is_empty() || requested.contains(&text(&segment["id"])))
                    && request
                        .query_param("name")
                        .is_none_or(|name| segment["name"] == name)
                    && request.query_param("marker").is_none()
            };
            ok_response(
                "segments",
                items(&all)
                    .iter()
                    .filter(is_match)
                    .cloned()
                    .collect::<Value>(),
            )
        }
        ("POST", []) => {
            let mut created = json!({ "name": null, "description": "", "physical_network": null, "segmentation_id": 2000 });
            merge(&mut created, spec);
            let time = now();
            merge(
                &mut created,
                &json!({ "id": new_id(), "created_at": time, "updated_at": time, "revision_number": 0 }),
            );
            crate::api::json_response(201, "segment", network.segments.add(created))
        }
        (method, [id]) => match (method, network.segments.get(id).cloned()) {
            ("GET", _) => match items(&all).iter().find(|item| item["id"] == *id) {
                Some(segment) => ok_response("segment", segment.clone()),
                None => Err(missing(id)),
            },
            (_, None) => Err(missing(id)),
            ("PUT", Some(mut segment)) => {
                merge(&mut segment, spec);
                let count = segment["revision_number"].as_u64().unwrap_or_default();
                segment["revision_number"] = (count + 1).into();
                ok_response("segment", network.segments.add(segment))
            }
            (_, Some(_)) => {
                network.segments.remove(id);
                Ok(ApiResponse::empty(204))
            }
        },
        _ => Err(super::no_route()),
    }
}
