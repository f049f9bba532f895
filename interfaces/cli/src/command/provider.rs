//! `anneal provider …`: resource types, their properties and attributes.
//!
//! With no cluster named, those that are built into this binary; a cluster may offer others. And the providers of Terraform
//! that are on this machine, with their types.

mod hosted;
mod install;

use std::time::Duration;

use anneal_client::v1;
use anneal_provider::{is_hosted, nearest};
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::call::Call;
use crate::cli::{CallLimit, Form};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, json, schema};
use crate::providers;
use crate::refusal::failure;
use hosted::Hosted;
use install::Wanted;

/// What to do with providers.
#[derive(Debug, Subcommand)]
pub(crate) enum Provider {
    /// List resource types
    List(List),
    /// Show the properties and attributes of resource types
    Schema(Schema),
    /// Install a provider of Terraform on this machine
    Install(install::Install),
}

/// Lists resource types.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the providers of Terraform that are installed on this machine instead
    #[arg(long, conflicts_with = "provider")]
    installed: bool,

    /// List the types of this provider of Terraform instead, such as hashicorp/aws
    #[arg(long, value_name = "SOURCE[@VERSION]")]
    provider: Option<Wanted>,

    #[command(flatten)]
    limit: CallLimit,
}

/// Shows schemas.
#[derive(Debug, Args)]
pub(crate) struct Schema {
    /// The resource type; all of them without it. Providers of Terraform on this machine are asked for theirs
    #[arg(value_name = "TYPE")]
    kind: Option<String>,

    /// The provider of Terraform that has it, such as hashicorp/aws. It is got if it is not on this machine
    #[arg(long, value_name = "SOURCE[@VERSION]")]
    provider: Option<Wanted>,

    #[command(flatten)]
    limit: CallLimit,
}

impl Provider {
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::List(list) => list.limit.timeout,
            Self::Schema(schema) => schema.limit.timeout,
            Self::Install(_) => None,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::List(List {
                installed: true, ..
            }) => install::list(call).await,
            Self::List(List {
                provider: Some(wanted),
                ..
            }) => list(call, Hosted::wanted(&wanted).await?.types().await?),
            Self::List(_) => list(call, types(call).await?),
            Self::Schema(schema) => {
                let types = schema.types(call).await?;
                schema.show(call, types)
            }
            Self::Install(install) => install.run(call).await,
        }
    }
}

fn list(call: &Call, types: Vec<v1::ProviderType>) -> Outcome {
    let mut listing = Listing::open(call.form(), &["type", "description"]);
    let row = |found: &v1::ProviderType| {
        let summary = first_sentence(&found.description);
        vec![found.r#type.clone(), summary.to_owned()]
    };
    listing.page(types, row, json::ProviderType::from)?;
    listing.close("no resource types")
}

/// What fits a line; the schema has the rest.
fn first_sentence(text: &str) -> &str {
    let end = text.find(". ").map_or(text.len(), |at| at + 1);
    &text[..end]
}

impl Schema {
    /// All types among which the wanted one is, if there is such a type.
    async fn types(&self, call: &Call) -> Outcome<Vec<v1::ProviderType>> {
        match (&self.provider, &self.kind) {
            (Some(wanted), None) => Hosted::wanted(wanted).await?.types().await,
            (Some(wanted), Some(kind)) => Hosted::wanted(wanted).await?.only(kind).await,
            (None, None) => types(call).await,
            (None, Some(kind)) => {
                let types = types(call).await?;
                if !is_hosted(kind) || types.iter().any(|found| found.r#type == *kind) {
                    return Ok(types);
                }
                Hosted::with_type(kind).await?.only(kind).await
            }
        }
    }

    fn show(self, call: &Call, types: Vec<v1::ProviderType>) -> Outcome {
        let mut out = Out::new();
        match &self.kind {
            None => {
                let all = types.iter().map(parse).collect::<Outcome<Vec<_>>>()?;
                match call.form() {
                    Form::Json => out.json(&all)?,
                    Form::Table => {
                        for (number, schema) in all.iter().enumerate() {
                            out.text(if number > 0 { "\n" } else { "" })?;
                            out.text(&schema::show(schema))?;
                        }
                    }
                }
            }
            Some(kind) => {
                let found = types.iter().find(|found| found.r#type == *kind);
                let found = found.ok_or_else(|| unknown(kind, &types))?;
                let schema = parse(found)?;
                match call.form() {
                    Form::Json => out.json(&schema)?,
                    Form::Table => out.text(&schema::show(&schema))?,
                }
            }
        }
        out.done()
    }
}

fn unknown(kind: &str, types: &[v1::ProviderType]) -> Failure {
    let known = types.iter().map(|found| found.r#type.as_str());
    let hint = match nearest(kind, known) {
        Some(near) => format!("did you mean {near}?"),
        None => "the types that there are: anneal provider list".into(),
    };
    Failure::refused_with(format!("no provider has the type {kind}"), hint)
}

fn parse(found: &v1::ProviderType) -> Outcome<Value> {
    serde_json::from_str(&found.schema_json).map_err(|error| {
        Failure::refused(format!(
            "the schema of {} cannot be read: {error}",
            found.r#type
        ))
    })
}

async fn types(call: &Call) -> Outcome<Vec<v1::ProviderType>> {
    if !call.names_cluster() {
        return Ok(providers::types());
    }
    let session = call.open(Purpose::Look).await?;
    let types = session.client.provider_types(None).await.map_err(failure);
    session.close().await;
    types
}
