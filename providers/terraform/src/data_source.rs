//! Data sources: what a provider can tell of things that others have made. Nothing is made, and nothing deleted.
//!
//! They are asked when the resource is made and when its properties change, not in between: a newer image must not replace servers
//! by itself.

use std::sync::Arc;

use anneal_provider::{
    Applied, ApplyRequest, Failure, Found, Made, Observed, Plan, PlanRequest, PlannedAction, Prior,
    PropertyPath, Values, hosted_id,
};
use serde_json::Value as Json;

use crate::resource::secret_attributes;
use crate::said::{complained, complaint, problems, unanswered};
use crate::schema::Schema;
use crate::session::{Session, Sessions};
use crate::typed::configuration;
use crate::value::{Type, Value};
use crate::wire::{ReadDataSourceRequest, ValidateConfigRequest};

/// One data source of a configured provider.
pub(crate) struct DataSource<'a> {
    pub(crate) sessions: &'a Sessions,
    pub(crate) session: Arc<Session>,
    /// As the provider calls it.
    pub(crate) type_name: &'a str,
    pub(crate) schema: Arc<Schema>,
    pub(crate) of: Type,
    pub(crate) instance: &'a str,
}

impl DataSource<'_> {
    pub(crate) fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let action = match request.prior {
            None => PlannedAction::Create,
            Some(prior) if prior.properties == Some(request.properties) => PlannedAction::Nothing,
            Some(prior) => PlannedAction::Update {
                changed: changed(prior.properties, request.properties),
            },
        };
        Ok(Plan {
            action,
            attributes: Values::new(),
        })
    }

    pub(crate) async fn apply(&self, request: ApplyRequest<'_>) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } | ApplyRequest::Update { properties, .. } => {
                self.ask(properties).await.map(Applied::Done)
            }
            ApplyRequest::Delete { .. } => Ok(Applied::Deleted),
        }
    }

    /// What it has said stands, until it is asked again.
    pub(crate) fn observe(&self, prior: Prior<'_>) -> Result<Observed, Failure> {
        let attributes = prior.attributes.cloned().unwrap_or_default();
        Ok(Observed::Present(Box::new(Found {
            made: self.made(attributes),
            as_aimed: true,
            differences: Vec::new(),
        })))
    }

    async fn ask(&self, properties: &Values) -> Result<Made, Failure> {
        let provider = &self.session.program.name;
        let refused = |why: String| Failure::refused(format!("{provider}: {why}"));
        let config = configuration(&self.schema.block, properties, &[])
            .map_err(|found| refused(problems(&found)))?;
        let config = config.to_wire(&self.of);
        let config = Some(config.map_err(|error| refused(error.to_string()))?);
        let question = ValidateConfigRequest {
            type_name: self.type_name.to_owned(),
            config: config.clone(),
            client_capabilities: None,
        };
        let lost = |error| {
            self.sessions.forget(&self.session, &error);
            unanswered(provider, &error)
        };
        let client = &self.session.client;
        let checked = client.validate_data_source(&question).await.map_err(lost)?;
        if let Some(complaint) = complaint(&checked.diagnostics) {
            return Err(refused(complaint));
        }
        let question = ReadDataSourceRequest {
            type_name: self.type_name.to_owned(),
            config,
            client_capabilities: None,
        };
        let answer = client.read_data_source(&question).await.map_err(lost)?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(complained(provider, &complaint));
        }
        let state = Value::from_wire(answer.state.as_ref(), &self.of);
        match state.map_err(|error| refused(error.to_string()))?.to_json() {
            Json::Object(attributes) => Ok(self.made(attributes)),
            _ => Err(refused(format!("{} has said nothing", self.type_name))),
        }
    }

    fn made(&self, attributes: Values) -> Made {
        let id = attributes.get("id").and_then(Json::as_str);
        Made {
            physical_id: hosted_id(id.unwrap_or_default(), self.instance),
            reference_id: id.map(str::to_owned),
            attributes,
            secret_attributes: secret_attributes(&self.schema.block),
            ..Made::default()
        }
    }
}

fn changed(before: Option<&Values>, now: &Values) -> Vec<PropertyPath> {
    let before = |name: &str| before.and_then(|before| before.get(name));
    let changed = now
        .iter()
        .filter(|(name, value)| before(name) != Some(value));
    changed
        .map(|(name, _)| PropertyPath::property(name))
        .collect()
}
