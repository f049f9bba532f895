//! The resource type that links a router to its external network.

use anneal_provider_core::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{ROUTERS, already_linked, id_of, link, require_link_properties, with_id};
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::flow::{link_id, names_only};
use crate::object::descriptor::{Field, TypeDescriptor};
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType};
use crate::ordering::comes_after;

const GATEWAY: TypeDescriptor = link(
    "OS::Neutron::RouterGateway",
    ROUTERS,
    &[
        Field::id_of("router_id", "router_id", ReferenceKind::Router),
        Field::id_of("network", "network_id", ReferenceKind::Network),
    ],
);

/// A router's external gateway. The physical ID is `ROUTER:NETWORK`.
pub(super) struct RouterGateway;

impl RouterGateway {
    async fn put(call: &Call<'_>, router: &str, gateway: Value) -> Result<Value, Failure> {
        let body = json!({ "router": { "external_gateway_info": gateway } });
        let mut response = call
            .send(ServiceRequest::put(
                Service::Network,
                ROUTERS.object_path(router),
                &body,
            ))
            .await?;
        Ok(response["router"].take())
    }
}

#[async_trait]
impl ResourceType for RouterGateway {
    fn descriptor(&self) -> &TypeDescriptor {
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
        let router = id_of(call, properties, "router_id", ReferenceKind::Router).await?;
        let network = id_of(call, properties, "network", ReferenceKind::Network).await?;
        let before = call
            .cloud
            .read(&ROUTERS, &router)
            .await?
            .unwrap_or_default();
        let existing = before["external_gateway_info"]["network_id"].as_str();
        let linked_router = match existing.map(str::to_owned) {
            Some(existing) if existing == network => before,
            Some(other) => {
                return Err(already_linked(format!(
                    "router {router} already has a gateway to network {other}, which this \
                     resource does not manage"
                )));
            }
            None => Self::put(call, &router, json!({ "network_id": network })).await?,
        };
        Ok(with_id(linked_router, format!("{router}:{network}")))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        if self.read(call, id).await?.is_some() {
            let (router, _) = id.split_once(':').unwrap_or((id, ""));
            Self::put(call, router, json!({})).await?;
        }
        Ok(())
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (router, network) = id.split_once(':').unwrap_or((id, ""));
        let found = call.cloud.read(&ROUTERS, router).await?;
        let found = found.filter(|found| found["external_gateway_info"]["network_id"] == network);
        Ok(found.map(|mut found| {
            found["router_id"] = router.into();
            found["network_id"] = network.into();
            with_id(found, id.to_owned())
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_link_properties(properties)?;
        let router = id_of(call, properties, "router_id", ReferenceKind::Router).await?;
        let network = id_of(call, properties, "network", ReferenceKind::Network).await?;
        let id = format!("{router}:{network}");
        Ok(self.read(call, &id).await?.map(|_| id))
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
