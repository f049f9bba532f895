//! `anneal up`: create or update, whichever fits, and follow it to the end.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anneal_client::{Client, Error, Goal, More, Read, StackName, v1};
use anneal_node::submit::check_name;
use clap::Args;

use super::change::{Base, Imports, Plan, StackOptions};
use super::stack::preview::preview;
use super::stack::submit::warn;
use crate::call::{Call, Session};
use crate::cli::Inputs;
use crate::cli::{Patience, WaitAtMost};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::follow::{Change, Done, Looked, conclude, interrupted, look, reached};
use crate::interrupt::Interrupts;
use crate::refusal::{failure, with_sources};
use crate::submission::Gathered;

/// The template that is taken when none is named.
pub(crate) const DEFAULT_TEMPLATE: &str = "anneal.yaml";

/// Creates or updates a stack, and follows it.
#[derive(Debug, Args)]
#[command(
    after_help = "With no cluster named, this runs an embedded one-member cluster in ./.anneal and ends when the \
world matches the template. Ctrl-C once detaches: what runs is finished, and the next `up` goes on; twice ends at \
once. The same template again looks at what was made, and mends what is not as declared any more. Where progress goes \
to no terminal, a line each 10 s says what runs; --progress-interval (or ANNEAL_PROGRESS_INTERVAL) sets another time, \
and has it said with -o json too, on standard error."
)]
pub(crate) struct Up {
    /// Name of the stack [default: the template's file name without its ending; for anneal.yaml, the name of its
    /// directory]
    #[arg(value_name = "STACK")]
    name: Option<String>,

    /// The template, `-` for standard input [default: anneal.yaml]. Files that it includes are looked for relative
    /// to it
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: Inputs,

    /// Show what would happen, and change nothing
    #[arg(long, alias = "dry-run", conflicts_with_all = ["wait", "plan"])]
    preview: bool,

    /// Don't look whether what was made before is still as declared
    #[arg(long)]
    no_look: bool,

    #[command(flatten)]
    wait: WaitAtMost,

    #[command(flatten)]
    base: Base,

    #[command(flatten)]
    plan: Plan,

    #[command(flatten)]
    imports: Imports,

    #[command(flatten)]
    pub(crate) options: StackOptions,
}

