//! `OS::Heat::DeployedServer`: represents a machine that was installed outside the cloud, so that
//! software deployments can target it. The operator copies the `os_collect_config` attribute to the
//! machine's agent.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::internal::{InternalProvider, plan_by_digests};
use super::mark_internal;
use anneal_provider_core::agent;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::name::physical_name;
use anneal_provider_core::read_values::{digest, from_private, optional_text, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, ObjectState, PlanRequest, PlanResponse, Prior, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, TypeSchema,
};
use anneal_provider_core::signal_token::{signal_token, token_digest};

const TRANSPORTS: [&str; 4] = [
    "POLL_SERVER_CFN",
    "POLL_SERVER_HEAT",
    "POLL_TEMP_URL",
    "ZAQAR_MESSAGE",
];

/// The provider of `OS::Heat::DeployedServer`.
pub(super) struct DeployedServerProvider {
    schemas: [TypeSchema; 1],
}

impl Default for DeployedServerProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "OS::Heat::DeployedServer",
            "An existing machine whose agent runs software deployments.",
        );
        let text = |name, description| PropertySchema::new(name, &[Kind::String], description);
        let swift = vec![
            text("container", "The name of the Swift container. Ignored."),
            text("object", "The name of the Swift object. Ignored."),
        ];
        schema.properties = vec![
            text("name", "The name of the server."),
            PropertySchema::new(
                "metadata",
                &[Kind::Map],
                "The server's metadata. Ignored, as in Heat.",
            ),
            text(
                "software_config_transport",
                "Accepted for compatibility with Heat. The server's agent always polls Anneal \
                 for deployments.",
            )
            .default(TRANSPORTS[0])
            .words(&TRANSPORTS),
            PropertySchema::new(
                "deployment_swift_data",
                &[Kind::Map],
                "Ignored, because deployments are not stored in Swift.",
            )
            .default(json!({}))
            .nested(Nested::Keys(swift)),
        ];
        schema.attributes = vec![
            AttributeSchema::new("name", Kind::String, "The name of the server."),
            AttributeSchema::new(
                agent::CONFIG,
                Kind::Map,
                "The configuration for `os-collect-config` on the machine.",
            )
            .secret(),
            AttributeSchema::new(
                agent::TOKEN_DIGEST,
                Kind::String,
                "Digest of the token that the server's agent uses to poll for deployments.",
            ),
        ];
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        Self { schemas: [schema] }
    }
}

/// The stored state of an `OS::Heat::DeployedServer`. The token and the signal URL never change,
/// because the operator has copied both into the configuration of the machine's agent.
#[derive(Serialize, Deserialize)]
struct ServerState {
    applied: PropertyDigests,
    token: String,
    signal_url: String,
}

/// Generates an id that is formatted as a UUID, to resemble the id of a Nova server.
fn generated_id(ctx: &CallContext) -> String {
    let hex = digest(ctx.instance_id.as_bytes());
    let (time, middle, node) = (&hex[..8], &hex[8..12], &hex[18..30]);
    format!("{time}-{middle}-4{}-8{}-{node}", &hex[12..15], &hex[15..18])
}

fn server(
    ctx: &CallContext,
    prior: Prior<'_>,
    properties: &Values,
) -> Result<ObjectState, Failure> {
    let (token, signal_url) = match from_private::<ServerState>(prior.private) {
        Some(state) => (state.token, state.signal_url),
        None => (signal_token(ctx), ctx.signal_url.to_string()),
    };
    let name = optional_text(properties, "name")?.filter(|name| !name.is_empty());
    let attributes = [
        ("name", name.unwrap_or_else(|| physical_name(ctx)).into()),
        (agent::CONFIG, agent::config(&signal_url, &token, &[])),
        (agent::TOKEN_DIGEST, token_digest(&token).into()),
    ];
    let attributes = attributes.map(|(name, value)| (name.to_owned(), value));
    Ok(ObjectState {
        physical_id: prior
            .physical_id
            .map_or_else(|| generated_id(ctx), str::to_owned),
        attributes: attributes.into_iter().collect(),
        private: to_private(&ServerState {
            applied: PropertyDigests::of(properties),
            token,
            signal_url,
        }),
        ..ObjectState::default()
    })
}

#[async_trait]
impl InternalProvider for DeployedServerProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        Ok(plan_by_digests(
            &request,
            &self.schemas[0],
            OnChange::InPlace,
            |state: ServerState| state.applied,
        ))
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                server(ctx, Prior::default(), properties).map(Applied::Done)
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => server(ctx, prior, properties).map(Applied::Done),
            ApplyRequest::Delete { .. } => Ok(Applied::Deleted),
        }
    }

    /// Imports the server under its previous id, with a new token for the agent.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let prior = Prior {
            physical_id: Some(request.physical_id).filter(|id| **id != *ctx.resource),
            ..Prior::default()
        };
        server(ctx, prior, request.properties)
    }
}
