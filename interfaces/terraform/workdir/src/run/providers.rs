//! `providers schema -json` and `providers lock`. Each function blocks, and returns the command's
//! output, or `None` after printing errors.

use std::path::PathBuf;

use anneal_terraform::install::Origin;
use anneal_tf_modules::address::{ProviderAddress, ResourceMode};
use anneal_tf_plan::resource_schema;
use anneal_tf_plan_io::providers::{LOCK_FILE, Plugins, Requirements, lock_hashes};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::json::encode_type;
use anneal_tf_value::schema::{Attribute, AttributeKind};
use serde_json::{Map, Value, json};

use super::{Invocation, report, with_requirements};

/// Returns the schemas of the configuration's providers as a line of JSON.
pub fn schemas(invocation: &Invocation) -> Option<String> {
    with_requirements(invocation, |requirements, options| {
        let plugins = Plugins::new(&requirements, options)?;
        let mut entries = Vec::new();
        for provider in requirements.keys() {
            let schemas = if provider.is_builtin() {
                builtin_schemas(&plugins, provider)
            } else {
                plugins.schemas_json(provider)
            };
            let schemas = schemas.map_err(|reason| {
                let summary = format!(
                    "cannot read the schemas of the provider {}",
                    provider.short()
                );
                Diagnostic::error(summary).with_detail(reason)
            })?;
            entries.push(format!("{}:{schemas}", Value::from(provider.to_string())));
        }
        let schemas = match entries.join(",") {
            entries if entries.is_empty() => entries,
            entries => format!(r#","provider_schemas":{{{entries}}}"#),
        };
        Ok(format!("{{\"format_version\":\"1.0\"{schemas}}}\n"))
    })
}

fn builtin_schemas(plugins: &Plugins, provider: &ProviderAddress) -> Result<String, String> {
    let mut schemas = json!({"provider": {"version": 0}});
    for (section, mode, name) in [
        ("resource_schemas", ResourceMode::Managed, "terraform_data"),
        (
            "data_source_schemas",
            ResourceMode::Data,
            "terraform_remote_state",
        ),
    ] {
        let schema = resource_schema(plugins, provider, mode, name)?.unwrap_or_default();
        let attributes = schema.block.attributes.iter();
        let attributes = attributes.map(|(name, schema)| (name.clone(), builtin_attribute(schema)));
        let block = json!({"attributes": Map::from_iter(attributes), "description_kind": "plain"});
        schemas[section][name] = json!({"version": schema.version, "block": block});
    }
    Ok(schemas.to_string())
}

fn builtin_attribute(attribute: &Attribute) -> Value {
    let mut json = json!({"description_kind": "plain"});
    if let AttributeKind::Value(ty) = &attribute.kind {
        json["type"] = encode_type(ty);
    }
    for (flag, is_set) in [
        ("required", attribute.required),
        ("optional", attribute.optional),
        ("computed", attribute.computed),
    ] {
        if is_set {
            json[flag] = true.into();
        }
    }
    json
}

/// Returns the mirror that the options of `providers lock` select, if any.
///
/// # Errors
///
/// Returns an error if both mirrors are given, or if the URL is invalid or insecure.
pub fn origin(folder: Option<PathBuf>, url: Option<&str>) -> Result<Option<Origin>, String> {
    match (folder, url.map(Origin::parse)) {
        (folder, None) => Ok(folder.map(Origin::Folder)),
        (Some(_), Some(_)) => Err("pass either -fs-mirror or -net-mirror".to_owned()),
        (None, Some(Ok(Origin::Folder(_)))) => Err("-net-mirror needs an https:// URL".to_owned()),
        (None, Some(parsed)) => parsed.map(Some).map_err(|error| error.to_string()),
    }
}

/// Records the package hashes for `platforms` in the lock file. Covers the `selected` providers, or
/// else all that the configuration requires.
pub fn lock(
    invocation: &Invocation,
    selected: &[String],
    origin: Option<&Origin>,
    platforms: &[String],
) -> Option<String> {
    with_requirements(invocation, |requirements, options| {
        let locked = lock_hashes(&select(requirements, selected)?, options, origin, platforms)?;
        report::print(&locked.warnings);
        let lines = locked.providers.iter().map(|provider| {
            let version = provider.version.as_deref().unwrap_or_default();
            format!("Locked provider {} {version}\n", provider.address)
        });
        let result = if locked.lock_file_changed {
            "was updated"
        } else {
            "needs no change"
        };
        Ok(format!(
            "{}{LOCK_FILE} {result}.\n",
            String::from_iter(lines)
        ))
    })
}

fn select(requirements: Requirements, selected: &[String]) -> Result<Requirements, Diagnostic> {
    if selected.is_empty() {
        return Ok(requirements);
    }
    let find = |name: &String| {
        let found = (name.parse().ok()).and_then(|address: ProviderAddress| {
            let constraints = requirements.get(&address)?.clone();
            Some((address, constraints))
        });
        found.ok_or_else(|| {
            let known = Vec::from_iter(requirements.keys().map(ProviderAddress::short)).join(", ");
            Diagnostic::error(format!(
                "the configuration does not require the provider {name}"
            ))
            .with_detail(format!("Required providers: {known}."))
        })
    };
    selected.iter().map(find).collect()
}
