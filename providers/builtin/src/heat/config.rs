//! `OS::Heat::SoftwareConfig` and related types: scripts and configuration for servers.
//!
//! Heat stores a config and refers to it by id. In Anneal, `get_resource` returns the config text,
//! which can be passed directly to a server's `user_data`. Deployments receive the full config
//! through the `definition` attribute.

use async_trait::async_trait;
use serde_json::{Value, json};

use super::internal::InternalProvider;
use super::{id_of, mark_internal, single_attribute};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::{Comparison, PropertyDigests};
use anneal_provider_core::failure::Failure;
use anneal_provider_core::mime::{Part, message, raw_parts};
use anneal_provider_core::read_values::{from_private, given, optional_text, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ObjectState, PlanRequest, PlanResponse, Prior, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, Reference, TypeSchema,
};
use anneal_provider_core::value::as_text;

const SOFTWARE: &str = "OS::Heat::SoftwareConfig";
const CLOUD: &str = "OS::Heat::CloudConfig";
const PARTS: &str = "OS::Heat::MultipartMime";
const STRUCTURED: &str = "OS::Heat::StructuredConfig";
const COMPONENT: &str = "OS::Heat::SoftwareComponent";
const INPUT_TYPES: [&str; 5] = ["String", "Number", "CommaDelimitedList", "Json", "Boolean"];

/// The provider of `OS::Heat::SoftwareConfig` and related config types.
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
    text(
        "group",
        "The configuration tool that processes this config.",
    )
    .default("Heat::Ungrouped")
}

