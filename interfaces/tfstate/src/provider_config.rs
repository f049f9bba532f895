//! Generates the template's provider configuration, replacing secrets and computed values with
//! parameters.

use anneal_terraform::schema::Block;
use anneal_terraform::state_file::Provider;
use serde_json::{Map, Value as Json, json};

use crate::configuration::{Configuration, ProviderBlock};
use crate::error::Error;
use crate::generated::GeneratedTemplate;
use crate::properties::{SecretParameter, extract_secret, parameter};

const DEFAULT_REGISTRY: &str = "registry.terraform.io/";
/// Substrings that identify a provider argument as secret.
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

/// Returns a provider's name as written in a Terraform configuration, such as `aws.west`.
pub(crate) fn terraform_name(provider: &Provider) -> String {
    let kind = provider.source.rsplit('/').next().unwrap_or_default();
    match &provider.alias {
        Some(alias) => format!("{kind}.{alias}"),
        None => kind.to_owned(),
    }
}

/// Returns the template's entry for a provider.
///
/// # Errors
///
/// Returns an error if a nested argument is computed, because the provider might then target a
/// different account than in Terraform.
pub(crate) fn provider_entry(
    provider: &Provider,
    name: &str,
    schema: Option<&Block>,
    configuration: &Configuration,
    generated: &mut GeneratedTemplate,
    parameters: &mut Map<String, Json>,
) -> Result<Json, Error> {
    let source = &provider.source;
    let source = source.strip_prefix(DEFAULT_REGISTRY).unwrap_or(source);
    let mut entry = Map::new();
    entry.insert("source".to_owned(), source.into());
    if let Some(version) = configuration.version(&provider.source) {
        entry.insert("version".to_owned(), version.into());
    }
    let Some(provider_block) = configuration.provider(&terraform_name(provider)) else {
        if configuration.has_provider_environment {
            return Ok(Json::Object(entry));
        }
        generated.notes.push(format!(
            "the state file does not record the configuration of provider {name}, such as \
             its region or account; the provider uses its ambient defaults unless an \
             environment file (-e) sets `providers: {name}`"
        ));
        return Ok(Json::Object(entry));
    };
    let mut config = provider_block.config.clone();
    let mut extractor = SecretExtractor {
        name,
        block: provider_block,
        secrets: &mut generated.secrets,
    };
    extractor.extract("", &mut config, schema);
    for (key, expression) in &provider_block.defaulted {
        generated.notes.push(format!(
            "{key} of provider {name} uses the default of {expression}; if you override it \
             with -var or -var-file, add that value to terraform.tfvars first"
        ));
    }
    for (key, expression) in &provider_block.computed {
        if key.contains('.') {
            if configuration.has_provider_environment {
                continue;
            }
            return Err(Error::with_hint(
                format!(
                    "{key} of provider {name} is computed (`{expression}`); without this \
                     value the provider may use a different account"
                ),
                format!(
                    "set the value in an environment file (-e) under `providers: {name}: config:`"
                ),
            ));
        }
        let parameter = parameter(name, key);
        generated.notes.push(format!(
            "{key} of provider {name} is computed (`{expression}`); pass its value with -p \
             {parameter}=…"
        ));
        parameters.insert(
            parameter.clone(),
            json!({ "type": "string", "hidden": true }),
        );
        config.insert(key.clone(), json!({ "get_param": parameter }));
    }
    if !config.is_empty() {
        entry.insert("config".to_owned(), Json::Object(config));
    }
    Ok(Json::Object(entry))
}

/// Replaces the secrets in a provider's configuration with parameters.
struct SecretExtractor<'a> {
    name: &'a str,
    block: &'a ProviderBlock,
    secrets: &'a mut Vec<SecretParameter>,
}

impl SecretExtractor<'_> {
    fn extract(&mut self, prefix: &str, values: &mut Map<String, Json>, schema: Option<&Block>) {
        for (key, value) in values {
            let path = match prefix {
                "" => key.clone(),
                prefix => format!("{prefix}.{key}"),
            };
            let attribute = schema.and_then(|it| it.attributes.get(key));
            let is_file = ["_file", "_files", "_path"]
                .iter()
                .any(|end| key.ends_with(end));
            let is_secret = attribute.is_some_and(|it| it.sensitive)
                || self.block.secret.contains(&path)
                || (!is_file && SECRET_WORDS.iter().any(|word| key.contains(word)));
            let block = schema.and_then(|it| it.blocks.get(key)).map(|it| &it.block);
            match value {
                Json::Null => {}
                value if is_secret => {
                    let name = parameter(self.name, &path);
                    *value = extract_secret(self.secrets, name, value.take());
                }
                Json::Object(values) => self.extract(&path, values, block),
                Json::Array(items) => {
                    for item in items.iter_mut().filter_map(Json::as_object_mut) {
                        self.extract(&path, item, block);
                    }
                }
                _ => {}
            }
        }
    }
}
