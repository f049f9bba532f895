//! Supplies schemas and property validation for the plugin types that a template uses. Validation
//! uses an unconfigured plugin and contacts no remote API.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::{
    AcceptRequest, Accepted, Applied, ApplyRequest, CallContext, Diagnostic, Failure,
    LookUpRequest, Observed, PlanRequest, PlanResponse, PropertyPath, Provider, ReadRequest,
    Sandbox, TypeSchema, Values,
};
use async_trait::async_trait;

use super::reuse::ReusedConnection;
use crate::client::Client;
use crate::diagnostics::{errors, format_diagnostic};
use crate::digest::digest;
use crate::installed::{InstalledPlugin, split_type_name};
use crate::plan::property_path;
use crate::portable::PortableState;
use crate::provider::{PluginProvider, describe_type};
use crate::relative_paths;
use crate::resource::CLIENT_CAPABILITIES;
use crate::schema::Schema;
use crate::session::CallEnvironment;
use crate::typed::configuration;
use crate::value::{Value, ValueExt as _};
use crate::wire::ValidateConfigRequest;

/// Timeout for validating the properties of a single resource.
const VALIDATE_TIMEOUT: Duration = Duration::from_secs(60);

/// The schemas of the resource types that a template uses from a single provider plugin, and the
/// connection for validating their properties.
pub(crate) struct PluginTypes {
    hosted: Arc<PluginProvider>,
    program: Arc<InstalledPlugin>,
    schemas: Vec<TypeSchema>,
    types: Vec<Arc<Schema>>,
    /// The sandbox (Unix user and environment) in which `program` was loaded. The validation
    /// results that `program` caches are valid for this sandbox.
    sandbox: Sandbox,
    connection: ReusedConnection<Client>,
}

impl PluginTypes {
    pub(crate) async fn load(
        hosted: Arc<PluginProvider>,
        program: Arc<InstalledPlugin>,
        names: &[&str],
    ) -> Result<Self, Failure> {
        let (mut schemas, mut types) = (Vec::new(), Vec::new());
        for name in names {
            let schema = program.schema(name)?;
            let schema = schema.ok_or_else(|| {
                Failure::refused(format!("provider {} has no type {name}", program.name))
            })?;
            schemas.push(describe_type(name, &schema));
            types.push(schema);
        }
        Ok(Self {
            hosted,
            program,
            schemas,
            types,
            sandbox: Sandbox::current(),
            connection: ReusedConnection::new(),
        })
    }

    async fn validate_config(
        &self,
        (name, is_data_source): (&str, bool),
        schema: &Schema,
        config: &Value,
    ) -> Result<Vec<Diagnostic>, Failure> {
        let config = config.to_wire(&schema.block.implied_type());
        let config = config.map_err(|error| Failure::refused(error.to_string()))?;
        let kind = [u8::from(is_data_source)];
        let diagnostic = digest([&kind[..], name.as_bytes(), &config.msgpack]);
        if self.program.validated.contains(&diagnostic) {
            return Ok(Vec::new());
        }
        let request = ValidateConfigRequest {
            type_name: name.to_owned(),
            config: Some(config),
            client_capabilities: Some(CLIENT_CAPABILITIES),
        };
        let sessions = &self.hosted.sessions;
        let place = self.sandbox.sync_scope(CallEnvironment::for_preview);
        let request = &request;
        let validate = |client: Client| async move {
            let response = if is_data_source {
                client.validate_data_source(request).await
            } else {
                client.validate_resource(request).await
            };
            response.map_err(|error| Failure::refused(error.to_string()))
        };
        let connect = sessions.unconfigured(&place, &self.program);
        let response = self.connection.send(connect, validate).await?;
        if errors(&response.diagnostics).next().is_none() {
            self.program.validated.insert(diagnostic);
        }
        let problems = errors(&response.diagnostics).map(|diagnostic| Diagnostic {
            path: diagnostic
                .attribute
                .as_ref()
                .map(property_path)
                .unwrap_or_default(),
            message: self
                .sandbox
                .mask(&format_diagnostic(&crate::wire::Diagnostic {
                    attribute: None,
                    ..diagnostic.clone()
                })),
        });
        Ok(problems.collect())
    }
}

#[async_trait]
impl Provider for PluginTypes {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn handed_on(&self, private: &[u8]) -> Option<serde_json::Value> {
        serde_json::to_value(PortableState::from_private(private)?).ok()
    }

    fn identity(&self, known: &[u8]) -> String {
        PortableState::distinguishing_key_of(known)
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let at = self.schemas.iter().position(|it| it.name == type_name);
        let Some(schema) = at.map(|at| &self.types[at]) else {
            return Vec::new();
        };
        let config = match configuration(&schema.block, properties, unknown) {
            Ok(config) => config,
            Err(problems) => return problems,
        };
        let relative = relative_paths::errors(type_name, properties);
        if !relative.is_empty() {
            return relative;
        }
        let validation = self.validate_config(split_type_name(type_name), schema, &config);
        let timed_out = || Failure::refused("the provider did not respond in time");
        let validation = tokio::time::timeout(VALIDATE_TIMEOUT, validation).await;
        match validation.unwrap_or_else(|_| Err(timed_out())) {
            Ok(problems) => problems,
            Err(failure) => {
                // The plugin could not validate the properties, so log a warning and report no
                // problems. This is safe because the properties are validated again before any
                // change is applied.
                let failure = self.sandbox.mask(&failure.message);
                tracing::warn!(type_name, %failure, "skipping validation: the provider is unavailable");
                Vec::new()
            }
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        self.hosted.plan(request).await
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        self.hosted.apply(ctx, request).await
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.hosted.read(ctx, request).await
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        self.hosted.accept_changes(ctx, request).await
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        self.hosted.look_up(ctx, request).await
    }
}
