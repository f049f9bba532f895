//! Provider configuration as it is stored. The public part is in the body of each resource, and
//! the secrets are among the stack's hidden parameters.

use serde_json::Value as Json;

use crate::body;
use crate::definition::{ParameterValue, ParameterValues};
use crate::evaluation::EvaluateError;

/// What the names of secrets among the parameters begin with.
pub const PREFIX: &str = "$provider.";

/// The key under which a provider's configuration has the program that was chosen.
pub const HOSTED: &str = "$program";

/// Where programs are looked for that say nothing else.
const USUAL_REGISTRY: &str = "registry.terraform.io/";

static NOTHING: Json = Json::Null;

/// What a definition says of the configuration of its provider.
#[derive(Clone, Debug, PartialEq)]
pub struct ProviderConfig {
    /// What may be seen of it.
    pub open: Json,
    /// The name of the rest among the parameter values.
    secrets: Option<String>,
}

impl ProviderConfig {
    /// What a resource's body says; none if no provider is declared for it.
    ///
    /// # Errors
    /// If the bytes are no body.
    pub fn of(body: &[u8]) -> Result<Option<Self>, EvaluateError> {
        let found = body::decode_provider(body)?;
        Ok(found.map(|(open, secrets)| Self {
            open: open.to_json(),
            secrets,
        }))
    }

    /// What is secret in it; null if nothing is, none if that is not kept.
    pub fn secrets<'a>(&self, parameters: &'a ParameterValues) -> Option<&'a Json> {
        match &self.secrets {
            None => Some(&NOTHING),
            Some(name) => parameters.get(name).map(|parameter| &parameter.value),
        }
    }

    /// All of it, with what is secret put in.
    pub fn with(self, secrets: &Json) -> Json {
        let mut whole = self.open;
        put_in(&mut whole, secrets);
        whole
    }

    /// The provider's name under `providers`. Known only if its configuration has secrets, as that of
    /// every Terraform provider does.
    pub fn name(&self) -> Option<&str> {
        let (name, _digest) = self
            .secrets
            .as_ref()?
            .strip_prefix(PREFIX)?
            .rsplit_once('.')?;
        Some(name)
    }
}

fn put_in(whole: &mut Json, secrets: &Json) {
    match (whole, secrets) {
        (_, Json::Null) => {}
        (Json::Object(whole), Json::Object(secrets)) => {
            for (key, secret) in secrets {
                put_in(whole.entry(key.clone()).or_insert(Json::Null), secret);
            }
        }
        (whole, secret) => *whole = secret.clone(),
    }
}

/// The program that was chosen for a source when these values were declared.
pub fn program_of<'a>(values: &'a ParameterValues, source: &str) -> Option<&'a Json> {
    let secrets = values.iter().filter(|(name, _)| name.starts_with(PREFIX));
    let programs =
        secrets.filter_map(|(_, secret)| Some((secret.given, secret.value.get(HOSTED)?)));
    let is_it = |(_, program): &(bool, &Json)| {
        let of = program.get("source").and_then(Json::as_str);
        of.is_some_and(|of| short_address(of) == source)
    };
    // What is only kept of an earlier declaration comes last.
    let found = programs.filter(is_it).min_by_key(|(is_kept, _)| *is_kept);
    found.map(|(_, program)| program)
}

/// The one way to write an address.
pub fn short_address(source: &str) -> String {
    let source = source.to_lowercase();
    let short = source.strip_prefix(USUAL_REGISTRY).map(str::to_owned);
    short.unwrap_or(source)
}

/// Keeps what earlier declarations say in secret: what was made with it is deleted with it. One that is only kept counts as
/// `given`.
///
/// `nothing_left`: all that there is was made as last declared, so that what was only kept has served its time.
pub fn keep_provider_secrets(
    values: &mut ParameterValues,
    before: &ParameterValues,
    nothing_left: bool,
) {
    fn declared(values: &ParameterValues) -> impl Iterator<Item = &String> {
        let secrets = values.iter().filter(|(name, _)| name.starts_with(PREFIX));
        secrets
            .filter(|(_, value)| !value.given)
            .map(|(name, _)| name)
    }
    // The same declaration again changes nothing, whatever is kept beside it.
    let drop_kept = nothing_left && !declared(values).eq(declared(before));
    let earlier = before.iter().filter(|(name, _)| name.starts_with(PREFIX));
    for (name, value) in earlier.filter(|(_, value)| !(drop_kept && value.given)) {
        values
            .entry(name.clone())
            .or_insert_with(|| ParameterValue {
                given: true,
                ..value.clone()
            });
    }
}
