//! The types that a template names, for whoever checks it: schemas, and what the provider has against properties. Nothing outside is
//! reached.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider::{
    Applied, ApplyRequest, CallContext, Diagnostic, Failure, LookUpRequest, Observed, Plan,
    PlanRequest, PropertyPath, Provider, ReadRequest, TypeSchema, Values,
};
use async_trait::async_trait;

use crate::digest::digest;
use crate::known::Known;
use crate::plan::property_path;
use crate::program::{Program, own_name};
use crate::provider::Hosted;
use crate::resource::ABLE;
use crate::said::{complaint, errors, words};
use crate::schema::Schema;
use crate::session::{Place, Sessions};
use crate::typed::{configuration, type_schema};
use crate::value::Value;
use crate::wire::{RawState, UpgradeResourceStateRequest, ValidateConfigRequest};

/// So long a provider may look at the properties of one resource, once it runs.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);

/// Some types of one chosen provider.
pub(crate) struct Types {
    hosted: Arc<Hosted>,
    program: Arc<Program>,
    schemas: Vec<TypeSchema>,
    types: Vec<Arc<Schema>>,
}

impl Types {
    pub(crate) async fn of(
        hosted: Arc<Hosted>,
        program: Arc<Program>,
        names: &[&str],
    ) -> Result<Self, Failure> {
        let usual = hosted.schemas()[0].clone();
        let (mut schemas, mut types) = (Vec::new(), Vec::new());
        for name in names {
            let schema = program.schema(name).await?;
            let schema = schema
                .ok_or_else(|| Failure::refused(format!("{} has no type {name}", program.name)))?;
            let (_, is_data_source) = own_name(name);
            let known = type_schema(name, &schema, is_data_source);
            schemas.push(TypeSchema {
                source: usual.source.clone(),
                may_share_name: usual.may_share_name && !is_data_source,
                // What makes nothing is asked again.
                capabilities: match is_data_source {
                    true => known.capabilities.clone(),
                    false => usual.capabilities.clone(),
                },
                ..known
            });
            types.push(schema);
        }
        Ok(Self {
            hosted,
            program,
            schemas,
            types,
        })
    }

    async fn ask(
        &self,
        (name, is_data_source): (&str, bool),
        schema: &Schema,
        config: &Value,
    ) -> Result<Vec<Diagnostic>, Failure> {
        let config = config.to_wire(&schema.block.implied_type());
        let config = config.map_err(|error| Failure::refused(error.to_string()))?;
        let kind = [u8::from(is_data_source)];
        let said = digest([&kind[..], name.as_bytes(), &config.msgpack]);
        if self.program.has_accepted(&said) {
            return Ok(Vec::new());
        }
        let question = ValidateConfigRequest {
            type_name: name.to_owned(),
            config: Some(config),
            client_capabilities: Some(ABLE),
        };
        let sessions = &self.hosted.sessions;
        let place = Place::of_preview();
        let client = sessions.unconfigured(&place, &self.program).await?;
        let answer = match is_data_source {
            true => client.validate_data_source(&question).await,
            false => client.validate_resource(&question).await,
        };
        let answer = answer.map_err(|error| Failure::refused(error.to_string()))?;
        if errors(&answer.diagnostics).next().is_none() {
            self.program.accepts(said);
        }
        let problems = errors(&answer.diagnostics).map(|said| Diagnostic {
            path: said
                .attribute
                .as_ref()
                .map(property_path)
                .unwrap_or_default(),
            message: words(&crate::wire::Diagnostic {
                attribute: None,
                ..said.clone()
            }),
        });
        Ok(problems.collect())
    }
}

/// A state that was written elsewhere, in the form of the present schema.
pub(crate) async fn upgraded(
    sessions: &Sessions,
    program: &Program,
    type_name: &str,
    known: &Known,
) -> Result<Values, Failure> {
    let refused = |why: String| Failure::refused(format!("{}: {why}", program.name));
    let schema = program.schema(type_name).await?;
    let schema = schema.ok_or_else(|| refused(format!("it has no type {type_name}")))?;
    if known.schema_version > schema.version {
        return Err(refused(
            "a newer release of this provider has written the state: name that one".to_owned(),
        ));
    }
    let client = sessions.unconfigured(&Place::of_preview(), program).await?;
    let request = UpgradeResourceStateRequest {
        type_name: type_name.to_owned(),
        version: known.schema_version,
        raw_state: Some(RawState {
            json: known.attributes.clone().into(),
            ..RawState::default()
        }),
    };
    let answer = client.upgrade_state(&request).await;
    let answer = answer.map_err(|error| refused(error.to_string()))?;
    if let Some(complaint) = complaint(&answer.diagnostics) {
        return Err(refused(complaint));
    }
    let of = schema.block.implied_type();
    let state = Value::from_wire(answer.upgraded_state.as_ref(), &of);
    match state.map_err(|error| refused(error.to_string()))?.to_json() {
        serde_json::Value::Object(values) => Ok(values),
        _ => Err(refused("the state is empty".to_owned())),
    }
}

#[async_trait]
impl Provider for Types {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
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
        let asked = self.ask(own_name(type_name), schema, &config);
        let late = || Failure::refused("it does not answer");
        let asked = tokio::time::timeout(ANSWERS_WITHIN, asked).await;
        match asked.unwrap_or_else(|_| Err(late())) {
            Ok(problems) => problems,
            Err(failure) => {
                // It is asked again before anything is made.
                tracing::warn!(type_name, %failure, "a provider can't say what is wrong");
                Vec::new()
            }
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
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

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        self.hosted.look_up(ctx, request).await
    }
}
