//! `anneal stack show`, `export`, `graph` and `explain`: read-only views of a stack.

use std::path::{self, Path, PathBuf};

use anneal_client::{Client, StackName, v1};
use anneal_tf_state_export::is_configuration;
use clap::Args;

use super::{ReadArgs, StackArgs, exports, to_tfstate};
use crate::cli::OutputFormat;
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::notes::inspect_stack;
use crate::output::listing::Listing;
use crate::output::{self, Out, dot, json, table};

/// Arguments of `anneal stack show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Print the stack's template or .tf files. Templates are normalized and lose their comments
    #[arg(long)]
    template: bool,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl Show {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        inspect_stack(ctx, &stack, async |client| {
            let mut out = Out::new();
            if self.template {
                let text = client
                    .stack_template(&stack, self.read.options())
                    .await
                    .map_err(failure)?;
                out.bytes(text.as_bytes())?;
                return out.finish();
            }
            let stack = client
                .show_stack(&stack, self.read.options())
                .await
                .map_err(failure)?;
            let secrets = self.read.show_secrets;
            match ctx.format() {
                OutputFormat::Table => out.text(&table::stack(&stack, secrets))?,
                OutputFormat::Json => out.stack(stack, secrets)?,
            }
            out.finish()
        })
        .await
    }
}

/// Arguments of `anneal stack export`.
#[derive(Debug, Args)]
#[command(
    after_help = "Prints JSON in the format of `openstack stack export`: the template, \
        environment, parameters, files and each resource's object ID. `anneal stack adopt` \
        creates a stack from this output. Hidden parameters and generated secrets are omitted \
        unless --show-secrets is given, and an export that lacks a generated secret cannot be \
        adopted.\n\nWith --tfstate, writes a state file with which Terraform can manage the same \
        objects. State files contain secrets in plain text, so --show-secrets is required. An \
        existing state file is copied to FILE.backup, and the new file continues its \
        lineage.\n\n--tfstate is required if the stack was created from a Terraform \
        configuration."
)]
pub(crate) struct Export {
    #[command(flatten)]
    target: StackArgs,

    /// Export the resources of Terraform providers as a Terraform state file instead [default:
    /// standard output]
    #[arg(
        long,
        value_name = "FILE",
        num_args = 0..=1,
        default_missing_value = "-",
        requires = "show_secrets"
    )]
    tfstate: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl Export {
    pub(super) async fn resolve(&mut self, ctx: &CliContext) -> Outcome {
        // Resolving a path may change the working directory.
        if let Some(file) = self.tfstate.as_mut().filter(|file| file.as_os_str() != "-")
            && Path::new(&self.target.stack).exists()
        {
            *file = path::absolute(&*file).map_err(|error| Failure::new(error.to_string()))?;
        }
        self.target.resolve(ctx).await
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            // Read the status first, because a create may finish right after the export.
            let status = client.stack_status(&stack).await.map_err(failure)?;
            let text = client.export_stack(&stack, self.read.options()).await;
            let text = text.map_err(failure)?;
            if status.status != "converged" && !is_configuration(&text) {
                output::warn(&format!(
                    "stack {0} has not converged, so this export may omit objects that are being \
                     created, replaced or deleted; `stack adopt` refuses it if any are stateful\n  \
                     before you abandon the stack, finish or roll back its change and export \
                     again; see: anneal stack explain {0}",
                    stack.name
                ));
            }
            if let Some(file) = &self.tfstate {
                let outputs = client.outputs(&stack, &[], self.read.options()).await;
                to_tfstate::export(&text, outputs.map_err(failure)?, file)?;
                if is_configuration(&text) || exports::fit_in_state_file(&text) {
                    exports::record_export(client, &status).await;
                }
                return Ok(());
            }
            to_tfstate::require_template(&text, &self.target.stack)?;
            warn_about_adoption(&status, &text);
            let mut out = Out::new();
            out.bytes(&text)?;
            out.finish()?;
            if self.read.show_secrets {
                exports::record_export(client, &status).await;
            }
            Ok(())
        })
        .await
    }
}

/// Warns about what adopting `export` would lose, while the stack can still be kept.
fn warn_about_adoption(stack: &v1::Stack, export: &[u8]) {
    if stack.drifted > 0 {
        output::warn(&format!(
            "adopting this export may reset drifted objects to the template\n  to list those \
             objects, run: anneal stack check {} --report-only",
            stack.name
        ));
    }
    let export: serde_json::Value = serde_json::from_slice(export).unwrap_or_default();
    for (name, resource) in export["template"]["resources"]
        .as_object()
        .into_iter()
        .flatten()
    {
        if resource["type"] == "Anneal::Command" && resource["properties"]["read"].is_null() {
            output::warn(&format!(
                "resource {name} cannot be adopted, because it has no `read` command"
            ));
        }
    }
}

/// Arguments of `anneal stack graph`.
#[derive(Debug, Args)]
#[command(after_help = "Example: anneal stack graph web | dot -Tsvg > web.svg")]
pub(crate) struct Graph {
    #[command(flatten)]
    pub(super) target: StackArgs,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl Graph {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            let nodes = client
                .graph(&stack, self.read.options())
                .await
                .map_err(failure)?;
            match ctx.format() {
                OutputFormat::Table => {
                    let mut out = Out::new();
                    dot::write(&mut out, &stack.name, &nodes)?;
                    out.finish()
                }
                OutputFormat::Json => {
                    let mut listing = Listing::open(OutputFormat::Json, &[]);
                    listing.page(nodes, |_| Vec::new(), json::GraphNode::from)?;
                    listing.close("")
                }
            }
        })
        .await
    }
}

/// Arguments of `anneal stack explain`.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    pub(super) target: StackArgs,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl Explain {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        inspect_stack(ctx, &stack, async |client| {
            explain(ctx, client, &stack, None, &self.read).await
        })
        .await
    }
}

/// Prints the reasons why a stack, or one of its resources, is blocked.
pub(crate) async fn explain(
    ctx: &CliContext,
    client: &Client,
    stack: &StackName,
    resource: Option<&str>,
    reading: &ReadArgs,
) -> Outcome {
    let reply = client
        .explain(stack, resource, reading.options())
        .await
        .map_err(failure)?;
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Table => {
            let subject = resource.unwrap_or(&stack.name);
            out.text(&table::explanation(subject, &reply))?;
            if reply.sync == "drifted" {
                let command = table::stack_command("check", &stack.namespace, &stack.name);
                out.line(&format!(
                    "to see the differences, run: {command} --report-only"
                ))?;
            }
        }
        OutputFormat::Json => out.json(&json::Explanation::from(reply))?,
    }
    out.finish()
}
