//! Queries a Terraform provider on this machine for its resource types, without contacting a
//! member.

use std::sync::Arc;

use anneal_client::v1;
use anneal_provider_core::{Hosts, TypeSchema, nearest};
use anneal_terraform::install::Address;
use serde_json::Value;

use super::install::{ProviderRequirement, install_error, places};
use crate::exit::{Failure, Outcome};
use crate::providers;

/// Prefix that distinguishes a data source from a resource type.
const DATA_SOURCE_PREFIX: &str = "data.";
/// The default host and namespace in a Terraform provider address. The host may be omitted, as in
/// `hashicorp/aws`. If several providers have the same name, this namespace is preferred.
const DEFAULT_SOURCE: (&str, &str) = ("registry.terraform.io", "hashicorp");

/// A Terraform provider, resolved to a specific version.
pub(super) struct LocalProvider {
    hosts: Arc<dyn Hosts>,
    /// Source address in the short form that templates use.
    source: String,
    plugin: Value,
    type_names: Vec<String>,
}

impl LocalProvider {
    /// Resolves the provider given on the command line.
    pub(super) async fn resolve(requirement: &ProviderRequirement) -> Outcome<Self> {
        Self::choose(&requirement.source, &requirement.constraint.to_string()).await
    }

    /// Finds the installed Terraform provider that defines the resource type `kind`.
    ///
    /// The type's prefix selects the candidates, such as `google` and `google-beta` for `google_x`.
    /// If no candidate defines the type, returns the candidate with the closest name.
    pub(super) async fn with_type(kind: &str) -> Outcome<Self> {
        let name = kind.strip_prefix(DATA_SOURCE_PREFIX).unwrap_or(kind);
        let prefix = name.split('_').next().unwrap_or(name);
        let installed = places()?.sources().map_err(install_error)?;
        let is_default_source =
            |source: &Address| (source.host(), source.namespace()) == DEFAULT_SOURCE;
        // A type name starts with its provider's name, so `google_x` suggests the provider
        // `google`. Also consider variants such as `google-beta`, whose types have the same prefix.
        let suffix_of = |source: &Address| source.kind().strip_prefix(prefix).map(str::to_owned);
        let mut candidates: Vec<_> = installed
            .iter()
            .filter_map(|source| Some((suffix_of(source)?, !is_default_source(source), source)))
            .filter(|(rest, ..)| rest.is_empty() || rest.starts_with('-'))
            .collect();
        candidates.sort();
        let mut first = None;
        for (_, _, source) in candidates {
            let hosted = Self::choose(source, "").await?;
            if hosted.has_type(kind) {
                return Ok(hosted);
            }
            first.get_or_insert(hosted);
        }
        first.ok_or_else(|| no_provider_error(kind, prefix, &installed.iter().collect::<Vec<_>>()))
    }

    async fn choose(source: &Address, versions: &str) -> Outcome<Self> {
        let hosts = providers::plugin_hosts()?;
        let plugin = hosts.choose(&source.to_string(), versions, None).await;
        let plugin = plugin.map_err(Failure::new)?;
        let names = hosts.names(&plugin).await.map_err(Failure::new)?;
        Ok(Self {
            hosts,
            source: short_source(source),
            plugin,
            type_names: names,
        })
    }

    fn has_type(&self, kind: &str) -> bool {
        self.type_names.iter().any(|name| name == kind)
    }

    /// Returns all of the provider's types, sorted by name.
    pub(super) async fn types(&self) -> Outcome<Vec<v1::ProviderType>> {
        let mut names: Vec<&str> = self.type_names.iter().map(String::as_str).collect();
        names.sort_unstable();
        self.describe_types(&names).await
    }

    /// Returns a list that contains only the schema of the resource type `kind`. If the provider
    /// has no such type, the error suggests a similar name.
    pub(super) async fn single_type(&self, kind: &str) -> Outcome<Vec<v1::ProviderType>> {
        if self.has_type(kind) {
            return self.describe_types(&[kind]).await;
        }
        let names = || self.type_names.iter().map(String::as_str);
        let data_source = format!("{DATA_SOURCE_PREFIX}{kind}");
        let near = names()
            .find(|name| *name == data_source)
            .or_else(|| nearest(kind, names()));
        let hint = match near {
            Some(near) => format!("did you mean {near}?"),
            None => format!(
                "to list the provider's types, run `anneal provider list --provider {}`",
                self.source
            ),
        };
        let message = format!("{} {} has no type {kind}", self.source, self.version());
        Err(Failure::with_hint(message, hint))
    }

    fn version(&self) -> &str {
        self.plugin["version"].as_str().unwrap_or_default()
    }

    async fn describe_types(&self, names: &[&str]) -> Outcome<Vec<v1::ProviderType>> {
        let types = self.hosts.types(&self.plugin, names).await;
        let types = types.map_err(Failure::new)?;
        let described = types.schemas().iter().map(|schema| {
            let schema = TypeSchema {
                source: Some(self.source.clone().into()),
                ..schema.clone()
            };
            let mut json = schema.json();
            json["version"] = self.version().into();
            v1::ProviderType {
                provider: self.source.clone(),
                r#type: schema.name,
                description: schema.description,
                schema_json: json.to_string(),
            }
        });
        Ok(described.collect())
    }
}

/// Formats a source address without the default registry host.
fn short_source(source: &Address) -> String {
    let full = source.to_string();
    let stripped = full.strip_prefix(DEFAULT_SOURCE.0);
    let stripped = stripped.and_then(|rest| rest.strip_prefix('/'));
    stripped.map_or(full.clone(), str::to_owned)
}

fn no_provider_error(kind: &str, prefix: &str, installed: &[&Address]) -> Failure {
    let message = format!("no installed provider defines the type {kind}");
    let near = nearest(prefix, installed.iter().map(|source| source.kind()));
    let hint = match near {
        Some(near) => format!("did you mean {}?", kind.replacen(prefix, near, 1)),
        None => format!(
            "specify the provider with `anneal provider schema {kind} --provider SOURCE`, \
             for example hashicorp/{prefix}"
        ),
    };
    Failure::with_hint(message, hint)
}
