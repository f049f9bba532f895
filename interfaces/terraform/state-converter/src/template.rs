//! Generates a template from the imported objects, for the user to maintain after the import.

use std::collections::BTreeMap;

use anneal_template::render_template;
use anneal_terraform::state_file::Provider;
use anneal_tf_compile::trace::{Origin, Traced};
use anneal_tf_value::Step;
use serde_json::{Map, Value as Json, json};

use crate::Error;
use crate::configuration::Configuration;
use crate::configured::{Shape, Targets, Writer};
use crate::dependencies::{self, Uses};
use crate::generated::{GeneratedTemplate, Secrets};
use crate::object::{ImportedObject, Source};
use crate::provider_config::{provider_entry, provider_names};
use crate::{ADDRESS_KEY, notes, recorded};

/// A placeholder key that is replaced with `DEFAULTS_COMMENT` after the template is serialized. The
/// key precedes the properties whose values may be provider defaults.
const DEFAULTS_MARKER: &str = "anneal:doubt";
const DEFAULTS_COMMENT: &str =
    "# The properties below may be provider defaults. Removing them changes nothing at present.";

/// Generates the template that declares the imported `objects`. Stores the template in `generated`,
/// and returns `generated`.
pub(crate) fn template(
    objects: &[ImportedObject],
    configuration: &Configuration,
    mut generated: GeneratedTemplate,
) -> Result<GeneratedTemplate, Error> {
    let targets = objects.iter().enumerate();
    let targets: Targets<'_> = targets.map(|it| (it.1.address.as_str(), it)).collect();
    let (mut parameters, mut providers) = (Map::new(), Map::new());
    let names = provider_names(objects);
    for object in objects {
        let (name, inputs) = (&names[&object.provider], (configuration, &targets));
        if !providers.contains_key(name) {
            let entry = provider_entry(name, object, inputs, &mut generated, &mut parameters)?;
            providers.insert(name.clone(), entry);
        }
    }
    generated.notes.extend(notes::all(objects, configuration));
    let (mut all_properties, mut uses) = (Vec::new(), Vec::new());
    for object in objects {
        let mut entries = write_only_properties(object, &mut parameters);
        uses.push(properties(object, &targets, &mut entries, &mut generated));
        all_properties.push(entries);
    }
    let depends_on = dependencies::explicit(objects, &uses);
    let parts = objects.iter().zip(all_properties).zip(depends_on);
    let fragments = parts.map(|((object, properties), depends_on)| {
        let resource = resource(object, properties, &depends_on, &names);
        (object.name.as_str(), resource.to_string())
    });
    let outputs = outputs(configuration, &targets, &mut generated.notes);
    let secrets = generated.secrets.0.iter();
    parameters.extend(secrets.map(|(name, value)| (name.clone(), declared(value))));
    let sections = [
        ("parameters", parameters),
        ("providers", providers),
        ("outputs", outputs),
    ];
    generated.text = render(sections, fragments.collect())?;
    Ok(generated)
}

fn render(
    sections: [(&str, Map<String, Json>); 3],
    resources: Vec<(&str, String)>,
) -> Result<String, Error> {
    let mut head = json!({ "heat_template_version": "2021-04-16" });
    for (name, section) in sections.into_iter().filter(|it| !it.1.is_empty()) {
        head[name] = section.into();
    }
    let text = render_template(&head.to_string(), resources);
    let text = text.map_err(|error| Error::new(format!("cannot render the template: {error}")))?;
    let lines = text.split_inclusive('\n').map(|line| {
        let indent = " ".repeat(line.len() - line.trim_start().len());
        if line.contains(DEFAULTS_MARKER) {
            format!("{indent}{DEFAULTS_COMMENT}\n")
        } else {
            line.to_owned()
        }
    });
    Ok(lines.collect())
}

/// Declares a hidden parameter for each write-only argument, and returns the properties that refer
/// to those parameters.
fn write_only_properties(
    object: &ImportedObject,
    parameters: &mut Map<String, Json>,
) -> Map<String, Json> {
    let names = object.block.iter().flat_map(|it| it.arguments.keys());
    let properties = names.filter(|it| object.is_write_only(it)).map(|name| {
        let parameter = format!("{}_{name}", object.name);
        let mut declared = declared(&Json::Null);
        declared["description"] = format!(
            "Write-only argument {name} of {}, which is not stored in the Terraform state",
            object.address
        )
        .into();
        parameters.insert(parameter.clone(), declared);
        (name.to_string(), json!({ "get_param": parameter }))
    });
    properties.collect()
}

