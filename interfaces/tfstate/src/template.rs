//! Generates a template from a Terraform state file, for the user to maintain after the import.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use anneal_template::render_template;
use anneal_terraform::state_file::{Provider, StateFile};
use serde_json::{Map, Value as Json, json};

use crate::ADDRESS_KEY;
use crate::configuration::Configuration;
use crate::error::Error;
use crate::generated::GeneratedTemplate;
use crate::object::ImportedObject;
use crate::origins::Step;
use crate::properties::PropertyWriter;
use crate::provider_config::{provider_entry, terraform_name};
use crate::references::References;

/// Marker key that is replaced with a YAML comment after the template has been rendered.
const DEFAULTS_MARKER: &str = "anneal:doubt";
const DEFAULTS_COMMENT: &str =
    "# Possibly a provider default: removing it changes nothing at present.";

/// Generates the template for `objects`.
///
/// # Errors
///
/// Returns an error if a provider's configuration is incomplete or the template cannot be rendered.
pub fn template(
    objects: &[ImportedObject],
    state: &StateFile,
    configuration: &Configuration,
) -> Result<GeneratedTemplate, Error> {
    let mut generated = GeneratedTemplate::default();
    let mut parameters = Map::new();
    let names = provider_names(objects);
    let mut providers = Map::new();
    for (provider, name) in &names {
        let user = objects.iter().find(|object| object.provider == **provider);
        let entries = provider_entry(
            provider,
            name,
            user.map(|object| &object.config_schema.block),
            configuration,
            &mut generated,
            &mut parameters,
        )?;
        providers.insert(name.clone(), entries);
    }
    for object in objects {
        let ignored = object.included_but_ignored();
        if !ignored.is_empty() {
            generated.notes.push(format!(
                "{} ignores changes to {}; drift is only reported (`drift: report`), but the \
                 next update of {} sets these properties",
                object.address,
                ignored.join(", "),
                object.name,
            ));
        }
    }
    generated
        .notes
        .extend(note_on_missing_source(objects, configuration));
    generated
        .notes
        .extend(notes_on_unconverted(objects, configuration));
    let references = References::of(objects, &configuration.sources);
    let mut referred = Vec::with_capacity(objects.len());
    let mut properties = Vec::with_capacity(objects.len());
    for (at, object) in objects.iter().enumerate() {
        let targets = RefCell::new(BTreeSet::new());
        let find_reference = |path: &[Step], text: &str, secrecy| {
            let (target, reference) = references.of_argument(at, path, text, secrecy)?;
            targets.borrow_mut().insert(target);
            Some(reference)
        };
        let mut writer = PropertyWriter {
            name: &object.name,
            find_reference: &find_reference,
            steps: Vec::new(),
            secrets: std::mem::take(&mut generated.secrets),
        };
        let mut entries = write_only_properties(object, &mut parameters);
        entries.append(&mut included_properties(object, &mut writer));
        let copied = references.copied_into(at, entries.values());
        if !copied.is_empty() && configuration.resource(&object.resource).is_some() {
            generated.notes.push(format!(
                "{} contains the current value of {} as a literal, which does not follow later \
                 changes; use `get_attr` or `str_replace` in the template",
                object.address,
                copied.join(", ")
            ));
        }
        properties.push(entries);
        generated.secrets = writer.secrets;
        referred.push(targets.take());
    }
    let depends_on = references.explicit_dependencies(&referred);
    let parts = objects.iter().zip(properties).zip(depends_on);
    let fragments: Vec<(&str, String)> = parts
        .map(|((object, properties), depends_on)| {
            let resource = resource(object, properties, &depends_on, &names);
            (object.name.as_str(), resource.to_string())
        })
        .collect();
    let outputs = outputs(
        state,
        objects,
        configuration,
        &references,
        &mut generated.notes,
    );
    for secret in &generated.secrets {
        parameters.insert(secret.parameter.clone(), declared(&secret.value));
    }
    let mut head = Map::new();
    head.insert("heat_template_version".to_owned(), "2021-04-16".into());
    let sections = [
        ("parameters", parameters),
        ("providers", providers),
        ("outputs", outputs),
    ];
    let sections = sections
        .into_iter()
        .filter(|(_, section)| !section.is_empty());
    head.extend(sections.map(|(name, section)| (name.to_owned(), Json::Object(section))));
    let text = render_template(&Json::Object(head).to_string(), fragments);
    let text = text.map_err(|error| Error::new(format!("cannot render the template: {error}")))?;
    let lines = text
        .split_inclusive('\n')
        .map(|line| match line.contains(DEFAULTS_MARKER) {
            true => {
                let indent = line.len() - line.trim_start().len();
                format!("{}{DEFAULTS_COMMENT}\n", " ".repeat(indent))
            }
            false => line.to_owned(),
        });
    generated.text = lines.collect();
    Ok(generated)
}

