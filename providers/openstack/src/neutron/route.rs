//! `OS::Neutron::ExtraRoute` and `OS::Neutron::ExtraRouteSet`: static routes on a router.
//!
//! Neutron adds and removes these routes without affecting the router's other routes.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::link_set::{LinkSet, LinkSetType, TARGET};
use crate::object::Leftovers;
use crate::object::descriptor::{Field, TypeDescriptor, resolve_ids};
use crate::object::tag::{TagLocation, require_properties};
use crate::object::{Call, ObjectRecord, ResourceType};
use crate::ordering::comes_after;

const ROUTERS: Collection = Collection::network("routers", "router", "routers");

/// Returns the route resource types.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![Box::new(ExtraRoute), Box::new(LinkSetType(ExtraRouteSet))]
}

const fn row(type_name: &'static str, fields: &'static [Field]) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection: ROUTERS,
        tag: TagLocation::None,
        status: None,
        fields,
        attributes: &[],
    }
}

const ROUTE: TypeDescriptor = row(
    "OS::Neutron::ExtraRoute",
    &[Field::id_of(
        "router_id",
        "router_id",
        ReferenceKind::Router,
    )],
);
const ROUTES: TypeDescriptor = row(
    "OS::Neutron::ExtraRouteSet",
    &[Field::id_of("router", TARGET, ReferenceKind::Router)],
);

/// Formats a route as `DESTINATION via NEXTHOP`.
fn format_route(route: &Value) -> String {
    let text = |key: &str| route[key].as_str().unwrap_or_default().to_owned();
    format!("{} via {}", text("destination"), text("nexthop"))
}

/// Adds or removes a route. Both operations are idempotent.
async fn send_action(call: &Call<'_>, act: &str, router: &str, route: &str) -> Result<(), Failure> {
    let (destination, nexthop) = route.split_once(" via ").unwrap_or((route, ""));
    let route = json!({ "destination": destination, "nexthop": nexthop });
    let body = json!({ "router": { "routes": [route] } });
    let path = format!("{}/{act}", ROUTERS.object_path(router));
    let request = ServiceRequest::put(Service::Network, path, &body);
    let response = call.cloud.execute(call.ctx, request).await?;
    match act {
        "remove_extraroutes" => response.into_optional_body().map(drop),
        _ => response.into_body().map(drop),
    }
}

async fn existing_routes(
    call: &Call<'_>,
    router: &str,
) -> Result<Option<BTreeSet<String>>, Failure> {
    let router = call.cloud.read(&ROUTERS, router).await?;
    Ok(router.map(|router| {
        let routes = router["routes"].as_array().into_iter().flatten();
        routes.map(format_route).collect()
    }))
}

async fn router(call: &Call<'_>, properties: &Values, property: &str) -> Result<String, Failure> {
    let reference = properties.get(property).cloned().unwrap_or_default();
    let id = resolve_ids(call, ReferenceKind::Router, &reference).await?;
    Ok(id.as_str().unwrap_or_default().to_owned())
}

/// Makes routes depend on the router's interfaces and gateway, because the next hop must be
/// reachable through them.
fn after_interfaces(schema: &mut TypeSchema, property: &'static str) {
    comes_after(
        schema,
        &[
            ("OS::Neutron::RouterInterface", property, "router"),
            ("OS::Neutron::RouterGateway", property, "router_id"),
        ],
    );
}

/// A single route. The physical ID is `ROUTER:DESTINATION via NEXTHOP`.
struct ExtraRoute;

#[async_trait]
impl ResourceType for ExtraRoute {
    fn descriptor(&self) -> &TypeDescriptor {
        &ROUTE
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        after_interfaces(schema, "router_id");
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let router = router(call, properties, "router_id").await?;
        let route = format_route(&Value::Object(properties.clone()));
        send_action(call, "add_extraroutes", &router, &route).await?;
        Ok(json!({ "id": format!("{router}:{route}") }))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let (router, route) = id.split_once(':').unwrap_or((id, ""));
        send_action(call, "remove_extraroutes", router, route).await
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, route) = id.split_once(':').unwrap_or((id, ""));
        let routes = existing_routes(call, router).await?.unwrap_or_default();
        Ok(routes.contains(route).then(|| json!({ "id": id })))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_properties(properties)?;
        let router = router(call, properties, "router_id").await?;
        let id = format!(
            "{router}:{}",
            format_route(&Value::Object(properties.clone()))
        );
        Ok(self.read(call, &id).await?.map(|_| id))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.replace(" via ", ":") == given
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // Accept the ID either in Anneal's format, `ROUTER:DESTINATION via NEXTHOP`, or as Heat
        // exports it, `ROUTER:DESTINATION:NEXTHOP`.
        let found = self.find(call, Some(properties)).await?;
        Ok(found.filter(|id| id == given || id.replace(" via ", ":") == given))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}

/// `OS::Neutron::ExtraRouteSet`: several static routes on a router, managed as a single resource.
struct ExtraRouteSet;

#[async_trait]
impl LinkSet for ExtraRouteSet {
    fn descriptor(&self) -> &TypeDescriptor {
        &ROUTES
    }

    fn property(&self) -> &'static str {
        "routes"
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        after_interfaces(schema, "router");
    }

    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        router(call, properties, "router").await
    }

    async fn declared_links(
        &self,
        _call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let routes = properties.get("routes").and_then(Value::as_array);
        Ok(routes.into_iter().flatten().map(format_route).collect())
    }

    async fn existing_links(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        existing_routes(call, target).await
    }

    async fn add_link(&self, call: &Call<'_>, target: &str, route: &str) -> Result<(), Failure> {
        send_action(call, "add_extraroutes", target, route).await
    }

    async fn remove_link(&self, call: &Call<'_>, target: &str, route: &str) -> Result<(), Failure> {
        send_action(call, "remove_extraroutes", target, route).await
    }
}
