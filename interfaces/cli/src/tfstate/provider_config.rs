//! How providers are configured, as the template says it: without secrets, and complete.

use anneal_terraform::schema::Block;
use anneal_terraform::state_file::Provider;
use serde_json::{Map, Value as Json, json};

use super::configuration::{Configuration, ProviderBlock};
use super::properties::{Secret, parameter, put_aside};
use super::template::Written;
use crate::exit::{Failure, Outcome};

const USUAL_REGISTRY: &str = "registry.terraform.io/";
/// Parts of the names under which providers take secrets.
const SECRET_WORDS: [&str; 8] = [
    "access_key",
    "api_key",
    "credential",
    "passphrase",
    "password",
    "private_key",
    "secret",
    "token",
];

/// What a state file calls a provider, as configurations do.
pub(super) fn terraform_name(provider: &Provider) -> String {
    let kind = provider.source.rsplit('/').next().unwrap_or_default();
    match &provider.alias {
        Some(alias) => format!("{kind}.{alias}"),
        None => kind.to_owned(),
    }
}

/// What the template says of a provider.
///
/// # Errors
/// If it may lead elsewhere than it does for Terraform.
pub(super) fn said_of(
    provider: &Provider,
    name: &str,
    schema: Option<&Block>,
    configuration: &Configuration,
    written: &mut Written,
    parameters: &mut Map<String, Json>,
) -> Outcome<Json> {
    let source = &provider.source;
    let source = source.strip_prefix(USUAL_REGISTRY).unwrap_or(source);
    let mut said = Map::new();
    said.insert("source".to_owned(), source.into());
    if let Some(version) = configuration.version(&provider.source) {
        said.insert("version".to_owned(), version.into());
    }
    let Some(known) = configuration.provider(&terraform_name(provider)) else {
        if configuration.is_said_elsewhere {
            return Ok(Json::Object(said));
        }
        written.notes.push(format!(
            "how {name} is configured (a region, an account) is in no state file: it goes by its surroundings, unless an \
             environment (-e) has it below `providers: {name}`"
        ));
        return Ok(Json::Object(said));
    };
    let mut config = known.config.clone();
    let mut hiding = Hiding {
        name,
        known,
        secrets: &mut written.secrets,
    };
    hiding.hide("", &mut config, schema);
    for (key, expression) in &known.by_default {
        written.notes.push(format!(
            "{key} of the provider {name} is the default of {expression}: if `terraform` is told another (-var, -var-file), put that \
             into terraform.tfvars first"
        ));
    }
    for (key, expression) in &known.computed {
        if key.contains('.') {
            if configuration.is_said_elsewhere {
                continue;
            }
            return Err(Failure::refused_with(
                format!(
                    "{key} of the provider {name} is computed (`{expression}`): without it the provider may lead to another account"
                ),
                format!("write it out in an environment (-e), below `providers: {name}: config:`"),
            ));
        }
        let parameter = parameter(name, key);
        written.notes.push(format!(
            "{key} of the provider {name} is computed (`{expression}`): its value is wanted as -p {parameter}=…"
        ));
        parameters.insert(
            parameter.clone(),
            json!({ "type": "string", "hidden": true }),
        );
        config.insert(key.clone(), json!({ "get_param": parameter }));
    }
    if !config.is_empty() {
        said.insert("config".to_owned(), Json::Object(config));
    }
    Ok(Json::Object(said))
}

/// Puts parameters in the place of what nobody should see of a provider's configuration.
struct Hiding<'a> {
    name: &'a str,
    known: &'a ProviderBlock,
    secrets: &'a mut Vec<Secret>,
}

impl Hiding<'_> {
    fn hide(&mut self, within: &str, values: &mut Map<String, Json>, schema: Option<&Block>) {
        for (key, value) in values {
            let path = match within {
                "" => key.clone(),
                within => format!("{within}.{key}"),
            };
            let attribute = schema.and_then(|it| it.attributes.get(key));
            let is_file = ["_file", "_files", "_path"]
                .iter()
                .any(|end| key.ends_with(end));
            let is_secret = attribute.is_some_and(|it| it.sensitive)
                || self.known.secret.contains(&path)
                || (!is_file && SECRET_WORDS.iter().any(|word| key.contains(word)));
            let block = schema.and_then(|it| it.blocks.get(key)).map(|it| &it.block);
            match value {
                Json::Null => {}
                value if is_secret => {
                    let name = parameter(self.name, &path);
                    *value = put_aside(self.secrets, name, value.take());
                }
                Json::Object(values) => self.hide(&path, values, block),
                Json::Array(items) => {
                    for item in items.iter_mut().filter_map(Json::as_object_mut) {
                        self.hide(&path, item, block);
                    }
                }
                _ => {}
            }
        }
    }
}
