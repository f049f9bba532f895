//! `anneal up`: creates or updates a stack and waits for it to converge.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anneal_client::{Client, Error, Goal, Read, StackName, SubmitOptions, v1};
use anneal_node::submit::check_name;
use clap::Args;

use super::change::{BaseRevision, Imports, Plan, StackOptions};
use super::stack::preview::preview;
use super::stack::submit::warn;
use crate::cli::TemplateInputs;
use crate::cli::{WaitLimitArgs, WaitMode};
use crate::client_error::{failure, with_sources};
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::follow::{
    ChangeSummary, CommittedChange, Headline, RefreshResult, finish_with_goal, refresh_stack,
    report_interrupted, report_reached,
};
use crate::interrupt::Interrupts;
use crate::submission::TemplateBundle;

/// Template file used when no file is specified.
pub(crate) const DEFAULT_TEMPLATE: &str = "anneal.yaml";

/// Arguments of `anneal up`.
#[derive(Debug, Args)]
#[command(
    after_help = "Without --endpoints, this command runs an embedded single-member cluster in ./.anneal \
     and exits when the stack has converged. Submitting the same template again refreshes \
     the existing resources and repairs any drift.\n\nPress Ctrl-C once to stop after the \
     running actions finish; the next `anneal up` continues from there. Press Ctrl-C twice \
     to exit immediately.\n\nWhen output is not a terminal, a progress line is printed every \
     10 s. Setting --progress-interval (or ANNEAL_PROGRESS_INTERVAL) changes the interval \
     and also enables progress with -o json, on standard error."
)]
pub(crate) struct Up {
    /// Name of the stack [default: the template's file name without its extension, or the directory
    /// name for anneal.yaml]
    #[arg(value_name = "STACK")]
    name: Option<String>,

    /// Template file, or `-` for standard input [default: anneal.yaml]. Included files are resolved
    /// relative to the template
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,

    /// Show the planned changes without applying them
    #[arg(long, alias = "dry-run", conflicts_with_all = ["wait", "plan"])]
    preview: bool,

    /// Skip checking existing resources for drift
    #[arg(long, alias = "no-look")]
    no_refresh: bool,

    #[command(flatten)]
    wait: WaitLimitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    plan: Plan,

    #[command(flatten)]
    imports: Imports,

    #[command(flatten)]
    pub(crate) options: StackOptions,
}

