//! `anneal provider`: shows resource types with their properties and attributes.
//!
//! Without endpoints, the commands show the types built into this binary. A cluster may offer
//! additional types. The commands also cover Terraform providers installed on this machine.

mod hosted;
mod install;

use std::time::Duration;

use anneal_client::v1;
use anneal_provider_core::{is_hosted, nearest};
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, json, schema};
use crate::providers;
use hosted::LocalProvider;
use install::ProviderRequirement;

/// Subcommands of `anneal provider`.
#[derive(Debug, Subcommand)]
pub(crate) enum Provider {
    /// List resource types
    List(List),
    /// Show the properties and attributes of resource types
    Schema(Schema),
    /// Install a Terraform provider on this machine
    Install(install::Install),
}

/// Arguments of `anneal provider list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the Terraform providers installed on this machine instead
    #[arg(long, conflicts_with = "provider")]
    installed: bool,

    /// List the resource types of this Terraform provider instead, such as hashicorp/aws
    #[arg(long, value_name = "SOURCE[@VERSION]")]
    provider: Option<ProviderRequirement>,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal provider schema`.
#[derive(Debug, Args)]
pub(crate) struct Schema {
    /// Resource type to show; omit to show all types. Terraform types are looked up in the
    /// providers installed on this machine
    #[arg(value_name = "TYPE")]
    kind: Option<String>,

    /// Terraform provider that defines the type, such as hashicorp/aws. Downloaded if not installed
    #[arg(long, value_name = "SOURCE[@VERSION]")]
    provider: Option<ProviderRequirement>,

    #[command(flatten)]
    limit: RequestTimeout,
}

impl Provider {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::List(list) => list.limit.timeout,
            Self::Schema(schema) => schema.limit.timeout,
            Self::Install(_) => None,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::List(List {
                installed: true, ..
            }) => install::list(ctx).await,
            Self::List(List {
                provider: Some(requirement),
                ..
            }) => list(
                ctx,
                LocalProvider::resolve(&requirement).await?.types().await?,
            ),
            Self::List(_) => list(ctx, types(ctx).await?),
            Self::Schema(schema) => {
                let types = schema.types(ctx).await?;
                schema.show(ctx, types)
            }
            Self::Install(install) => install.run(ctx).await,
        }
    }
}

fn list(ctx: &CliContext, types: Vec<v1::ProviderType>) -> Outcome {
    let mut listing = Listing::open(ctx.format(), &["type", "description"]);
    let row = |found: &v1::ProviderType| {
        let summary = first_sentence(&found.description);
        vec![found.r#type.clone(), summary.to_owned()]
    };
    listing.page(types, row, json::ProviderType::from)?;
    listing.close("no resource types")
}

/// Returns the first sentence of a description, for use in a listing.
fn first_sentence(text: &str) -> &str {
    let end = text.find(". ").map_or(text.len(), |at| at + 1);
    &text[..end]
}

impl Schema {
    /// Fetches the schemas of resource types. If the user asked for a single type, the result may
    /// include other types too, so the caller must filter the list.
    async fn types(&self, ctx: &CliContext) -> Outcome<Vec<v1::ProviderType>> {
        match (&self.provider, &self.kind) {
            (Some(requirement), None) => LocalProvider::resolve(requirement).await?.types().await,
            (Some(requirement), Some(kind)) => {
                LocalProvider::resolve(requirement)
                    .await?
                    .single_type(kind)
                    .await
            }
            (None, None) => types(ctx).await,
            (None, Some(kind)) => {
                let types = types(ctx).await?;
                if !is_hosted(kind) || types.iter().any(|found| found.r#type == *kind) {
                    return Ok(types);
                }
                LocalProvider::with_type(kind)
                    .await?
                    .single_type(kind)
                    .await
            }
        }
    }

    fn show(self, ctx: &CliContext, types: Vec<v1::ProviderType>) -> Outcome {
        let mut out = Out::new();
        match &self.kind {
            None => {
                let all = types
                    .iter()
                    .map(parse_schema)
                    .collect::<Outcome<Vec<_>>>()?;
                match ctx.format() {
                    OutputFormat::Json => out.json(&all)?,
                    OutputFormat::Table => {
                        for (number, schema) in all.iter().enumerate() {
                            out.text(if number > 0 { "\n" } else { "" })?;
                            out.text(&schema::show(schema))?;
                        }
                    }
                }
            }
            Some(kind) => {
                let found = types.iter().find(|found| found.r#type == *kind);
                let found = found.ok_or_else(|| unknown_type_error(kind, &types))?;
                let schema = parse_schema(found)?;
                match ctx.format() {
                    OutputFormat::Json => out.json(&schema)?,
                    OutputFormat::Table => out.text(&schema::show(&schema))?,
                }
            }
        }
        out.finish()
    }
}

fn unknown_type_error(kind: &str, types: &[v1::ProviderType]) -> Failure {
    let known = types.iter().map(|found| found.r#type.as_str());
    let hint = match nearest(kind, known) {
        Some(near) => format!("did you mean {near}?"),
        None => "to list the available types, run `anneal provider list`".into(),
    };
    Failure::with_hint(format!("unknown resource type {kind}"), hint)
}

fn parse_schema(found: &v1::ProviderType) -> Outcome<Value> {
    serde_json::from_str(&found.schema_json).map_err(|error| {
        Failure::new(format!(
            "cannot parse the schema of {}: {error}",
            found.r#type
        ))
    })
}

async fn types(ctx: &CliContext) -> Outcome<Vec<v1::ProviderType>> {
    if !ctx.has_endpoints() {
        return providers::types();
    }
    let session = ctx.open(Purpose::RequestOnly).await?;
    let types = session
        .client
        .provider_types_in(ctx.namespace(), None)
        .await
        .map_err(failure);
    session.close().await;
    types
}
