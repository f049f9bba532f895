//! Handles: what servers and others outside are given to say that something is done. Knows nothing of who waits for that.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{as_reported, id_of, made_elsewhere, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::path::PropertyPath;
use crate::provider::Provider;
use crate::read_values::{from_private, optional_text, to_private};
use crate::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, LookUpRequest, Made, Observed, Plan,
    PlanRequest, PlannedAction, ReadRequest, Values,
};
use crate::schema::{AttributeSchema, Kind, OnChange, PropertySchema, Reference, TypeSchema};
use crate::signal_token::{SIGNAL_PATH, signal_token};

const HANDLE: &str = "OS::Heat::WaitConditionHandle";
const RENEWED: &str = "OS::Heat::UpdateWaitConditionHandle";
const AWS_HANDLE: &str = "AWS::CloudFormation::WaitConditionHandle";
const TRANSPORT: &str = "signal_transport";
const TOKEN_SIGNAL: &str = "TOKEN_SIGNAL";

/// The provider of handles.
pub struct WaitHandleProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for WaitHandleProvider {
    fn default() -> Self {
        Self {
            schemas: vec![handle(), by_url(RENEWED), by_url(AWS_HANDLE)],
        }
    }
}

fn secret(name: &str, description: &str) -> AttributeSchema {
    AttributeSchema::new(name, Kind::String, description).secret()
}

fn handle() -> TypeSchema {
    let mut schema = TypeSchema::new(
        HANDLE,
        "What a server is given to signal that it is ready, for a WaitCondition.",
    );
    schema.properties = vec![
        PropertySchema::new(
            TRANSPORT,
            &[Kind::String],
            "How it is signalled: with a token in a header, or at a URL that says all.",
        )
        .default(TOKEN_SIGNAL)
        .words(&[TOKEN_SIGNAL, "CFN_SIGNAL", "TEMP_URL_SIGNAL"])
        .on_change(OnChange::Replace),
    ];
    schema.attributes = vec![
        secret(
            "curl_cli",
            "The command that signals it; `--data-binary` and what is to be told come after it.",
        ),
        AttributeSchema::new("endpoint", Kind::String, "The URL to send a signal to."),
        secret("token", "What goes into the header X-Auth-Token there."),
        secret("signal", "All of that as JSON text."),
    ];
    schema.takes_signals = true;
    schema.known_elsewhere = true;
    without_outside(&mut schema);
    schema
}

/// `get_resource` gives the URL, as `cfn-signal` wants it.
fn by_url(name: &str) -> TypeSchema {
    let mut schema = TypeSchema::new(name, "The URL at which a WaitCondition is signalled.");
    schema.attributes = vec![secret("url", "The URL.")];
    schema.reference = Reference::Attribute("url".to_owned());
    schema.takes_signals = true;
    schema.renewed = name == RENEWED;
    schema.known_elsewhere = !schema.renewed;
    without_outside(&mut schema);
    schema
}

#[derive(Serialize, Deserialize)]
struct Kept {
    token: String,
    /// Where the cluster was reached when it was made: what was handed out goes on to hold.
    base: String,
    made_of: Recorded,
}

impl Kept {
    fn made(
        &self,
        physical_id: String,
        type_name: &str,
        properties: &Values,
    ) -> Result<Made, Failure> {
        let Self { token, base, .. } = self;
        let endpoint = format!("{base}{SIGNAL_PATH}");
        let url = format!("{endpoint}/{token}");
        let (attributes, reference_id) = match type_name {
            HANDLE => (attributes(&endpoint, &url, token, properties)?, None),
            _ => (json!({"url": url, "token": token}), Some(url)),
        };
        Ok(Made {
            physical_id,
            reference_id,
            attributes: attributes.as_object().cloned().unwrap_or_default(),
            // What others are given is secret in whatever form.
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
    let (curl_cli, signal) = match by_token {
        true => (
            format!("curl -i -X POST -H 'X-Auth-Token: {token}' {HEADERS} {endpoint}"),
            json!({"endpoint": endpoint, "token": token}),
        ),
        false => (
            format!("curl -i -X POST {HEADERS} '{url}'"),
            json!({"alarm_url": url}),
        ),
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
impl Provider for WaitHandleProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let transport = properties.get(TRANSPORT).and_then(Value::as_str);
        let why = match transport {
            Some("HEAT_SIGNAL") => "there are no users of Keystone's to signal as",
            Some("ZAQAR_SIGNAL") => "there are no queues of Zaqar's",
            _ => return self.schema(type_name).check(properties, unknown),
        };
        vec![Diagnostic {
            path: PropertyPath::property(TRANSPORT),
            message: format!("{why}: leave it out, or say CFN_SIGNAL"),
        }]
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut compared = Comparison::new(&request);
        let schema = self.schema(request.type_name);
        if let Some(kept) = from_private::<Kept>(prior.private) {
            compared.recorded(&kept.made_of, schema, request.properties, |_| {
                OnChange::Replace
            });
        }
        let mut plan = compared.into_plan();
        if schema.renewed {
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
        if let Some(kept) = prior.and_then(|prior| from_private::<Kept>(prior.private)) {
            let because = kept.made_of.changed(schema, properties);
            if schema.renewed || !because.is_empty() {
                return Ok(Applied::NeedsReplace { because });
            }
            let made = kept.made(id_of(ctx, prior), type_name, properties)?;
            return Ok(Applied::Done(made));
        }
        let kept = Kept {
            token: signal_token(ctx),
            base: ctx.signal_url.to_string(),
            made_of: Recorded::of(properties),
        };
        let made = kept.made(id_of(ctx, None), type_name, properties)?;
        Ok(Applied::Done(made))
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        let attributes = request.prior.attributes;
        let url = attributes.and_then(|attributes| attributes.get("url"));
        let url = url.and_then(Value::as_str).map(str::to_owned);
        Ok(as_reported(request, url))
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        made_elsewhere(self, ctx, request).await
    }
}
