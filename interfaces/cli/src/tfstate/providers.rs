//! The providers that a state names, asked on this machine for what only they know: schemas, and old states in today's form.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_provider::{Companion, Hosts as _};
use anneal_terraform::schema::Schema;
use anneal_terraform::{Known, TerraformProviders};
use serde_json::{Map, Value as Json};

use crate::exit::{Failure, Outcome};

/// Those that were asked for, by source.
pub(crate) struct Programs {
    providers: TerraformProviders,
    chosen: BTreeMap<String, Json>,
}

impl Programs {
    pub(crate) fn new() -> Self {
        Self {
            providers: TerraformProviders::new(&Companion::this_program(), crate::providers::warn),
            chosen: BTreeMap::new(),
        }
    }

    /// The program of a provider; fetched, if it has to be.
    pub(super) async fn program(&mut self, source: &str, version: Option<&str>) -> Outcome<Json> {
        if let Some(program) = self.chosen.get(source) {
            return Ok(program.clone());
        }
        let program = self
            .providers
            .choose(source, version.unwrap_or_default(), None);
        let program = program.await.map_err(|why| {
            Failure::refused_with(
                format!("the provider {source} is not to be had here: {why}"),
                format!("put it on this machine: anneal provider install {source}"),
            )
        })?;
        self.chosen.insert(source.to_owned(), program.clone());
        Ok(program)
    }

    /// The schema of a provider's own configuration.
    pub(super) async fn config_schema(&self, program: &Json) -> Result<Arc<Schema>, String> {
        self.providers.config_schema(program).await
    }

    /// The schema of a type, and a state in its form.
    pub(super) async fn read(
        &self,
        program: &Json,
        type_name: &str,
        known: &Known,
    ) -> Result<(Arc<Schema>, Map<String, Json>), String> {
        let schema = self.providers.schema(program, type_name).await?;
        let schema = schema.ok_or(format!("its provider has no type {type_name}"))?;
        let values = self.providers.upgraded(program, type_name, known).await?;
        Ok((schema, values))
    }
}