impl Up {
    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        // Accept a template path in place of the stack name, because new users tend to type `anneal
        // up stack.yaml`.
        if self.file.is_none()
            && let Some(name) = self.name.take_if(|name| is_template(name))
        {
            match is_legacy_stack_name(ctx, &name).await? {
                true => self.name = Some(name),
                false => self.file = Some(name.into()),
            }
        }
        let file = template_path(self.file.as_deref())?;
        let name = match &self.name {
            Some(name) => name.clone(),
            None => default_stack_name(&file)?,
        };
        let stack = ctx.stack(&name);
        let bundle = TemplateBundle::read(&file, &self.inputs)?;
        let sources = bundle.sources();
        let mut submission = bundle.submission(v1::Verb::Up, stack.clone());
        let more = SubmitOptions {
            tags: self.options.tags(),
            ..self.imports.into()
        };
        submission.options = self.options.into();
        submission.base_revision = self.base.base_revision;
        submission.plan_id = self.plan.plan;
        let purpose = match self.preview {
            true => Purpose::RequestOnly,
            false => Purpose::ChangeThenExecute,
        };
        let session = ctx.open_or_create(purpose).await?;
        let outcome = async {
            if self.preview {
                return preview(ctx, &session.client, &submission, &more, &sources).await;
            }
            let submitted = session.client.submit_with(&submission, &more);
            let reply = session.unless_interrupted(submitted).await?;
            let reply = reply.map_err(|error| with_sources(error, &sources))?;
            warn(&reply.warnings, &sources);
            let refresh_enabled = !self.no_refresh;
            refresh_and_wait(
                ctx,
                &session,
                &stack,
                reply,
                refresh_enabled,
                self.wait.mode(),
            )
            .await
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Refreshes the existing resources if `refresh_enabled` is set, then waits for the submitted
/// revision to converge.
async fn refresh_and_wait(
    ctx: &CliContext,
    session: &Session,
    stack: &StackName,
    reply: v1::SubmitReply,
    refresh_enabled: bool,
    wait_mode: WaitMode,
) -> Outcome {
    // Start the engine now, because the refresh also runs on it.
    session.start_executing();
    let started = Instant::now();
    let goal = Goal::Converged {
        revision: reply.revision,
    };
    let mut change = CommittedChange {
        refresh_external: refresh_enabled,
        ..CommittedChange::submitted(stack, &reply)
    };
    let mut refreshed = RefreshResult::default();
    if refresh_enabled && !reply.created {
        let mut interrupts = Interrupts::listen()?;
        refreshed = tokio::select! {
            refreshed = refresh_stack(&session.client, stack, wait_mode) => refreshed,
            () = interrupts.next() => return report_interrupted(ctx, session, &change, goal).await,
        };
        change.changed |= refreshed.has_drift;
    }
    if !change.changed
        && let Some(converged) = converged_already(&session.client, stack, reply.revision).await?
    {
        let headline = match refreshed.is_incomplete {
            true => Headline::NoChangesUnverified,
            false => Headline::NoChanges,
        };
        return report_reached(
            ctx,
            session,
            &change,
            converged,
            headline,
            &ChangeSummary::default(),
        )
        .await;
    }
    let wait_mode = wait_mode.remaining_after(started.elapsed());
    finish_with_goal(ctx, session, change, goal, wait_mode).await
}

async fn converged_already(
    client: &Client,
    stack: &StackName,
    revision: u64,
) -> Outcome<Option<v1::Stack>> {
    let stack = client
        .show_stack(stack, Read::default())
        .await
        .map_err(failure)?;
    let is_converged = stack.status == "converged" && stack.revision == revision;
    Ok(is_converged.then_some(stack))
}

fn template_path(given: Option<&Path>) -> Outcome<PathBuf> {
    match given {
        Some(file) => Ok(file.to_path_buf()),
        None if Path::new(DEFAULT_TEMPLATE).exists() => Ok(DEFAULT_TEMPLATE.into()),
        None => Err(Failure::Usage(format!(
            "no template specified and no {DEFAULT_TEMPLATE} in this directory; pass a \
             template with -f FILE (an argument that is not an existing YAML or JSON file is read as \
             the stack name)"
        ))),
    }
}

/// Returns `true` if the stack name argument is actually the path of an existing template file.
pub(crate) fn is_template(name: &str) -> bool {
    let path = Path::new(name);
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("yaml" | "yml" | "json")) && path.is_file()
}

/// Returns `true` if `name` looks like a template path but is the name of an existing stack.
/// Earlier releases treated such an argument as the stack name and deployed `anneal.yaml`.
async fn is_legacy_stack_name(ctx: &CliContext, name: &str) -> Outcome<bool> {
    let has_cluster = ctx.has_endpoints() || Embedded::exists();
    if !has_cluster || !Path::new(DEFAULT_TEMPLATE).exists() {
        return Ok(false);
    }
    let session = ctx.open(Purpose::RequestOnly).await?;
    let stack = ctx.stack(name);
    let result = session.client.show_stack(&stack, Read::default()).await;
    session.close().await;
    match result {
        Ok(_) => Ok(true),
        Err(Error::NotFound(_)) => Ok(false),
        Err(error) => Err(failure(error)),
    }
}

/// Derives the default stack name from a template's path.
pub(crate) fn default_stack_name(file: &Path) -> Outcome<String> {
    if file == Path::new("-") {
        return Err(Failure::Usage(
            "a stack name is required when the template is read from standard input: `anneal \
             up -f - NAME`"
                .into(),
        ));
    }
    let stem = if file
        .file_name()
        .is_some_and(|name| name == DEFAULT_TEMPLATE)
    {
        directory_of(file).and_then(|directory| Some(directory.file_name()?.to_os_string()))
    } else {
        file.file_stem().map(|stem| stem.to_os_string())
    };
    let file = file.display();
    let name = stem
        .and_then(|stem| stem.into_string().ok())
        .filter(|stem| !stem.is_empty())
        .ok_or_else(|| {
            Failure::Usage(format!(
                "cannot derive a stack name from {file}; specify a name with `-f '{file}' NAME`"
            ))
        })?;
    check_name("stack name", &name).map_err(|error| {
        Failure::Usage(format!("{error}; specify a name with `-f '{file}' NAME`"))
    })?;
    Ok(name)
}

fn directory_of(file: &Path) -> Option<PathBuf> {
    file.canonicalize().ok()?.parent().map(Path::to_path_buf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stack_name_defaults_to_template_file_stem() {
        assert_eq!(
            default_stack_name(Path::new("a/web.yaml")).expect("a name"),
            "web"
        );
        assert_eq!(default_stack_name(Path::new("web")).expect("a name"), "web");
        assert_eq!(
            default_stack_name(Path::new("-"))
                .expect_err("no name")
                .code(),
            2
        );
        assert_eq!(
            default_stack_name(Path::new("/"))
                .expect_err("no name")
                .code(),
            2
        );
        let error =
            default_stack_name(Path::new("my shop.yaml")).expect_err("no name with a space");
        assert_eq!(error.code(), 2);
        assert!(
            format!("{error:?}").contains("-f 'my shop.yaml' NAME"),
            "{error:?}"
        );
    }

    #[test]
    fn default_template_uses_directory_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = directory.path().join("site");
        std::fs::create_dir(&site).expect("a directory");
        let file = site.join(DEFAULT_TEMPLATE);
        std::fs::write(&file, "").expect("a file");
        assert_eq!(default_stack_name(&file).expect("a name"), "site");
    }
}
