//! Generates the template's provider configuration. Secrets, and values that cannot be evaluated,
//! are replaced with references to hidden template parameters.

use std::collections::{BTreeMap, BTreeSet};

use anneal_terraform::state_file::Provider;
use anneal_tf_compile::trace::Origin;
use serde_json::{Map, Value as Json, json};

use crate::Error;
use crate::configuration::Configuration;
use crate::configured::{Shape, Targets, Writer};
use crate::generated::{GeneratedTemplate, parameter_name};
use crate::object::ImportedObject;

const DEFAULT_REGISTRY: &str = "registry.terraform.io/";
/// A provider argument is treated as a credential if its name contains any of these strings. Many
/// provider schemas fail to mark their credentials as sensitive.
const CREDENTIAL_WORDS: [&str; 7] = [
    "_key",
    "apikey",
    "credential",
    "external_id",
    "pass",
    "secret",
    "token",
];

/// Chooses a name for each provider in the generated template. The name is the same as in
/// Terraform, such as `aws.west`. If two different providers would share a name, each gets its
/// registry namespace as a prefix, as in `hashicorp-aws`.
pub(crate) fn provider_names(objects: &[ImportedObject]) -> BTreeMap<&Provider, String> {
    let all: BTreeSet<&Provider> = objects.iter().map(|object| &object.provider).collect();
    let names = all.iter().map(|provider| {
        let name = terraform_name(provider);
        let clashes =
            |other: &&Provider| terraform_name(other) == name && other.source != provider.source;
        let namespace = provider.source.rsplit('/').nth(1).unwrap_or_default();
        if all.iter().any(clashes) {
            (*provider, format!("{namespace}-{name}"))
        } else {
            (*provider, name)
        }
    });
    names.collect()
}

fn terraform_name(provider: &Provider) -> String {
    let kind = provider.source.rsplit('/').next().unwrap_or_default();
    match &provider.alias {
        Some(alias) => format!("{kind}.{alias}"),
        None => kind.to_owned(),
    }
}

/// Builds the entry for a provider in the generated template's `providers` section. The provider's
/// source, version and schema are taken from `user`, which can be any of its imported objects.
///
/// # Errors
///
/// Returns an error if a block nested in Terraform's `provider` block cannot be evaluated. Omitting
/// such a block (for example, `assume_role`) could make the provider use the wrong account.
pub(crate) fn provider_entry(
    name: &str,
    user: &ImportedObject,
    (configuration, targets): (&Configuration, &Targets<'_>),
    generated: &mut GeneratedTemplate,
    parameters: &mut Map<String, Json>,
) -> Result<Json, Error> {
    let (source, schema) = (&user.provider.source, &user.config_schema.block);
    let mut entry = json!({ "source": source.strip_prefix(DEFAULT_REGISTRY).unwrap_or(source) });
    if let Some(version) = &user.provider_version {
        entry["version"] = version.as_str().into();
    }
    let arguments = configuration.providers.get(&user.provider);
    let is_configurable = !schema.attributes.is_empty() || !schema.blocks.is_empty();
    if arguments.is_none() && is_configurable && !configuration.has_provider_environment {
        generated.notes.push(format!(
            "the state file does not record the configuration of provider {name}, such as its \
             region or account; the provider uses its own defaults and environment variables \
             unless an environment file (-e) sets `providers: {name}`"
        ));
    }
    for (key, argument) in arguments.into_iter().flatten() {
        let parameter = parameter_name(&format!("{name}_{key}"));
        entry["config"][&**key] = match argument {
            Ok(traced) => {
                let mut writer = Writer::new(targets, Some(&[]), &mut generated.secrets);
                writer.is_secret_name = is_credential;
                // A provider setting that refers to another resource is imported as a fixed value.
                // Put the value in a hidden parameter, so that the user can update it later.
                let is_copy = !matches!(traced.origin, Origin::Constant);
                generated.notes.extend(is_copy.then(|| {
                    format!(
                        "{key} of provider {name} refers to another resource, but was imported \
                         as a fixed value; update the value yourself if that resource changes"
                    )
                }));
                writer.member((name, key), traced, Shape::Block(schema), is_copy)
            }
            Err(reason) if !schema.blocks.contains_key(&**key) => {
                generated.notes.push(format!(
                    "cannot evaluate {key} of provider {name}: {reason}; pass its value with -p \
                     {parameter}=…"
                ));
                let declaration = json!({ "type": "string", "hidden": true });
                parameters.insert(parameter.clone(), declaration);
                json!({ "get_param": parameter })
            }
            Err(_) if configuration.has_provider_environment => continue,
            Err(reason) => {
                return Err(Error::with_hint(
                    format!(
                        "cannot evaluate {key} of provider {name}: {reason}; without {key}, the \
                         provider may use a different account"
                    ),
                    format!(
                        "set {key} under `providers.{name}.config` in an environment file (-e)"
                    ),
                ));
            }
        };
    }
    Ok(entry)
}

fn is_credential(name: &str) -> bool {
    let is_file = ["_file", "_files", "_path"]
        .iter()
        .any(|it| name.ends_with(it));
    !is_file && CREDENTIAL_WORDS.iter().any(|word| name.contains(word))
}