/// Declares a hidden parameter for each write-only argument, and returns the properties that refer
/// to those parameters.
fn write_only_properties(
    object: &ImportedObject,
    parameters: &mut Map<String, Json>,
) -> Map<String, Json> {
    let declare = |name: &String| {
        let parameter = format!("{}_{name}", object.name);
        let mut declared = declared(&Json::Null);
        declared["description"] = format!(
            "Write-only argument {name} of {}, which is not stored in the Terraform state",
            object.address
        )
        .into();
        parameters.insert(parameter.clone(), declared);
        (name.clone(), json!({ "get_param": parameter }))
    };
    object.write_only.iter().map(declare).collect()
}

/// Converts an object's included properties, placing possible provider defaults last.
fn included_properties(
    object: &ImportedObject,
    writer: &mut PropertyWriter<'_>,
) -> Map<String, Json> {
    let (mut certain, mut possible_defaults) = (Map::new(), Map::new());
    for (name, extent) in &object.included {
        let Some(value) = object.values.get(name) else {
            continue;
        };
        let is_secret = object.sensitive.contains(name);
        let block = &object.schema.block;
        if let Some(value) = writer.property(block, name, value, (*extent, is_secret)) {
            let into = match object.possible_defaults.contains(name) {
                true => &mut possible_defaults,
                false => &mut certain,
            };
            into.insert(name.clone(), value);
        }
    }
    if !possible_defaults.is_empty() {
        certain.insert(DEFAULTS_MARKER.to_owned(), Json::Null);
        certain.append(&mut possible_defaults);
    }
    certain
}

fn resource(
    object: &ImportedObject,
    properties: Map<String, Json>,
    requires: &[&str],
    names: &BTreeMap<&Provider, String>,
) -> Json {
    let mut resource = Map::new();
    let mut set = |key: &str, value: Json| drop(resource.insert(key.to_owned(), value));
    set("type", object.type_name.as_str().into());
    let default_provider = object.type_name.split('_').next();
    if let Some(name) = names.get(&object.provider)
        && default_provider != Some(name.as_str())
    {
        set("provider", name.as_str().into());
    }
    if object.address != format!("{}.{}", object.type_name, object.name) {
        set("metadata", json!({ ADDRESS_KEY: object.address }));
    }
    if !requires.is_empty() {
        set("depends_on", json!(requires));
    }
    if object.create_first {
        set("replacement_policy", "create_first".into());
    }
    if object.protect {
        set("protect", true.into());
    }
    if !object.included_but_ignored().is_empty() {
        set("drift", "report".into());
    }
    if !properties.is_empty() {
        set("properties", Json::Object(properties));
    }
    Json::Object(resource)
}

/// Assigns each provider its name from the configuration, prefixed with the registry namespace if
/// two sources share a name.
fn provider_names(objects: &[ImportedObject]) -> BTreeMap<&Provider, String> {
    let all: BTreeSet<&Provider> = objects.iter().map(|object| &object.provider).collect();
    let names = all.iter().map(|provider| {
        let name = terraform_name(provider);
        let clashes =
            |other: &&Provider| terraform_name(other) == name && other.source != provider.source;
        let name = match all.iter().any(clashes) {
            true => {
                let namespace = provider.source.rsplit('/').nth(1).unwrap_or_default();
                format!("{namespace}-{name}")
            }
            false => name,
        };
        (*provider, name)
    });
    names.collect()
}

/// Returns the declaration of a hidden parameter whose type matches `value`.
fn declared(value: &Json) -> Json {
    let kind = match value {
        Json::Number(_) => "number",
        Json::Bool(_) => "boolean",
        Json::Array(_) | Json::Object(_) => "json",
        Json::String(_) | Json::Null => "string",
    };
    json!({ "type": kind, "hidden": true })
}

