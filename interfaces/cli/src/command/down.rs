//! `anneal down`: deletes a stack and waits for the deletion to complete.

use std::path::{Path, PathBuf};

use anneal_client::Client;
use clap::Args;

use crate::apply::delete::delete;
use crate::apply::unnamed::confirm_only_stack;
use crate::cli::{RequestTimeout, WaitLimitArgs};
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::flags::change::BaseRevision;
use crate::flags::terraform::Variables;
use crate::locate::Inputs;
use crate::select::configuration::{check_deletion_by_name, existing_stack, find_stack, locate};
use crate::select::paths::{self, DEFAULT_TEMPLATE, Intent};
use crate::select::target::{self, Target, only_stack_name, template_stack};

/// Arguments of `anneal down`.
#[derive(Debug, Args)]
#[command(
    after_help = "Shows no plan. Without STACK, the first rule that applies selects \
        the stack:\n\n1. With -f FILE, the stack for that template.\n2. With --endpoints, the \
        stack for ./anneal.yaml, if that file exists.\n3. The only stack in the namespace. In a \
        cluster, you are asked to confirm (without a terminal, only a warning is \
        printed).\n\nThe command waits for the deletion to complete; use --wait=DURATION to \
        limit the wait."
)]
pub(crate) struct Down {
    /// Name of the stack, or its template file
    #[arg(value_name = "STACK", conflicts_with = "file")]
    pub(crate) name: Option<String>,

    /// Delete the stack that is named after this template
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
    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        let is_named = (self.name.as_deref()).is_some_and(|name| Target::of_path(name).is_none());
        let file = self.name.as_ref().filter(|name| paths::is_template(name));
        let mut file = file.map(PathBuf::from).or(self.file.clone());
        let mut target = match (&self.name, file.clone()) {
            (Some(name), Some(_)) => target::resolve(ctx, name, Intent::Manage).await?,
            (Some(name), None) => {
                target::require_name(name).map(|()| Target::Stack(name.clone()))?
            }
            (None, Some(file)) => Target::Template { file, stack: None },
            (None, None) => Target::Unspecified,
        };
        target.locate(ctx, || Inputs::of(&[], &[])).await?;
        if let Target::Template { file: located, .. } = &target {
            file = Some(located.clone());
            match &mut self.name {
                Some(name) => target::name_of(ctx, &target, name).await?,
                None => self.file.clone_from(&file),
            }
        }
        let session = ctx.open(Purpose::ChangeThenExecute).await?;
        let outcome = async {
            let name = self.stack_name(ctx, &session).await?;
            let stack = ctx.stack(&name);
            // Neither a default nor a word that also means another stack may select a `.tf` stack.
            if !is_named
                && let Some(found) = find_stack(&session.client, &stack).await?
                && !found.language.is_empty()
                && !self.names_own_directory(ctx, &session.client).await
            {
                return Err(Failure::with_hint(
                    format!("stack {stack} is declared in .tf files; nothing was deleted"),
                    format!("run `anneal destroy {name}`"),
                ));
            }
            check_deletion_by_name(&session.client, &stack).await?;
            delete(ctx, &session, &stack, file, &self.base, self.wait.mode()).await
        }
        .await;
        session.close().await;
        outcome
    }

    /// Returns whether the argument is both a directory and the name of that directory's stack on
    /// the cluster.
    async fn names_own_directory(&self, ctx: &CliContext, client: &Client) -> bool {
        if let Some(name) = self.name.as_deref().filter(|_| ctx.has_endpoints())
            && let Some(Target::Directory(path)) = Target::of_path(name)
            && let Ok(identity) = locate(ctx, &path, &Variables::default())
        {
            let selected = existing_stack(ctx, client, &identity, false).await;
            return selected.is_ok_and(|selected| selected == name);
        }
        false
    }

    async fn stack_name(&self, ctx: &CliContext, session: &Session) -> Outcome<String> {
        let client = &session.client;
        match (&self.name, &self.file) {
            (Some(name), _) => Ok(name.clone()),
            (None, Some(file)) => template_stack(ctx, client, file).await,
            // No stack was named. The fallback in the next arm picks the only existing stack, which
            // is safe for local state. On a remote cluster, that stack may belong to another user,
            // so prefer the name derived from `anneal.yaml`.
            (None, None) if ctx.has_endpoints() && Path::new(DEFAULT_TEMPLATE).exists() => {
                template_stack(ctx, client, Path::new(DEFAULT_TEMPLATE)).await
            }
            (None, None) => {
                let name = only_stack_name(ctx, client).await?;
                if !session.belongs_to_directory() {
                    confirm_only_stack(session, self.confirmation, &ctx.stack(&name)).await?;
                }
                Ok(name)
            }
        }
    }
}
