//! The configuration of a resource's provider, as its calls get it: what its definition says, with the secrets that the stack
//! has now. Knows nothing of any one provider.

use std::sync::Arc;

use anneal_definition::{
    Delegated, ParameterValues,
    provider::{HOSTED, ProviderConfig},
};
use anneal_provider::TypeSchema;
use anneal_statemachine::digest::Digest;
use anneal_store::replica::Rows;
use serde_json::Value;

use super::secrets::texts_of;
use crate::parameters::read_parameters;

/// What a provider is told of where and as whom it acts.
#[derive(Clone, Debug, Default)]
pub struct Configured {
    /// Null if nothing is declared.
    pub config: Arc<Value>,
    /// The texts in it that must not come out.
    pub secrets: Vec<String>,
}

impl Configured {
    /// The configuration for what is made as a body says, of a stack with these parameter values. None: its secrets are not
    /// there, which a newer revision may have moved.
    ///
    /// # Errors
    /// If rows can't be read.
    pub fn read(
        rows: &Rows<'_>,
        schema: Option<&TypeSchema>,
        body: &[u8],
        parameters: Option<Digest>,
    ) -> std::io::Result<Option<Self>> {
        let Some(said) = said(schema, body) else {
            return Ok(Some(Self::default()));
        };
        let stored = match parameters {
            Some(digest) => rows.blob(digest)?.unwrap_or_default(),
            None => Default::default(),
        };
        Ok(Self::of(
            said,
            &read_parameters(&stored).unwrap_or_default(),
        ))
    }

    /// What the provider of a source is told where no definition says it: whose rights were handed on.
    pub fn of_rights(source: &str, parameters: &ParameterValues) -> Option<Self> {
        let config = Delegated::kept(parameters).filter(|rights| rights.source == source)?;
        Some(Self {
            config: Arc::new(config.as_config()),
            secrets: Vec::new(),
        })
    }

    /// The configuration that a definition means with these parameter values, if its secrets are among them.
    pub fn of(said: ProviderConfig, parameters: &ParameterValues) -> Option<Self> {
        let secrets = said.secrets(parameters)?;
        let mut hidden = secrets.clone();
        if let Some(hidden) = hidden.as_object_mut() {
            // The chosen program stands among the secrets, and is none.
            hidden.remove(HOSTED);
        }
        Some(Self {
            secrets: texts_of(&hidden),
            config: Arc::new(said.with(secrets)),
        })
    }
}

/// What a body says of the configuration of its provider. Most types have none, and their bodies are not read for it.
pub fn said(schema: Option<&TypeSchema>, body: &[u8]) -> Option<ProviderConfig> {
    schema?.source.as_ref()?;
    ProviderConfig::of(body).ok().flatten()
}

/// What may be seen of that; null if there is nothing.
pub fn open(schema: Option<&TypeSchema>, body: &[u8]) -> Value {
    let open = said(schema, body).map(|said| said.open);
    let says_something = |open: &Value| open.as_object().is_none_or(|open| !open.is_empty());
    open.filter(says_something).unwrap_or_default()
}
