//! `OS::Heat::SoftwareConfig` and its kin: texts that servers are told.
//!
//! Heat stores them and refers to them by an id. Here `get_resource` gives the text itself, which is what a server's `user_data` wants;
//! a deployment gets the attribute `definition`, which has all of it.

use async_trait::async_trait;
use serde_json::{Value, json};

use super::{as_reported, id_of, made_elsewhere, single, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::mime::{Part, message, raw_parts};
use crate::provider::Provider;
use crate::read_values::{from_private, given, optional_text, to_private};
use crate::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, Made, Observed, Plan, PlanRequest,
    ReadRequest, Values,
};
use crate::schema::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, Reference, TypeSchema,
};
use crate::value::as_text;

const SOFTWARE: &str = "OS::Heat::SoftwareConfig";
const CLOUD: &str = "OS::Heat::CloudConfig";
const PARTS: &str = "OS::Heat::MultipartMime";
const STRUCTURED: &str = "OS::Heat::StructuredConfig";
const COMPONENT: &str = "OS::Heat::SoftwareComponent";
const INPUT_TYPES: [&str; 5] = ["String", "Number", "CommaDelimitedList", "Json", "Boolean"];

/// The provider of these types.
pub struct ConfigProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for ConfigProvider {
    fn default() -> Self {
        Self {
            schemas: vec![software(), cloud(), parts(), structured(), component()],
        }
    }
}

fn text(name: &str, description: &str) -> PropertySchema {
    PropertySchema::new(name, &[Kind::String], description)
}

fn group() -> PropertySchema {
    text("group", "Which tool the text is for.").default("Heat::Ungrouped")
}

fn schema(name: &str, description: &str, properties: Vec<PropertySchema>) -> TypeSchema {
    let mut schema = TypeSchema::new(name, description);
    schema.properties = properties;
    // The text escapes or encodes this property, so a search would miss its secrets.
    let source = match name {
        CLOUD => "cloud_config",
        PARTS => "parts",
        COMPONENT => "configs",
        _ => "config",
    };
    schema.attributes = vec![
        AttributeSchema::new("config", Kind::String, "The text.").computed_from(source),
        AttributeSchema::new("definition", Kind::Map, "All of it, for deployments.")
            .computed_from(source),
    ];
    schema.reference = Reference::Attribute("config".to_owned());
    schema.known_elsewhere = true;
    without_outside(&mut schema);
    schema
}

fn software() -> TypeSchema {
    let mut properties = vec![text("config", "The text."), group()];
    properties.extend(variables());
    let description =
        "A script or a configuration, for `user_data` of servers and for deployments.";
    schema(SOFTWARE, description, properties)
}

fn structured() -> TypeSchema {
    let config = PropertySchema::new("config", &[Kind::Map], "The configuration.");
    let mut properties = vec![config, group()];
    properties.extend(variables());
    schema(
        STRUCTURED,
        "A configuration as a map, for deployments.",
        properties,
    )
}

fn component() -> TypeSchema {
    let keys = vec![
        PropertySchema::new("actions", &[Kind::List], "When it is deployed.")
            .default(json!(["CREATE", "UPDATE"])),
        text("config", "The text."),
        text("tool", "Which tool it is for.").required(),
    ];
    let configs = PropertySchema::new("configs", &[Kind::List], "One for each action.")
        .required()
        .nested(Nested::ListOfKeys(keys));
    let mut properties = vec![configs];
    properties.extend(variables());
    schema(
        COMPONENT,
        "Several configurations, one for each action.",
        properties,
    )
}

/// Inputs, outputs and options.
fn variables() -> [PropertySchema; 3] {
    let variable = |more: PropertySchema| {
        Nested::ListOfKeys(vec![
            text("name", "Its name.").required(),
            text("description", "What it is for."),
            text("type", "What it must be.")
                .default("String")
                .words(&INPUT_TYPES),
            more,
        ])
    };
    let default = PropertySchema::new("default", &[Kind::Any], "Its value if none is given.");
    let mut inputs = variable(default);
    if let Nested::ListOfKeys(keys) = &mut inputs {
        let description = "Whether a change of it is told by a replacement.";
        keys.push(
            PropertySchema::new("replace_on_change", &[Kind::Boolean], description).default(false),
        );
        let value = "Its value, if what is deployed brings that along.";
        keys.push(PropertySchema::new("value", &[Kind::Any], value));
    }
    let error = PropertySchema::new(
        "error_output",
        &[Kind::Boolean],
        "Whether it tells of a failure.",
    );
    [
        PropertySchema::new("inputs", &[Kind::List], "Variables that it takes.").nested(inputs),
        PropertySchema::new("outputs", &[Kind::List], "Variables that it gives.")
            .nested(variable(error.default(false))),
        PropertySchema::new("options", &[Kind::Map], "For the tool that it is for."),
    ]
}

fn cloud() -> TypeSchema {
    let config = PropertySchema::new("cloud_config", &[Kind::Map], "What cloud-init is to do.");
    schema(CLOUD, "A configuration for cloud-init.", vec![config])
}

fn parts() -> TypeSchema {
    let keys = vec![
        text("config", "The text.").required(),
        text("filename", "The name of a file that it is kept in."),
        text(
            "type",
            "`multipart` if it has parts already, which are added one by one.",
        )
        .default("text")
        .words(&["text", "multipart"]),
        text(
            "subtype",
            "What kind of text it is, such as `cloud-config` or `x-shellscript`.",
        ),
    ];
    let parts = PropertySchema::new("parts", &[Kind::List], "The texts.")
        .default(json!([]))
        .nested(Nested::ListOfKeys(keys));
    schema(
        PARTS,
        "Several texts for cloud-init in one.",
        vec![parts, group()],
    )
}