fn schema(name: &str, description: &str, properties: Vec<PropertySchema>) -> TypeSchema {
    let mut schema = TypeSchema::new(name, description);
    schema.properties = properties;
    // Declare which property the attributes are computed from, so that Anneal knows when they
    // contain a secret. Searching the attributes for known secrets would not work, because
    // rendering escapes or encodes them.
    let source = match name {
        CLOUD => "cloud_config",
        PARTS => "parts",
        COMPONENT => "configs",
        _ => "config",
    };
    schema.attributes = vec![
        AttributeSchema::new("config", Kind::String, "The config text.").computed_from(source),
        AttributeSchema::new(
            "definition",
            Kind::Map,
            "The full config, including inputs and outputs, for deployments.",
        )
        .computed_from(source),
    ];
    schema.reference = Reference::Attribute("config".to_owned());
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

fn software() -> TypeSchema {
    let mut properties = vec![text("config", "The config text."), group()];
    properties.extend(variables());
    let description = "A script or configuration for a server's `user_data` or for a deployment.";
    schema(SOFTWARE, description, properties)
}

fn structured() -> TypeSchema {
    let config = PropertySchema::new("config", &[Kind::Map], "The configuration.");
    let mut properties = vec![config, group()];
    properties.extend(variables());
    schema(
        STRUCTURED,
        "A software configuration written as a map. Apply it to a server with \
         OS::Heat::StructuredDeployment.",
        properties,
    )
}

fn component() -> TypeSchema {
    let keys = vec![
        PropertySchema::new(
            "actions",
            &[Kind::List],
            "The lifecycle actions that trigger this config.",
        )
        .default(json!(["CREATE", "UPDATE"])),
        text("config", "The config text."),
        text("tool", "The configuration tool that processes this config.").required(),
    ];
    let configs = PropertySchema::new(
        "configs",
        &[Kind::List],
        "The configs, one per lifecycle action.",
    )
    .required()
    .nested(Nested::ListOfKeys(keys));
    let mut properties = vec![configs];
    properties.extend(variables());
    schema(
        COMPONENT,
        "A set of configs, one per lifecycle action.",
        properties,
    )
}

/// Returns the schemas of the `inputs`, `outputs` and `options` properties.
fn variables() -> [PropertySchema; 3] {
    let variable = |more: PropertySchema| {
        Nested::ListOfKeys(vec![
            text("name", "The variable name.").required(),
            text("description", "A description of the variable."),
            text("type", "The type of the value.")
                .default("String")
                .words(&INPUT_TYPES),
            more,
        ])
    };
    let default = PropertySchema::new(
        "default",
        &[Kind::Any],
        "The value to use if the deployment provides none.",
    );
    let mut inputs = variable(default);
    if let Nested::ListOfKeys(keys) = &mut inputs {
        let description = "Whether changing this input should replace the deployment.";
        keys.push(
            PropertySchema::new("replace_on_change", &[Kind::Boolean], description).default(false),
        );
        let value = "The value to pass to the server for this input.";
        keys.push(PropertySchema::new("value", &[Kind::Any], value));
    }
    let error = PropertySchema::new(
        "error_output",
        &[Kind::Boolean],
        "Marks this output as an error indicator: the deployment fails if the server returns a \
         value for it.",
    );
    [
        PropertySchema::new(
            "inputs",
            &[Kind::List],
            "The input variables of the config.",
        )
        .nested(inputs),
        PropertySchema::new(
            "outputs",
            &[Kind::List],
            "The output variables of the config.",
        )
        .nested(variable(error.default(false))),
        PropertySchema::new(
            "options",
            &[Kind::Map],
            "Options for the configuration tool.",
        ),
    ]
}

fn cloud() -> TypeSchema {
    let config = PropertySchema::new(
        "cloud_config",
        &[Kind::Map],
        "The cloud-config document, as a map.",
    );
    schema(CLOUD, "A configuration for cloud-init.", vec![config])
}

fn parts() -> TypeSchema {
    let keys = vec![
        text("config", "The content of this part of the MIME message.").required(),
        text("filename", "The file name of the part."),
        text(
            "type",
            "Use `multipart` if the content is itself a multipart message whose parts should \
             be added individually.",
        )
        .default("text")
        .words(&["text", "multipart"]),
        text(
            "subtype",
            "The MIME subtype, such as `cloud-config` or `x-shellscript`.",
        ),
    ];
    let parts = PropertySchema::new("parts", &[Kind::List], "The parts of the message.")
        .default(json!([]))
        .nested(Nested::ListOfKeys(keys));
    schema(
        PARTS,
        "Combines several configs into a MIME multipart message for cloud-init.",
        vec![parts, group()],
    )
}

/// Renders the config text for a resource of type `type_name`.
fn config(type_name: &str, properties: &Values) -> Result<String, Failure> {
    match type_name {
        // Render the cloud config as JSON. cloud-init expects YAML, but JSON is valid YAML.
        CLOUD => {
            let config = given(properties, "cloud_config").cloned();
            Ok(format!(
                "#cloud-config\n{}",
                config.unwrap_or_else(|| json!({}))
            ))
        }
        PARTS => {
            let parts = given(properties, "parts").and_then(Value::as_array);
            let mut mime_parts = Vec::new();
            for part in parts.into_iter().flatten() {
                add_part(part, &mut mime_parts);
            }
            Ok(message(&mime_parts))
        }
        STRUCTURED => Ok(given(properties, "config").map_or_else(String::new, Value::to_string)),
        COMPONENT => Ok(given(properties, "configs").map_or_else(String::new, Value::to_string)),
        _ => Ok(optional_text(properties, "config")?.unwrap_or_default()),
    }
}

/// Builds the `definition` attribute: the full config in the form that deployments consume.
fn definition(type_name: &str, properties: &Values, text: &str) -> Value {
    let property_or =
        |name: &str, fallback: Value| given(properties, name).cloned().unwrap_or(fallback);
    let (group, config) = match type_name {
        STRUCTURED => (
            property_or("group", "Heat::Ungrouped".into()),
            property_or("config", json!({})),
        ),
        COMPONENT => (
            "component".into(),
            json!({ "configs": property_or("configs", json!([])) }),
        ),
        _ => (property_or("group", "Heat::Ungrouped".into()), text.into()),
    };
    json!({
        "group": group,
        "config": config,
        "inputs": property_or("inputs", json!([])),
        "outputs": property_or("outputs", json!([])),
        "options": property_or("options", json!({})),
    })
}

fn add_part(part: &Value, parts: &mut Vec<Part>) {
    let field = |name: &str| part.get(name).and_then(as_text);
    let text = field("config").unwrap_or_default();
    let nested = raw_parts(&text).filter(|_| field("type").as_deref() == Some("multipart"));
    match nested {
        Some(nested) => parts.extend(nested.into_iter().map(|part| Part::Whole(part.to_owned()))),
        None => parts.push(Part::Text {
            subtype: field("subtype").unwrap_or_else(|| "plain".to_owned()),
            filename: field("filename"),
            text,
        }),
    }
}

fn attributes(type_name: &str, properties: &Values, config: String) -> Values {
    let mut attributes = single_attribute("definition", definition(type_name, properties, &config));
    attributes.insert("config".to_owned(), config.into());
    attributes
}

fn applied(physical_id: String, type_name: &str, properties: &Values) -> Result<Applied, Failure> {
    let config = config(type_name, properties)?;
    Ok(Applied::Done(ObjectState {
        physical_id,
        reference_id: Some(config.clone()),
        attributes: attributes(type_name, properties, config),
        private: to_private(&PropertyDigests::of(properties)),
        ..ObjectState::default()
    }))
}

#[async_trait]
impl InternalProvider for ConfigProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let mut plan = match request.prior {
            None => PlanResponse::create(),
            Some(prior) => {
                let mut comparison = Comparison::new(&request);
                let schema = self
                    .schemas
                    .iter()
                    .find(|schema| schema.name == request.type_name);
                if let (Some(previous), Some(schema)) =
                    (from_private::<PropertyDigests>(prior.private), schema)
                {
                    comparison
                        .recorded(&previous, schema, request.properties, |_| OnChange::InPlace);
                }
                comparison.into_plan()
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
                applied(id_of(ctx, None), type_name, properties)
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let physical_id = id_of(ctx, Some(prior));
                applied(physical_id, type_name, properties)
            }
            ApplyRequest::Delete { .. } => Ok(Applied::Deleted),
        }
    }

    fn reference_id(&self, _ctx: &CallContext, prior: Prior<'_>) -> Option<String> {
        prior.attributes?.get("config")?.as_str().map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(type_name: &str, properties: Value) -> String {
        config(
            type_name,
            properties.as_object().expect("properties are a map"),
        )
        .expect("the config renders")
    }

    #[test]
    fn software_config_renders_its_text() {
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
    fn cloud_config_renders_with_header() {
        let text = text_of(CLOUD, json!({"cloud_config": {"package_upgrade": true}}));
        assert_eq!(text, "#cloud-config\n{\"package_upgrade\":true}");
    }

    #[test]
    fn nested_multipart_is_flattened() {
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
