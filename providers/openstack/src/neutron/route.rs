//! Routes that are added to a router: one, or several. Neutron adds and removes them without touching those of others.

use std::collections::BTreeSet;

use anneal_provider::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::joined::{Joined, Joins, TARGET};
use crate::object::Leftovers;
use crate::object::mark::{Mark, known};
use crate::object::row::{Field, Object, ids};
use crate::object::{Call, Kept, ResourceType};
use crate::ordering::comes_after;

const ROUTERS: Collection = Collection::network("routers", "router", "routers");

/// The types of this file.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![Box::new(ExtraRoute), Box::new(Joined(ExtraRouteSet))]
}

const fn row(type_name: &'static str, fields: &'static [Field]) -> Object {
    Object {
        type_name,
        collection: ROUTERS,
        mark: Mark::None,
        status: None,
        fields,
        attributes: &[],
    }
}

const ROUTE: Object = row(
    "OS::Neutron::ExtraRoute",
    &[Field::id_of("router_id", "router_id", Named::Router)],
);
const ROUTES: Object = row(
    "OS::Neutron::ExtraRouteSet",
    &[Field::id_of("router", TARGET, Named::Router)],
);

/// A route in words: where to, and by way of what.
fn told(route: &Value) -> String {
    let text = |key: &str| route[key].as_str().unwrap_or_default().to_owned();
    format!("{} via {}", text("destination"), text("nexthop"))
}

/// Adds or removes one route. To do so again changes nothing.
async fn act(call: &Call<'_>, act: &str, router: &str, route: &str) -> Result<(), Failure> {
    let (destination, nexthop) = route.split_once(" via ").unwrap_or((route, ""));
    let route = json!({ "destination": destination, "nexthop": nexthop });
    let body = json!({ "router": { "routes": [route] } });
    let path = format!("{}/{act}", ROUTERS.of(router));
    let ask = Ask::put(Service::Network, path, &body);
    let answer = call.cloud.ask(call.ctx, ask).await?;
    match act {
        "remove_extraroutes" => answer.found().map(drop),
        _ => answer.done().map(drop),
    }
}

async fn there(call: &Call<'_>, router: &str) -> Result<Option<BTreeSet<String>>, Failure> {
    let router = call.cloud.look(&ROUTERS, router).await?;
    Ok(router.map(|router| {
        let routes = router["routes"].as_array().into_iter().flatten();
        routes.map(told).collect()
    }))
}

async fn router(call: &Call<'_>, properties: &Values, property: &str) -> Result<String, Failure> {
    let called = properties.get(property).cloned().unwrap_or_default();
    let id = ids(call, Named::Router, &called).await?;
    Ok(id.as_str().unwrap_or_default().to_owned())
}

/// A route leads to an address that the router reaches by one of its interfaces.
fn after_interfaces(schema: &mut TypeSchema, property: &'static str) {
    comes_after(
        schema,
        &[
            ("OS::Neutron::RouterInterface", property, "router"),
            ("OS::Neutron::RouterGateway", property, "router_id"),
        ],
    );
}

/// One route. Known as `ROUTER:DESTINATION via NEXTHOP`.
struct ExtraRoute;

#[async_trait]
impl ResourceType for ExtraRoute {
    fn object(&self) -> &Object {
        &ROUTE
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        after_interfaces(schema, "router_id");
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let router = router(call, properties, "router_id").await?;
        let route = told(&Value::Object(properties.clone()));
        act(call, "add_extraroutes", &router, &route).await?;
        Ok(json!({ "id": format!("{router}:{route}") }))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let (router, route) = id.split_once(':').unwrap_or((id, ""));
        act(call, "remove_extraroutes", router, route).await
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, route) = id.split_once(':').unwrap_or((id, ""));
        let routes = there(call, router).await?.unwrap_or_default();
        Ok(routes.contains(route).then(|| json!({ "id": id })))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = known(properties)?;
        let router = router(call, properties, "router_id").await?;
        let id = format!("{router}:{}", told(&Value::Object(properties.clone())));
        Ok(self.look(call, &id).await?.map(|_| id))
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
        // Heat exports `ROUTER:DESTINATION:NEXTHOP`.
        let found = self.find(call, Some(properties)).await?;
        Ok(found.filter(|id| id == given || id.replace(" via ", ":") == given))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}

/// Several routes of one router.
struct ExtraRouteSet;

#[async_trait]
impl Joins for ExtraRouteSet {
    fn object(&self) -> &Object {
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

    async fn wanted(
        &self,
        _call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let routes = properties.get("routes").and_then(Value::as_array);
        Ok(routes.into_iter().flatten().map(told).collect())
    }

    async fn there(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        there(call, target).await
    }

    async fn join(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        act(call, "add_extraroutes", target, one).await
    }

    async fn part(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        act(call, "remove_extraroutes", target, one).await
    }
}
