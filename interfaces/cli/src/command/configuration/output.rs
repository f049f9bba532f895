//! `anneal output`: prints the outputs of a stack as Terraform does.

use std::path::Path;

use anneal_client::{Read, StackName, v1};
use anneal_tfconfig::identity::{Choice, StackIdentity};
use anneal_tfconfig::outputs;
use clap::Args;

use super::{PipelineFlags, Variables, identify, implicit_directory, related_hint, select_stack};
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::command::target::{DEFAULT_TEMPLATE, default_stack_name};
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out};

/// Arguments of `anneal output`.
#[derive(Debug, Args)]
#[command(
    after_help = "As in Terraform, sensitive values are masked when all outputs are listed. They \
        are printed in clear text if you pass an output name, --json or --raw."
)]
pub(crate) struct Output {
    /// Print only the value of this output
    name: Option<String>,

    /// Name of the stack [default: the stack of this directory]
    #[arg(long, value_name = "NAME")]
    stack: Option<String>,

    /// Print JSON, like --output json
    #[arg(long)]
    pub(crate) json: bool,

    /// Print a string, number or boolean without quotes or a newline
    #[arg(long, requires = "name", conflicts_with = "json")]
    raw: bool,

    #[command(flatten)]
    pipeline: PipelineFlags,

    // The `backend` block may use variables.
    #[command(flatten)]
    variables: Variables,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Output {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let (stack, identity) = self.select(ctx)?;
        if identity.is_some() && !ctx.has_endpoints() && !Embedded::exists() {
            return Err(Failure::with_hint(
                "this directory has no local state",
                "run `anneal apply` first, or select a cluster with --endpoints",
            ));
        }
        let session = ctx.open(Purpose::RequestOnly).await?;
        let found = self.fetch(ctx, &session, stack, identity).await;
        session.close().await;
        self.print(ctx.format(), &found?)
    }

    /// Determines which stack to read the outputs from. For a directory of `.tf` files, also
    /// returns the identity by which to find the stack.
    fn select(&self, ctx: &CliContext) -> Outcome<(StackName, Option<StackIdentity>)> {
        let template = Path::new(DEFAULT_TEMPLATE);
        match (&self.stack, implicit_directory()) {
            (Some(name), _) => Ok((ctx.stack(name), None)),
            (None, Some(_)) => {
                let identity = identify(ctx, &self.variables)?;
                Ok((ctx.stack(identity.default_name()), Some(identity)))
            }
            _ if template.exists() => Ok((ctx.stack(&default_stack_name(template)?), None)),
            _ => Err(Failure::Usage(format!(
                "no .tf files and no {DEFAULT_TEMPLATE} in this directory; pass --stack NAME"
            ))),
        }
    }

    async fn fetch(
        &self,
        ctx: &CliContext,
        session: &Session,
        mut stack: StackName,
        identity: Option<StackIdentity>,
    ) -> Outcome<Vec<v1::Output>> {
        if let Some(identity) = identity {
            let choice = &Choice::ByIdentity;
            let found = select_stack(&session.client, &stack.namespace, &identity, choice).await?;
            stack.name = match &found.related[..] {
                [] => found.name,
                [only] if only.is_selectable && session.is_embedded() => only.name.clone(),
                [first, ..] => {
                    let message = "this configuration has no stack";
                    return Err(Failure::with_hint(message, related_hint(first)));
                }
            };
        }
        let names = self.name.as_slice();
        let mut read = Read::default();
        let found = session.client.outputs(&stack, names, read).await;
        let found = found.map_err(failure)?;
        // Reading secret outputs requires a more privileged role. Repeat the request with
        // `show_secrets` only if a secret value will actually be printed.
        let prints_secrets = self.name.is_some() || ctx.format() == OutputFormat::Json;
        read.show_secrets = prints_secrets && found.iter().any(|output| output.hidden);
        if read.show_secrets {
            (session.client.outputs(&stack, names, read).await).map_err(failure)
        } else {
            Ok(found)
        }
    }

    fn print(&self, format: OutputFormat, found: &[v1::Output]) -> Outcome {
        let named = self.name.as_ref().map(|name| {
            let output = found
                .iter()
                .find(|it| it.name == *name && !outputs::is_null(it));
            output.ok_or_else(|| Failure::new(format!("output {name} does not exist or is null")))
        });
        let text = match (named.transpose()?, format) {
            (Some(output), _) if self.raw => outputs::raw(output),
            (Some(output), OutputFormat::Json) => outputs::json_value(output).map(|it| it + "\n"),
            (Some(output), OutputFormat::Table) => outputs::expression(output).map(|it| it + "\n"),
            (None, OutputFormat::Json) => outputs::json_listing(found).map(|it| it + "\n"),
            (None, OutputFormat::Table) => Ok(outputs::listing(found)),
        };
        let text = text.map_err(Failure::new)?;
        if text.is_empty() && !self.raw {
            output::note("note: the stack has no outputs");
        }
        let mut out = Out::new();
        if output::is_interactive() {
            out.text(&text)?
        } else {
            out.bytes(text.as_bytes())?
        }
        out.finish()
    }
}
