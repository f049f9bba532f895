//! The schemas of the deployment types.

use serde_json::json;

use crate::heat::mark_internal;
use anneal_provider_core::agent::DEPLOYMENTS;
use anneal_provider_core::schema::{AttributeSchema, Kind, OnChange, PropertySchema, TypeSchema};

pub(super) const TYPES: [&str; 4] = [
    "OS::Heat::SoftwareDeployment",
    "OS::Heat::StructuredDeployment",
    "OS::Heat::SoftwareDeploymentGroup",
    "OS::Heat::StructuredDeploymentGroup",
];
pub(super) const TRANSPORT: &str = "signal_transport";
pub(super) const NO_SIGNAL: &str = "NO_SIGNAL";

pub(super) fn is_group(type_name: &str) -> bool {
    type_name.ends_with("Group")
}

pub(super) fn is_structured(type_name: &str) -> bool {
    type_name.contains("Structured")
}

pub(super) fn schema(type_name: &str) -> TypeSchema {
    let mut schema = TypeSchema::new(
        type_name,
        "Sends a config to the agent on a server and waits for the agent to signal the result.",
    );
    let mut properties = vec![
        PropertySchema::new(
            "config",
            &[Kind::Any],
            "The config to deploy: `get_resource` of a SoftwareConfig or a related type.",
        )
        .whole("definition"),
        if is_group(type_name) {
            PropertySchema::new("servers", &[Kind::Map], "The ids of the servers, by name.")
        } else {
            PropertySchema::new("server", &[Kind::String], "The id of the server.")
                .on_change(OnChange::Replace)
        }
        .required(),
        PropertySchema::new(
            "name",
            &[Kind::String],
            "The deployment name shown to the agent.",
        ),
        PropertySchema::new(
            "input_values",
            &[Kind::Map],
            "The values of the config's inputs, by name.",
        ),
        PropertySchema::new(
            "actions",
            &[Kind::List],
            "The lifecycle actions during which the server runs the software configuration: \
             CREATE, UPDATE, DELETE, SUSPEND or RESUME. A SoftwareComponent lists its own \
             actions.",
        )
        .default(json!(["CREATE", "UPDATE"])),
        PropertySchema::new(
            TRANSPORT,
            &[Kind::String],
            "How the agent signals the result. Every value except NO_SIGNAL uses a signal URL.",
        )
        .default("CFN_SIGNAL")
        .words(&[
            "CFN_SIGNAL",
            "TEMP_URL_SIGNAL",
            "HEAT_SIGNAL",
            NO_SIGNAL,
            "ZAQAR_SIGNAL",
        ])
        .on_change(OnChange::Replace),
    ];
    if is_structured(type_name) {
        properties.extend([
            PropertySchema::new(
                "input_key",
                &[Kind::String],
                "The name of the function that inserts an input value into the configuration, as \
                 in `{get_input: NAME}`.",
            )
            .default("get_input"),
            PropertySchema::new(
                "input_values_validate",
                &[Kind::String],
                "With STRICT, a referenced input without a value is an error.",
            )
            .default("LAX")
            .words(&["LAX", "STRICT"]),
        ]);
    }
    schema.properties = properties;
    let plural = if is_group(type_name) { "s" } else { "" };
    let results = [
        ("deploy_stdout", "The standard output of the deployment."),
        ("deploy_stderr", "The standard error of the deployment."),
        ("deploy_status_code", "The exit code of the deployment."),
    ];
    let kind = if is_group(type_name) {
        Kind::Map
    } else {
        Kind::String
    };
    schema.attributes = results
        .map(|(name, text)| AttributeSchema::new(&format!("{name}{plural}"), kind, text))
        .into();
    let to_do = "The config that each agent should run, by server id.";
    schema
        .attributes
        .push(AttributeSchema::new(DEPLOYMENTS, Kind::Map, to_do).secret());
    // The outputs declared by the config also become attributes.
    schema.any_attribute = true;
    schema.takes_signals = true;
    schema.suspends = true;
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}