/// The text that a resource of this type stands for.
fn config(type_name: &str, properties: &Values) -> Result<String, Failure> {
    match type_name {
        // JSON is YAML, which is what cloud-init reads.
        CLOUD => {
            let config = given(properties, "cloud_config").cloned();
            Ok(format!(
                "#cloud-config\n{}",
                config.unwrap_or_else(|| json!({}))
            ))
        }
        PARTS => {
            let parts = given(properties, "parts").and_then(Value::as_array);
            let mut told = Vec::new();
            for part in parts.into_iter().flatten() {
                add_part(part, &mut told);
            }
            Ok(message(&told))
        }
        STRUCTURED => Ok(given(properties, "config").map_or_else(String::new, Value::to_string)),
        COMPONENT => Ok(given(properties, "configs").map_or_else(String::new, Value::to_string)),
        _ => Ok(optional_text(properties, "config")?.unwrap_or_default()),
    }
}

/// All of it, as a deployment wants it.
fn definition(type_name: &str, properties: &Values, text: &str) -> Value {
    let said = |name: &str, else_: Value| given(properties, name).cloned().unwrap_or(else_);
    let (group, config) = match type_name {
        STRUCTURED => (
            said("group", "Heat::Ungrouped".into()),
            said("config", json!({})),
        ),
        COMPONENT => (
            "component".into(),
            json!({ "configs": said("configs", json!([])) }),
        ),
        _ => (said("group", "Heat::Ungrouped".into()), text.into()),
    };
    json!({
        "group": group,
        "config": config,
        "inputs": said("inputs", json!([])),
        "outputs": said("outputs", json!([])),
        "options": said("options", json!({})),
    })
}

fn add_part(part: &Value, parts: &mut Vec<Part>) {
    let word = |name: &str| part.get(name).and_then(as_text);
    let text = word("config").unwrap_or_default();
    let within = raw_parts(&text).filter(|_| word("type").as_deref() == Some("multipart"));
    match within {
        Some(within) => parts.extend(within.into_iter().map(|part| Part::Whole(part.to_owned()))),
        None => parts.push(Part::Text {
            subtype: word("subtype").unwrap_or_else(|| "plain".to_owned()),
            filename: word("filename"),
            text,
        }),
    }
}

fn attributes(type_name: &str, properties: &Values, config: String) -> Values {
    let mut attributes = single("definition", definition(type_name, properties, &config));
    attributes.insert("config".to_owned(), config.into());
    attributes
}

fn made(physical_id: String, type_name: &str, properties: &Values) -> Result<Applied, Failure> {
    let config = config(type_name, properties)?;
    Ok(Applied::Done(Made {
        physical_id,
        reference_id: Some(config.clone()),
        attributes: attributes(type_name, properties, config),
        private: to_private(&Recorded::of(properties)),
        ..Made::default()
    }))
}

#[async_trait]
impl Provider for ConfigProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let mut plan = match request.prior {
            None => Plan::create(),
            Some(prior) => {
                let mut compared = Comparison::new(&request);
                let schema = self
                    .schemas
                    .iter()
                    .find(|schema| schema.name == request.type_name);
                if let (Some(was), Some(schema)) = (from_private::<Recorded>(prior.private), schema)
                {
                    compared.recorded(&was, schema, request.properties, |_| OnChange::InPlace);
                }
                compared.into_plan()
            }
        };
        if request.unknown.is_empty() {
            let config = config(request.type_name, request.properties)?;
            plan.attributes = attributes(request.type_name, request.properties, config);
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        match request {
            ApplyRequest::Create { properties, .. } => {
                made(id_of(ctx, None), type_name, properties)
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let physical_id = id_of(ctx, Some(prior));
                made(physical_id, type_name, properties)
            }
            ApplyRequest::Delete { .. } => Ok(Applied::Deleted),
        }
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        let config = request
            .prior
            .attributes
            .and_then(|attributes| attributes.get("config"));
        let config = config.and_then(Value::as_str).map(str::to_owned);
        Ok(as_reported(request, config))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(type_name: &str, properties: Value) -> String {
        config(type_name, properties.as_object().expect("a map")).expect("a text")
    }

    #[test]
    fn a_software_config_is_its_text() {
        assert_eq!(
            text_of(
                SOFTWARE,
                json!({"config": "#!/bin/sh\n", "group": "script"})
            ),
            "#!/bin/sh\n"
        );
        assert_eq!(text_of(SOFTWARE, json!({})), "");
    }

    #[test]
    fn a_cloud_config_is_what_cloud_init_reads() {
        let text = text_of(CLOUD, json!({"cloud_config": {"package_upgrade": true}}));
        assert_eq!(text, "#cloud-config\n{\"package_upgrade\":true}");
    }

    #[test]
    fn parts_that_have_parts_are_taken_apart() {
        let inner = text_of(
            PARTS,
            json!({"parts": [{"config": "one"}, {"config": "two"}]}),
        );
        let outer = text_of(
            PARTS,
            json!({"parts": [
                {"config": inner, "type": "multipart"},
                {"config": "three", "subtype": "x-shellscript", "filename": "three.sh"},
            ]}),
        );
        let parts = raw_parts(&outer).expect("parts");
        assert_eq!(parts.len(), 3);
        assert!(parts[2].contains("three.sh"), "{}", parts[2]);
    }
}
