//! The types of a provider of Terraform, as that on this machine tells them. No member is needed.

use std::sync::Arc;

use anneal_client::v1;
use anneal_provider::{Hosts, TypeSchema, nearest};
use anneal_terraform::install::Address;
use serde_json::Value;

use super::install::{Wanted, places, refused};
use crate::exit::{Failure, Outcome};
use crate::providers;

/// The beginning of a data source's name, which tells it from a resource type's.
const DATA: &str = "data.";
/// The registry that need not be named, and whose the first providers are that people look for.
const USUAL: (&str, &str) = ("registry.terraform.io", "hashicorp");

/// A provider that was chosen.
pub(super) struct Hosted {
    hosts: Arc<dyn Hosts>,
    /// As templates name it.
    source: String,
    program: Value,
    names: Vec<String>,
}

impl Hosted {
    /// The one that was asked for.
    pub(super) async fn wanted(wanted: &Wanted) -> Outcome<Self> {
        Self::choose(&wanted.source, &wanted.constraint.to_string()).await
    }

    /// One of those on this machine, which has this type if any has.
    pub(super) async fn with_type(kind: &str) -> Outcome<Self> {
        let name = kind.strip_prefix(DATA).unwrap_or(kind);
        let word = name.split('_').next().unwrap_or(name);
        let there = places()?.sources().map_err(refused)?;
        let is_usual = |source: &Address| (source.host(), source.namespace()) == USUAL;
        // A provider's types begin with its own name. There are others beside it, such as google-beta.
        let rest_of = |source: &Address| source.kind().strip_prefix(word).map(str::to_owned);
        let mut meant: Vec<_> = there
            .iter()
            .filter_map(|source| Some((rest_of(source)?, !is_usual(source), source)))
            .filter(|(rest, ..)| rest.is_empty() || rest.starts_with('-'))
            .collect();
        meant.sort();
        let mut first = None;
        for (_, _, source) in meant {
            let hosted = Self::choose(source, "").await?;
            if hosted.has(kind) {
                return Ok(hosted);
            }
            first.get_or_insert(hosted);
        }
        first.ok_or_else(|| nobody_has(kind, word, &there.iter().collect::<Vec<_>>()))
    }

    async fn choose(source: &Address, versions: &str) -> Outcome<Self> {
        let registry = providers::registry();
        let hosts = registry.hosts().cloned();
        let hosts = hosts.ok_or_else(|| Failure::refused("this program hosts no providers"))?;
        let program = hosts.choose(&source.to_string(), versions, None).await;
        let program = program.map_err(Failure::refused)?;
        let names = hosts.names(&program).await.map_err(Failure::refused)?;
        Ok(Self {
            hosts,
            source: short(source),
            program,
            names,
        })
    }

    fn has(&self, kind: &str) -> bool {
        self.names.iter().any(|name| name == kind)
    }

    /// All its types, by name.
    pub(super) async fn types(&self) -> Outcome<Vec<v1::ProviderType>> {
        let mut names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        names.sort_unstable();
        self.described(&names).await
    }

    /// This type alone.
    pub(super) async fn only(&self, kind: &str) -> Outcome<Vec<v1::ProviderType>> {
        if self.has(kind) {
            return self.described(&[kind]).await;
        }
        let names = || self.names.iter().map(String::as_str);
        let data_source = format!("{DATA}{kind}");
        let near = names()
            .find(|name| *name == data_source)
            .or_else(|| nearest(kind, names()));
        let hint = match near {
            Some(near) => format!("did you mean {near}?"),
            None => format!("its types: anneal provider list --provider {}", self.source),
        };
        let message = format!("{} {} has no type {kind}", self.source, self.version());
        Err(Failure::refused_with(message, hint))
    }

    fn version(&self) -> &str {
        self.program["version"].as_str().unwrap_or_default()
    }

    async fn described(&self, names: &[&str]) -> Outcome<Vec<v1::ProviderType>> {
        let types = self.hosts.types(&self.program, names).await;
        let types = types.map_err(Failure::refused)?;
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

/// As people write it.
fn short(source: &Address) -> String {
    let full = source.to_string();
    let usual = full.strip_prefix(USUAL.0);
    let usual = usual.and_then(|rest| rest.strip_prefix('/'));
    usual.map_or(full.clone(), str::to_owned)
}

fn nobody_has(kind: &str, word: &str, there: &[&Address]) -> Failure {
    let message = format!("no provider on this machine has the type {kind}");
    let near = nearest(word, there.iter().map(|source| source.kind()));
    let hint = match near {
        Some(near) => format!("did you mean {}?", kind.replacen(word, near, 1)),
        None => format!(
            "name the provider: anneal provider schema {kind} --provider SOURCE, such as hashicorp/{word}"
        ),
    };
    Failure::refused_with(message, hint)
}