/// Adds the properties selected for `object` to the template's `entries`. Properties whose values
/// might be provider defaults are grouped at the end.
fn properties(
    object: &ImportedObject,
    targets: &Targets<'_>,
    entries: &mut Map<String, Json>,
    generated: &mut GeneratedTemplate,
) -> Uses {
    let (mut uses, mut possible_defaults) = (Uses::default(), Map::new());
    let block = &object.schema.block;
    for (name, source) in &object.included {
        let (path, secrets) = ((&*object.name, &**name), &mut generated.secrets);
        let is_secret = object.sensitive.contains(name);
        if let Source::State(extent) = *source {
            let value = object.values.get(name).unwrap_or(&Json::Null);
            let is_marked = object.configured(name).map(|it| it.value.contains_marks());
            let is_secret = is_secret || is_marked == Some(true);
            let value = recorded::Writer { extent, secrets }.member(path, value, block, is_secret);
            let into = if object.possible_defaults.contains(name) && object.block.is_none() {
                &mut possible_defaults
            } else {
                &mut *entries
            };
            into.extend(value.map(|value| (name.clone(), value)));
        } else if let Some(traced) = object.configured(name) {
            // The state file's `is_secret` flag would hide the whole attribute. If the
            // configuration or the provider's schema says which parts are secret, drop the flag and
            // hide only those parts.
            let is_secret = is_secret && !traced.value.contains_marks() && !object.masks(name);
            let mut writer = Writer::new(targets, Some(&object.dependencies), secrets);
            let value = writer.member(path, traced, Shape::Block(block), is_secret);
            entries.insert(name.clone(), value);
            let copied = targets.values().filter(|it| writer.copied.contains(&it.0));
            let note = (!writer.copied.is_empty()).then(|| notes::copied(object, name, copied));
            generated.notes.extend(note);
            uses.referenced.append(&mut writer.referenced);
            uses.copied.append(&mut writer.copied);
        }
    }
    if !possible_defaults.is_empty() {
        entries.insert(DEFAULTS_MARKER.to_owned(), Json::Null);
        entries.append(&mut possible_defaults);
    }
    uses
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
    if object.retain || object.block.as_ref().is_some_and(|block| block.retain) {
        set("deletion_policy", "retain".into());
    }
    if object.block.as_ref().is_some_and(|it| it.protect) {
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

/// Converts Terraform outputs to template outputs.
///
/// Skips an output that would expose a secret, or that the template could express only by
/// hard-coding a resource's current value. Adds a note about the skipped outputs.
fn outputs(
    configuration: &Configuration,
    targets: &Targets<'_>,
    notes: &mut Vec<String>,
) -> Map<String, Json> {
    let (mut outputs, mut untraced, mut hidden) = (Map::new(), Vec::new(), Vec::new());
    for (name, output) in &configuration.outputs {
        let Some(traced) = &output.traced else {
            untraced.push(name.as_str());
            continue;
        };
        let mut secrets = Secrets::default();
        let mut writer = Writer::new(targets, None, &mut secrets);
        let value = writer.member(("", name), traced, Shape::Plain, false);
        if !writer.copied.is_empty() {
            untraced.push(name.as_str());
        } else if !secrets.0.is_empty() || (output.is_sensitive && !is_masked(traced, targets)) {
            hidden.push(name.as_str());
        } else {
            outputs.insert(name.clone(), json!({ "value": value }));
        }
    }
    let skipped = [
        (
            "these sensitive outputs were not imported, because Anneal would show them unmasked",
            hidden,
        ),
        (
            "these outputs were not imported, because Anneal cannot tell which resource \
             attributes they refer to",
            untraced,
        ),
    ];
    let skipped = skipped.iter().filter(|(_, names)| !names.is_empty());
    notes.extend(skipped.map(|(note, names)| format!("{note}: {}", names.join(", "))));
    outputs
}

/// Returns `true` if `traced` refers to an attribute that Anneal masks in output. An attribute is
/// masked if the provider's schema marks any part of it as sensitive.
fn is_masked(traced: &Traced, targets: &Targets<'_>) -> bool {
    let Origin::Reference(address, steps) = &traced.origin else {
        return false;
    };
    let target = targets.get(&**address);
    matches!(steps.first(), Some(Step::Attribute(name)) if target.is_some_and(|it| it.1.masks(name)))
}
