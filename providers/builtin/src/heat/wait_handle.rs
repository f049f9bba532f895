//! Wait condition handles: the URL and token that a server or another external party uses to signal
//! completion. A handle does not know which wait conditions use it.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{from_private, optional_text, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ObjectState, PlanRequest, PlanResponse, PlannedAction,
    Prior, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Kind, OnChange, PropertySchema, Reference, TypeSchema,
};
use anneal_provider_core::signal_token::{SIGNAL_PATH, signal_token};

const HANDLE: &str = "OS::Heat::WaitConditionHandle";
const UPDATE_HANDLE: &str = "OS::Heat::UpdateWaitConditionHandle";
const AWS_HANDLE: &str = "AWS::CloudFormation::WaitConditionHandle";
const TRANSPORT: &str = "signal_transport";
const TOKEN_SIGNAL: &str = "TOKEN_SIGNAL";

/// The provider of `OS::Heat::WaitConditionHandle` and related types.
pub struct WaitHandleProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for WaitHandleProvider {
    fn default() -> Self {
        Self {
            schemas: vec![
                handle(),
                url_handle_schema(UPDATE_HANDLE),
                url_handle_schema(AWS_HANDLE),
            ],
        }
    }
}

fn secret(name: &str, description: &str) -> AttributeSchema {
    AttributeSchema::new(name, Kind::String, description).secret()
}

fn handle() -> TypeSchema {
    let mut schema = TypeSchema::new(
        HANDLE,
        "An endpoint that a server uses to signal a WaitCondition.",
    );
    schema.properties = vec![
        PropertySchema::new(
            TRANSPORT,
            &[Kind::String],
            "How signals are authenticated: with a token in a header, or with a URL that \
             contains the token.",
        )
        .default(TOKEN_SIGNAL)
        .words(&[TOKEN_SIGNAL, "CFN_SIGNAL", "TEMP_URL_SIGNAL"])
        .on_change(OnChange::Replace),
    ];
    schema.attributes = vec![
        secret(
            "curl_cli",
            "A curl command that sends a signal. Append `--data-binary` and the payload.",
        ),
        AttributeSchema::new("endpoint", Kind::String, "The URL to send a signal to."),
        secret("token", "The token to send in the X-Auth-Token header."),
        secret(
            "signal",
            "The details needed to send a signal, as a JSON string.",
        ),
    ];
    schema.takes_signals = true;
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

/// Returns the schema of a handle type whose `get_resource` value is the signal URL, as
/// `cfn-signal` expects.
fn url_handle_schema(name: &str) -> TypeSchema {
    let mut schema = TypeSchema::new(name, "A URL that signals a WaitCondition.");
    schema.attributes = vec![secret("url", "The signal URL.")];
    schema.reference = Reference::Attribute("url".to_owned());
    schema.takes_signals = true;
    schema.renewed = name == UPDATE_HANDLE;
    schema.known_elsewhere = !schema.renewed;
    mark_internal(&mut schema);
    schema
}

#[derive(Serialize, Deserialize)]
struct WaitHandleState {
    token: String,
    /// The cluster URL at creation time. Stored so that URLs already given to servers do not
    /// change.
    base: String,
    made_of: PropertyDigests,
}

impl WaitHandleState {
    fn to_object(
        &self,
        physical_id: String,
        type_name: &str,
        properties: &Values,
    ) -> Result<ObjectState, Failure> {
        let Self { token, base, .. } = self;
        let endpoint = format!("{base}{SIGNAL_PATH}");
        let url = format!("{endpoint}/{token}");
        let (attributes, reference_id) = match type_name {
            HANDLE => (attributes(&endpoint, &url, token, properties)?, None),
            _ => (json!({"url": url, "token": token}), Some(url)),
        };
        Ok(ObjectState {
            physical_id,
            reference_id,
            attributes: attributes.as_object().cloned().unwrap_or_default(),
            // The token is a credential, even for types whose schema does not declare this
            // attribute.
            secret_attributes: vec!["token".to_owned()],
            private: to_private(self),
        })
    }
}

fn attributes(
    endpoint: &str,
    url: &str,
    token: &str,
    properties: &Values,
) -> Result<Value, Failure> {
    const HEADERS: &str = "-H 'Content-Type: application/json' -H 'Accept: application/json'";
    let transport = optional_text(properties, TRANSPORT)?;
    let by_token = transport.is_none_or(|transport| transport == TOKEN_SIGNAL);
    let (curl_cli, signal) = if by_token {
        (
            format!("curl -i -X POST -H 'X-Auth-Token: {token}' {HEADERS} {endpoint}"),
            json!({"endpoint": endpoint, "token": token}),
        )
    } else {
        (
            format!("curl -i -X POST {HEADERS} '{url}'"),
            json!({"alarm_url": url}),
        )
    };
    Ok(json!({
        "curl_cli": curl_cli,
        "endpoint": if by_token { endpoint } else { url },
        "token": token,
        "signal": signal.to_string(),
    }))
}

impl WaitHandleProvider {
    fn schema(&self, type_name: &str) -> &TypeSchema {
        let mut schemas = self.schemas.iter();
        let schema = schemas.find(|schema| schema.name == type_name);
        schema.unwrap_or(&self.schemas[0])
    }
}

#[async_trait]
impl InternalProvider for WaitHandleProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let transport = properties.get(TRANSPORT).and_then(Value::as_str);
        let reason = match transport {
            Some("HEAT_SIGNAL") => {
                "HEAT_SIGNAL is not supported because Anneal does not create Keystone users for \
             signalling"
            }
            Some("ZAQAR_SIGNAL") => {
                "ZAQAR_SIGNAL is not supported because Anneal does not use Zaqar queues"
            }
            _ => return self.schema(type_name).check(properties, unknown),
        };
        vec![Diagnostic {
            path: PropertyPath::property(TRANSPORT),
            message: format!("{reason}; omit this property or use CFN_SIGNAL"),
        }]
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let schema = self.schema(request.type_name);
        let mut plan = plan_by_digests(
            &request,
            schema,
            OnChange::Replace,
            |state: WaitHandleState| state.made_of,
        );
        if schema.renewed && request.prior.is_some() {
            plan.action = PlannedAction::Replace {
                because: Vec::new(),
            };
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        let schema = self.schema(type_name);
        let (prior, properties) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties),
            ApplyRequest::Update {
                prior, properties, ..
            } => (Some(prior), properties),
        };
        if let Some(state) = prior.and_then(|prior| from_private::<WaitHandleState>(prior.private))
        {
            let because = state.made_of.changed(schema, properties);
            if schema.renewed || !because.is_empty() {
                return Ok(Applied::NeedsReplace { because });
            }
            let object = state.to_object(id_of(ctx, prior), type_name, properties)?;
            return Ok(Applied::Done(object));
        }
        let state = WaitHandleState {
            token: signal_token(ctx),
            base: ctx.signal_url.to_string(),
            made_of: PropertyDigests::of(properties),
        };
        let object = state.to_object(id_of(ctx, None), type_name, properties)?;
        Ok(Applied::Done(object))
    }

    fn reference_id(&self, _ctx: &CallContext, prior: Prior<'_>) -> Option<String> {
        prior.attributes?.get("url")?.as_str().map(str::to_owned)
    }
}
