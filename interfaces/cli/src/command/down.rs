//! `anneal down`: deletes a stack and waits for the deletion to complete.

use std::path::{Path, PathBuf};

use anneal_client::{Goal, Read, RequestId, StackName};
use clap::Args;

use super::change::BaseRevision;
use super::guess::confirm_only_stack;
use super::target::{DEFAULT_TEMPLATE, default_stack_name, existing_stack_name, only_stack_name};
use crate::cli::{RequestTimeout, WaitLimitArgs};
use crate::client_error::failure;
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{CommittedChange, finish_with_goal, watch_before_delete};

/// Arguments of `anneal down`.
#[derive(Debug, Args)]
#[command(
    after_help = "The inverse of `anneal up`. Without STACK, the first rule that applies selects \
        the stack:\n\n1. With -f FILE, the stack for that template.\n2. With --endpoints, the \
        stack for ./anneal.yaml, if that file exists.\n3. The only stack in the namespace. In a \
        cluster, you are asked to confirm (without a terminal, only a warning is \
        printed).\n\nThe command waits for the deletion to complete; use --wait=DURATION to \
        limit the wait."
)]
pub(crate) struct Down {
    /// Name of the stack
    #[arg(value_name = "STACK", conflicts_with = "file")]
    pub(crate) name: Option<String>,

    /// Delete the stack that `anneal up -f FILE` creates
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    pub(crate) wait: WaitLimitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Down {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let session = ctx.open(Purpose::ChangeThenExecute).await?;
        let outcome = async {
            let name = self.stack_name(ctx, &session).await?;
            let stack = ctx.stack(&name);
            reject_configuration(&session, &stack).await?;
            let wait_mode = self.wait.mode();
            let watch = watch_before_delete(&session.client, &stack, wait_mode).await?;
            let reply = session
                .client
                .delete_stack(&RequestId::fresh(), &stack, self.base.base_revision)
                .await
                .map_err(failure)?;
            let change =
                CommittedChange::from_reply(&stack, reply, "being deleted").with_watch(watch);
            finish_with_goal(ctx, &session, change, Goal::Deleted, wait_mode).await
        }
        .await;
        session.close().await;
        outcome
    }

    async fn stack_name(&self, ctx: &CliContext, session: &Session) -> Outcome<String> {
        let client = &session.client;
        match (&self.name, &self.file) {
            // Accept `anneal down stack.yaml` as the counterpart of `anneal up stack.yaml`.
            (Some(name), _) => existing_stack_name(ctx, client, name.clone()).await,
            (None, Some(file)) => default_stack_name(Path::new(file)),
            // No stack was named. The fallback in the next arm picks the only existing stack, which
            // is safe for local state. On a remote cluster, that stack may belong to another user,
            // so prefer the name derived from `anneal.yaml`.
            (None, None) if ctx.has_endpoints() && Path::new(DEFAULT_TEMPLATE).exists() => {
                default_stack_name(Path::new(DEFAULT_TEMPLATE))
            }
            (None, None) => {
                let name = only_stack_name(ctx, client).await?;
                if !session.is_embedded() {
                    confirm_only_stack(session, self.confirmation, &ctx.stack(&name)).await?;
                }
                Ok(name)
            }
        }
    }
}

/// Fails if `stack` was created from a Terraform configuration. Such a stack needs `anneal
/// destroy`, because `down` shows no plan and does not know the Terraform workspace.
///
/// A failure to read the stack is ignored here, because the delete request reports the error.
async fn reject_configuration(session: &Session, stack: &StackName) -> Outcome {
    match session.client.show_stack(stack, Read::default()).await {
        Ok(shown) if !shown.language.is_empty() => Err(Failure::with_hint(
            format!(
                "stack {stack} is declared by a Terraform configuration, which `anneal down` \
                does not support; nothing was deleted"
            ),
            "run `anneal destroy` in the configuration's directory",
        )),
        _ => Ok(()),
    }
}
