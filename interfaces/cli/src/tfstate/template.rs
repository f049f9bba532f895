//! The template that says what a state file has: a person goes on with it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use anneal_template::render_template;
use anneal_terraform::state_file::{Provider, StateFile};
use serde_json::{Map, Value as Json, json};

use super::ADDRESS;
use super::configuration::Configuration;
use super::object::Object;
use super::origins::Step;
use super::properties::{Saying, Secret};
use super::provider_config::{said_of, terraform_name};
use super::references::References;
use crate::exit::{Failure, Outcome};

/// Stands for a remark until the template is text.
const DOUBT: &str = "anneal:doubt";
const REMARK: &str =
    "# What the provider may have chosen by itself: without it nothing changes now.";

/// A template, and what goes with it.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The template.
    pub(crate) text: String,
    /// The values of its hidden parameters, by name.
    pub(crate) secrets: Vec<Secret>,
    /// What is left out, or still to be said.
    pub(crate) notes: Vec<String>,
}

impl Written {
    /// The secrets as an environment.
    pub(crate) fn environment(&self) -> Json {
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|it| (it.parameter.clone(), it.value.clone()));
        json!({ "parameters": secrets.collect::<Map<_, _>>() })
    }
}

/// Writes the template of these objects.
///
/// # Errors
/// If it can't be written as text.
pub(crate) fn template(
    objects: &[Object],
    state: &StateFile,
    configuration: &Configuration,
) -> Outcome<Written> {
    let mut written = Written::default();
    let mut parameters = Map::new();
    let names = provider_names(objects);
    let mut providers = Map::new();
    for (provider, name) in &names {
        let user = objects.iter().find(|object| object.provider == **provider);
        let said = said_of(
            provider,
            name,
            user.map(|object| &object.config_schema.block),
            configuration,
            &mut written,
            &mut parameters,
        )?;
        providers.insert(name.clone(), said);
    }
    for object in objects {
        let ignored = object.said_and_ignored();
        if !ignored.is_empty() {
            written.notes.push(format!(
                "{} ignores changes of {}: that they differ is only reported (`drift: report`), until the next change of {} sets them",
                object.address,
                ignored.join(", "),
                object.name,
            ));
        }
    }
    written
        .notes
        .extend(note_on_missing_source(objects, configuration));
    let references = References::of(objects, &configuration.sources);
    let mut referred = Vec::with_capacity(objects.len());
    let mut properties = Vec::with_capacity(objects.len());
    for (at, object) in objects.iter().enumerate() {
        let whom = RefCell::new(BTreeSet::new());
        let refers = |path: &[Step], text: &str| {
            let (target, reference) = references.of_argument(at, path, text)?;
            whom.borrow_mut().insert(target);
            Some(reference)
        };
        let mut saying = Saying {
            name: &object.name,
            refers: &refers,
            steps: Vec::new(),
            secrets: std::mem::take(&mut written.secrets),
        };
        let mut said = ask_for_write_only(object, &mut parameters);
        said.append(&mut said_properties(object, &mut saying));
        properties.push(said);
        written.secrets = saying.secrets;
        referred.push(whom.take());
    }
    let unsaid = references.unsaid(&referred);
    let parts = objects.iter().zip(properties).zip(unsaid);
    let fragments: Vec<(&str, String)> = parts
        .map(|((object, properties), unsaid)| {
            let resource = resource(object, properties, &unsaid, &names);
            (object.name.as_str(), resource.to_string())
        })
        .collect();
    let outputs = outputs(
        state,
        objects,
        configuration,
        &references,
        &mut written.notes,
    );
    for secret in &written.secrets {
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
    let text =
        text.map_err(|error| Failure::refused(format!("the template can't be written: {error}")))?;
    let lines = text
        .split_inclusive('\n')
        .map(|line| match line.contains(DOUBT) {
            true => {
                let indent = line.len() - line.trim_start().len();
                format!("{}{REMARK}\n", " ".repeat(indent))
            }
            false => line.to_owned(),
        });
    written.text = lines.collect();
    Ok(written)
}

/// Properties whose values only a person has, each from a parameter that is declared here.
fn ask_for_write_only(object: &Object, parameters: &mut Map<String, Json>) -> Map<String, Json> {
    let ask = |name: &String| {
        let parameter = format!("{}_{name}", object.name);
        let mut declared = declared(&Json::Null);
        declared["description"] =
            format!("{name} of {}, which no state has", object.address).into();
        parameters.insert(parameter.clone(), declared);
        (name.clone(), json!({ "get_param": parameter }))
    };
    object.write_only.iter().map(ask).collect()
}

/// The properties of one, those last that nobody may have asked for.
fn said_properties(object: &Object, saying: &mut Saying<'_>) -> Map<String, Json> {
    let (mut sure, mut doubtful) = (Map::new(), Map::new());
    for (name, extent) in &object.said {
        let Some(value) = object.values.get(name) else {
            continue;
        };
        let is_secret = object.sensitive.contains(name);
        let block = &object.schema.block;
        if let Some(value) = saying.property(block, name, value, (*extent, is_secret)) {
            let into = match object.doubtful.contains(name) {
                true => &mut doubtful,
                false => &mut sure,
            };
            into.insert(name.clone(), value);
        }
    }
    if !doubtful.is_empty() {
        sure.insert(DOUBT.to_owned(), Json::Null);
        sure.append(&mut doubtful);
    }
    sure
}

fn resource(
    object: &Object,
    properties: Map<String, Json>,
    requires: &[&str],
    names: &BTreeMap<&Provider, String>,
) -> Json {
    let mut resource = Map::new();
    let mut say = |key: &str, value: Json| drop(resource.insert(key.to_owned(), value));
    say("type", object.type_name.as_str().into());
    let usual = object.type_name.split('_').next();
    if let Some(name) = names.get(&object.provider)
        && usual != Some(name.as_str())
    {
        say("provider", name.as_str().into());
    }
    if object.address != format!("{}.{}", object.type_name, object.name) {
        say("metadata", json!({ ADDRESS: object.address }));
    }
    if !requires.is_empty() {
        say("depends_on", json!(requires));
    }
    if object.create_first {
        say("replacement_policy", "create_first".into());
    }
    if object.protect {
        say("protect", true.into());
    }
    if !object.said_and_ignored().is_empty() {
        say("drift", "report".into());
    }
    if !properties.is_empty() {
        say("properties", Json::Object(properties));
    }
    Json::Object(resource)
}

/// The names of providers in the template: as in the configuration, unless two sources have the same.
fn provider_names(objects: &[Object]) -> BTreeMap<&Provider, String> {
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

/// How a hidden parameter of this value is declared.
fn declared(value: &Json) -> Json {
    let kind = match value {
        Json::Number(_) => "number",
        Json::Bool(_) => "boolean",
        Json::Array(_) | Json::Object(_) => "json",
        Json::String(_) | Json::Null => "string",
    };
    json!({ "type": kind, "hidden": true })
}

/// The outputs whose values come from a resource without doubt.
fn outputs(
    state: &StateFile,
    objects: &[Object],
    configuration: &Configuration,
    references: &References<'_>,
    notes: &mut Vec<String>,
) -> Map<String, Json> {
    let mut outputs = Map::new();
    let mut left_out = Vec::new();
    let mut hidden = Vec::new();
    for (name, output) in &state.outputs {
        let expression = configuration.outputs.get(name);
        let written = expression.and_then(|it| by_expression(it, objects));
        match written.or_else(|| replaced(&output.value, name, &[], references)) {
            // Outputs are as secret as what they come from.
            Some(value) if output.sensitive && !is_secret(&value, objects) => {
                hidden.push(name.as_str());
            }
            Some(value) => drop(outputs.insert(name.clone(), json!({ "value": value }))),
            None => left_out.push(name.as_str()),
        }
    }
    if !hidden.is_empty() {
        notes.push(format!(
            "outputs that are sensitive, and whose values are not secret in their resources, are left out: {}",
            hidden.join(", ")
        ));
    }
    if !left_out.is_empty() {
        notes.push(format!(
            "outputs whose values can't be traced to a resource are left out: {}",
            left_out.join(", ")
        ));
    }
    outputs
}

/// Whether a value comes from an attribute that nobody should see.
fn is_secret(value: &Json, objects: &[Object]) -> bool {
    let (name, attribute) = (&value["get_attr"][0], &value["get_attr"][1]);
    let (Some(name), Some(attribute)) = (name.as_str(), attribute.as_str()) else {
        return false;
    };
    let object = objects.iter().find(|object| object.name == name);
    let schema = object.and_then(|it| it.schema.block.attributes.get(attribute));
    schema.is_some_and(|it| it.sensitive)
}

/// `aws_vpc.main.id`.
fn by_expression(expression: &str, objects: &[Object]) -> Option<Json> {
    let (address, attribute) = expression.rsplit_once('.')?;
    let object = objects.iter().find(|object| object.address == address)?;
    let is_there = object.values.contains_key(attribute);
    is_there.then(|| match attribute {
        "id" => json!({ "get_resource": object.name }),
        _ => json!({ "get_attr": [object.name, attribute] }),
    })
}

/// The part at `path` of the output `name` with each string replaced by its reference. `None` if a
/// part of it is not a reference.
fn replaced(value: &Json, name: &str, path: &[Step], references: &References<'_>) -> Option<Json> {
    let part = |step, value| replaced(value, name, &[path, &[step]].concat(), references);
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

/// A note about the resource blocks that have dependencies, but whose source was not found.
fn note_on_missing_source(objects: &[Object], configuration: &Configuration) -> Option<String> {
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