/// Converts the outputs whose values can be traced unambiguously to resources.
fn outputs(
    state: &StateFile,
    objects: &[ImportedObject],
    configuration: &Configuration,
    references: &References<'_>,
    notes: &mut Vec<String>,
) -> Map<String, Json> {
    let mut outputs = Map::new();
    let mut untraced = Vec::new();
    let mut hidden = Vec::new();
    for (name, output) in &state.outputs {
        let expression = configuration.outputs.get(name);
        let reference = expression.and_then(|it| expression_to_reference(it, objects));
        match reference.or_else(|| replace_with_references(&output.value, name, &[], references)) {
            // A template output is masked only if its source attribute is sensitive. Omit any other
            // sensitive output, because the template would expose it.
            Some(value) if output.sensitive && !is_secret(&value, objects) => {
                hidden.push(name.as_str());
            }
            Some(value) => drop(outputs.insert(name.clone(), json!({ "value": value }))),
            None => untraced.push(name.as_str()),
        }
    }
    if !hidden.is_empty() {
        notes.push(format!(
            "skipped sensitive outputs whose source attributes are not secret: {}",
            hidden.join(", ")
        ));
    }
    if !untraced.is_empty() {
        notes.push(format!(
            "skipped outputs that cannot be traced to a resource: {}",
            untraced.join(", ")
        ));
    }
    outputs
}

/// Returns `true` if `value` is a `get_attr` reference to a sensitive attribute.
fn is_secret(value: &Json, objects: &[ImportedObject]) -> bool {
    let (name, attribute) = (&value["get_attr"][0], &value["get_attr"][1]);
    let (Some(name), Some(attribute)) = (name.as_str(), attribute.as_str()) else {
        return false;
    };
    let object = objects.iter().find(|object| object.name == name);
    let schema = object.and_then(|it| it.schema.block.attributes.get(attribute));
    schema.is_some_and(|it| it.sensitive)
}

/// Converts a direct attribute expression such as `aws_vpc.main.id` into a template reference.
fn expression_to_reference(expression: &str, objects: &[ImportedObject]) -> Option<Json> {
    let (address, attribute) = expression.rsplit_once('.')?;
    let object = objects.iter().find(|object| object.address == address)?;
    let has_attribute = object.values.contains_key(attribute);
    has_attribute.then(|| match attribute {
        "id" => json!({ "get_resource": object.name }),
        _ => json!({ "get_attr": [object.name, attribute] }),
    })
}

/// Replaces each string at or below `path` in the output `name` with a reference. Returns `None` if
/// any part of the value is not a reference.
fn replace_with_references(
    value: &Json,
    name: &str,
    path: &[Step],
    references: &References<'_>,
) -> Option<Json> {
    let part =
        |step, value| replace_with_references(value, name, &[path, &[step]].concat(), references);
    match value {
        Json::String(text) => references.of_output(name, path, text),
        Json::Array(items) if !items.is_empty() => items
            .iter()
            .map(|item| part(Step::Element(None), item))
            .collect(),
        Json::Object(entries) if !entries.is_empty() => {
            let entries = entries.iter().map(|(key, item)| {
                Some((
                    key.clone(),
                    part(Step::Element(Some(key.as_str().into())), item)?,
                ))
            });
            entries.collect::<Option<Map<_, _>>>().map(Json::Object)
        }
        _ => None,
    }
}

/// Returns a note for each resource block that has provisioners or lifecycle rules which the
/// template lacks.
fn notes_on_unconverted(objects: &[ImportedObject], configuration: &Configuration) -> Vec<String> {
    let blocks: BTreeSet<&str> = objects.iter().map(|it| it.resource.as_str()).collect();
    let notes = blocks.into_iter().filter_map(|address| {
        let omitted = configuration.resource(address)?.unconverted.join(", ");
        (!omitted.is_empty()).then(|| {
            format!(
                "the template omits these parts of {address}: {omitted}; `anneal apply \
                 --import-state` keeps them"
            )
        })
    });
    notes.collect()
}

/// Returns a note about resource blocks that have dependencies but whose source was not found.
fn note_on_missing_source(
    objects: &[ImportedObject],
    configuration: &Configuration,
) -> Option<String> {
    let dependents = objects.iter().filter(|it| !it.dependencies.is_empty());
    let blocks = dependents.map(|it| it.resource.as_str());
    let missing: BTreeSet<&str> = blocks
        .filter(|it| configuration.resource(it).is_none())
        .collect();
    (!missing.is_empty()).then(|| {
        format!(
            "no .tf source was found for {}: the template has their values and `depends_on` instead \
             of references. Name the source directory with --configuration",
            Vec::from_iter(missing).join(", ")
        )
    })
}