impl Up {
    /// Does it.
    pub(crate) async fn run(mut self, call: &Call) -> Outcome {
        // `anneal up stack.yaml` is what people type first.
        if self.file.is_none()
            && let Some(name) = self.name.take_if(|name| is_template(name))
        {
            match is_stack(call, &name).await? {
                true => self.name = Some(name),
                false => self.file = Some(name.into()),
            }
        }
        let file = template(self.file.as_deref())?;
        let name = match &self.name {
            Some(name) => name.clone(),
            None => name_of(&file)?,
        };
        let stack = call.stack(&name);
        let gathered = Gathered::read(&file, &self.inputs)?;
        let sources = gathered.sources();
        let mut submission = gathered.submission(v1::Verb::Up, stack.clone());
        let more = More {
            tags: self.options.tags(),
            ..self.imports.into()
        };
        submission.options = self.options.into();
        submission.base_revision = self.base.base_revision;
        submission.plan_id = self.plan.plan;
        let purpose = match self.preview {
            true => Purpose::Look,
            false => Purpose::Change,
        };
        let session = call.open_or_make(purpose).await?;
        let outcome = async {
            if self.preview {
                return preview(call, &session.client, &submission, &more, &sources).await;
            }
            let submitted = session.client.submit_with(&submission, &more);
            let reply = session.unless_interrupted(submitted).await?;
            let reply = reply.map_err(|error| with_sources(error, &sources))?;
            warn(&reply.warnings, &sources);
            let looks = !self.no_look;
            follow(call, &session, &stack, reply, looks, self.wait.patience()).await
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Follows what was declared to its end; what was made before is looked at first.
async fn follow(
    call: &Call,
    session: &Session,
    stack: &StackName,
    reply: v1::SubmitReply,
    looks: bool,
    patience: Patience,
) -> Outcome {
    // A look needs the engine too.
    session.begin_work();
    let began = Instant::now();
    let goal = Goal::Converged {
        revision: reply.revision,
    };
    let mut change = Change {
        looks,
        ..Change::submitted(stack, &reply)
    };
    let mut looked = Looked::default();
    if looks && !reply.created {
        let mut interrupts = Interrupts::listen()?;
        looked = tokio::select! {
            looked = look(&session.client, stack, patience) => looked,
            () = interrupts.next() => return interrupted(call, session, &change, goal).await,
        };
        change.changed |= looked.differs;
    }
    if !change.changed
        && let Some(converged) = converged_already(&session.client, stack, reply.revision).await?
    {
        let prefix = match looked.unread {
            true => "nothing to do, as far as was looked at: ",
            false => "nothing to do: ",
        };
        return reached(call, session, &change, converged, prefix, &Done::default()).await;
    }
    let patience = patience.less(began.elapsed());
    conclude(call, session, change, goal, patience).await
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
    let is_so = stack.status == "converged" && stack.revision == revision;
    Ok(is_so.then_some(stack))
}

fn template(given: Option<&Path>) -> Outcome<PathBuf> {
    match given {
        Some(file) => Ok(file.to_path_buf()),
        None if Path::new(DEFAULT_TEMPLATE).exists() => Ok(DEFAULT_TEMPLATE.into()),
        None => Err(Failure::Usage(format!(
            "no template: name one with -f FILE (there is no {DEFAULT_TEMPLATE} in this directory)"
        ))),
    }
}

/// Whether the name of a stack is rather that of a template which is there.
pub(crate) fn is_template(name: &str) -> bool {
    let path = Path::new(name);
    let ending = path.extension().and_then(|ending| ending.to_str());
    matches!(ending, Some("yaml" | "yml" | "json")) && path.is_file()
}

/// Whether a stack is called like a template: it was made by a release that took the word for its name where there is an
/// `anneal.yaml`, of which it was made.
async fn is_stack(call: &Call, name: &str) -> Outcome<bool> {
    let has_cluster = call.names_cluster() || Embedded::exists();
    if !has_cluster || !Path::new(DEFAULT_TEMPLATE).exists() {
        return Ok(false);
    }
    let session = call.open(Purpose::Look).await?;
    let stack = call.stack(name);
    let shown = session.client.show_stack(&stack, Read::default()).await;
    session.close().await;
    match shown {
        Ok(_) => Ok(true),
        Err(Error::NotFound(_)) => Ok(false),
        Err(error) => Err(failure(error)),
    }
}

/// The name of the stack that a template makes when none is given.
pub(crate) fn name_of(file: &Path) -> Outcome<String> {
    if file == Path::new("-") {
        return Err(Failure::Usage(
            "a template from standard input has no file name: name the stack, `anneal up -f - NAME`".into(),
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
                "no stack name can be made from {file}: name the stack, `-f '{file}' NAME`"
            ))
        })?;
    check_name("stack name", &name).map_err(|refused| {
        Failure::Usage(format!("{refused}; name the stack, `-f '{file}' NAME`"))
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
    fn a_stack_is_called_like_its_template() {
        assert_eq!(name_of(Path::new("a/web.yaml")).expect("a name"), "web");
        assert_eq!(name_of(Path::new("web")).expect("a name"), "web");
        assert_eq!(name_of(Path::new("-")).expect_err("no name").code(), 2);
        assert_eq!(name_of(Path::new("/")).expect_err("no name").code(), 2);
        let error = name_of(Path::new("my shop.yaml")).expect_err("no name with a space");
        assert_eq!(error.code(), 2);
        assert!(
            format!("{error:?}").contains("-f 'my shop.yaml' NAME"),
            "{error:?}"
        );
    }

    #[test]
    fn a_default_template_is_called_like_its_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = directory.path().join("site");
        std::fs::create_dir(&site).expect("a directory");
        let file = site.join(DEFAULT_TEMPLATE);
        std::fs::write(&file, "").expect("a file");
        assert_eq!(name_of(&file).expect("a name"), "site");
    }
}
