//! Resolves the arguments of every command to a template file, a directory of `.tf` files or a
//! stack name.
//!
//! A word such as `site` or `web.yaml` can be both a path and a stack name, and [`resolve`] decides
//! which. `./site` is always a path, and `--stack site` is always a name.

use std::path::{Path, PathBuf};

use anneal_client::StackName;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::environment::Environment;
use anneal_tf_workdir::run::{VariableOption, is_configuration};

use super::configuration::{self, find_stack};
use super::mistakes::{ambiguous_directory, mistaken_path, wrong_path};
use super::paths::{
    DEFAULT_TEMPLATE, Intent, could_be_stack_name, has_default_template, is_template,
    may_be_template,
};
use super::stack_name::default_stack_name;
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::conflicts;
use crate::context::Context;
use crate::local_state::Inputs;
use crate::options::ChangeOptions;
use crate::session::Purpose;
use crate::session::Session;

/// What the arguments of a command refer to.
#[derive(Debug)]
pub enum Target {
    /// A template file. Without `stack`, the stack is named after the file.
    Template {
        file: PathBuf,
        stack: Option<String>,
    },
    /// A directory of `.tf` files.
    Directory(PathBuf),
    /// An existing stack, selected by name.
    Stack(String),
    /// No argument was given, and the working directory has no default.
    Unspecified,
}

impl Target {
    /// Returns the template or the directory of `.tf` files at the path `argument`.
    pub fn of_path(environment: &Environment, argument: &str) -> Option<Self> {
        if is_configuration(&environment.path(argument)) {
            return Some(Self::Directory(argument.into()));
        }
        is_template(environment, argument).then(|| Self::template(argument, None))
    }

    /// Returns the target of a command without arguments that runs in `directory`.
    pub fn default_in(directory: &Path) -> Self {
        if directory.join(DEFAULT_TEMPLATE).exists() {
            Self::template(DEFAULT_TEMPLATE, None)
        } else if is_configuration(directory) {
            Self::Directory(".".into())
        } else {
            Self::Unspecified
        }
    }

    fn template(file: impl Into<PathBuf>, stack: Option<&str>) -> Self {
        let (file, stack) = (file.into(), stack.map(str::to_owned));
        Self::Template { file, stack }
    }

    /// Selects the local state that has the target's stack, if the working directory has none.
    pub async fn locate(&mut self, ctx: &Context<'_>, inputs: impl FnOnce() -> Inputs) -> Outcome {
        match self {
            Self::Template { file, stack } if !ctx.local_state.is_decided() => {
                let own = default_stack_name(ctx.environment, file).ok();
                match own.filter(|own| stack.as_ref().is_none_or(|name| name == own)) {
                    Some(name) => {
                        ctx.local_state
                            .follow_template(file, &ctx.stack(&name), inputs(), false)
                    }
                    None => Ok(()),
                }
            }
            Self::Stack(name) => ctx.local_state.find_flow(name).await,
            _ => Ok(()),
        }
    }

    /// Opens a session, and finds the target's stack. With local state, first selects the state in
    /// the directory of `.tf` files.
    pub async fn open(
        &self,
        ctx: &Context<'_>,
        variables: &[VariableOption],
        purpose: Purpose,
    ) -> Outcome<(Box<dyn Session>, StackName)> {
        let identity = match self {
            Self::Directory(path) => Some(configuration::locate(ctx, path, variables)?),
            _ => None,
        };
        let session = ctx.connector.open(purpose).await?;
        let name = match (self, identity) {
            (_, Some(identity)) => {
                let may_guess = session.belongs_to_directory();
                configuration::existing_stack(ctx, session.cluster(), &identity, may_guess).await
            }
            (Self::Template { file, stack: None }, _) => {
                template_stack(ctx, session.cluster(), file).await
            }
            (
                Self::Template {
                    stack: Some(name), ..
                }
                | Self::Stack(name),
                _,
            ) => Ok(name.clone()),
            // The local state belongs to this directory, so its only stack is a safe default. The
            // only stack of a cluster may be unrelated to this directory.
            _ if session.belongs_to_directory() => only_stack_name(ctx, session.cluster()).await,
            _ => Err(Failure::Usage(format!(
                "no stack specified, and no .tf files or {DEFAULT_TEMPLATE} in this directory; \
                 pass a template, a directory or --stack NAME"
            ))),
        };
        match name {
            Ok(name) => Ok((session, ctx.stack(&name))),
            Err(failure) => {
                session.close().await;
                Err(failure)
            }
        }
    }
}

/// Returns the name of the stack that is named after `file`, unless another template has that stack.
async fn template_stack(ctx: &Context<'_>, client: &dyn Cluster, file: &Path) -> Outcome<String> {
    let name = default_stack_name(ctx.environment, file)?;
    let conflict = super::template_link::check(ctx, client, &ctx.stack(&name), file).await?;
    conflicts::refuse(conflict.as_slice())?;
    Ok(name)
}

/// Resolves a positional argument.
pub async fn resolve(ctx: &Context<'_>, argument: &str, intent: Intent) -> Outcome<Target> {
    let stack = Target::Stack(argument.to_owned());
    let Some(path) = Target::of_path(ctx.environment, argument) else {
        if intent != Intent::Manage && may_be_template(ctx.environment, argument) {
            // Without the extension of a template, a file never wins over a stack's name.
            let is_stack = could_be_stack_name(argument)
                && match intent {
                    Intent::Submit if has_default_template(ctx.environment) => true,
                    Intent::Submit => !languages(ctx, Some(argument)).await?.is_empty(),
                    _ => may_be_stack(ctx, argument).await,
                };
            return Ok(if is_stack {
                stack
            } else {
                Target::template(argument, None)
            });
        }
        let mistake =
            (intent != Intent::Manage).then(|| mistaken_path(ctx.environment, argument, intent));
        return match mistake.flatten() {
            Some(mistake) if !may_be_stack(ctx, argument).await => Err(mistake),
            _ => Ok(stack),
        };
    };
    if !could_be_stack_name(argument) {
        return Ok(path);
    }
    // An existing stack wins, except that a plan prefers a template file to a stack, and a `.tf`
    // directory to a `.tf` stack. Beside `anneal.yaml`, the word names the stack of that file.
    let is_stack = match (&path, intent) {
        (Target::Directory(_), Intent::Submit | Intent::Destroy)
            if has_default_template(ctx.environment) =>
        {
            true
        }
        (Target::Directory(_), Intent::Submit | Intent::Destroy) => {
            match languages(ctx, Some(argument)).await?.first() {
                Some(language) if language.is_empty() => true,
                // The directory has its own local state, so the stack cannot belong to it.
                Some(_) if intent == Intent::Destroy && !ctx.has_endpoints() => {
                    return Err(ambiguous_directory(argument));
                }
                _ => false,
            }
        }
        (_, Intent::Submit) => {
            has_default_template(ctx.environment)
                && !languages(ctx, Some(argument)).await?.is_empty()
        }
        (_, Intent::Destroy | Intent::Manage) => may_be_stack(ctx, argument).await,
    };
    Ok(if is_stack { stack } else { path })
}

/// Resolves the positional argument, `--file` and `--stack` of a command that plans.
pub async fn select(
    ctx: &Context<'_>,
    (argument, file, stack): (Option<&str>, Option<&Path>, Option<&str>),
    intent: Intent,
) -> Outcome<Target> {
    let unexpected =
        |argument, reason| Failure::Usage(format!("unexpected argument {argument}: {reason}"));
    let named_twice = "--stack already names the stack, so pass only the path of one existing \
                       template file or directory";
    match (argument, file, stack) {
        (Some(name), Some(file), _) if is_configuration(&ctx.path(file)) => {
            Err(unexpected(name, "to name the stack, pass --stack NAME"))
        }
        (None, Some(file), _) if is_configuration(&ctx.path(file)) => {
            Ok(Target::Directory(file.into()))
        }
        (Some(name), Some(_), Some(_)) => Err(unexpected(name, named_twice)),
        (_, Some(file), _) => match wrong_path(ctx.environment, file) {
            Some(problem) => Err(Failure::Usage(problem)),
            None => Ok(Target::template(file, argument.or(stack))),
        },
        (Some(path), None, Some(_)) => match Target::of_path(ctx.environment, path) {
            Some(Target::Template { file, .. }) => Ok(Target::template(file, stack)),
            Some(directory) => Ok(directory),
            None if may_be_template(ctx.environment, path) => Ok(Target::template(path, stack)),
            None => Err(mistaken_path(ctx.environment, path, intent)
                .unwrap_or(unexpected(path, named_twice))),
        },
        (Some(argument), None, None) => Ok(match resolve(ctx, argument, intent).await? {
            Target::Stack(name)
                if intent == Intent::Submit && has_default_template(ctx.environment) =>
            {
                Target::template(DEFAULT_TEMPLATE, Some(&name))
            }
            target => target,
        }),
        (None, None, _) => {
            let named = stack.map(|name| Target::Stack(name.to_owned()));
            let default = Target::default_in(&ctx.path("."));
            if !matches!(default, Target::Directory(_)) {
                return Ok(named.unwrap_or(default));
            }
            // Ignore the `.tf` files if the stack was created from a template. Without `--stack`, a
            // deletion considers the stacks in local state.
            if stack.is_some() || (intent == Intent::Destroy && !ctx.has_endpoints()) {
                let languages = languages(ctx, stack).await?;
                if !languages.is_empty() && languages.iter().all(String::is_empty) {
                    return Ok(named.unwrap_or(Target::Unspecified));
                }
            }
            Ok(default)
        }
    }
}

/// Resolves the positional `argument` together with the file and the stack of `options`.
pub(crate) async fn of_change(
    ctx: &Context<'_>,
    argument: Option<&str>,
    options: &ChangeOptions,
) -> Outcome<Target> {
    let intent = if options.destroy {
        Intent::Destroy
    } else {
        Intent::Submit
    };
    let arguments = (argument, options.file.as_deref(), options.stack.as_deref());
    select(ctx, arguments, intent).await
}

/// Replaces `argument` with the name of the stack that the argument refers to. A path selects only
/// a stack of its own language, and a directory only the stack that `anneal apply` would change.
pub async fn resolve_name(ctx: &Context<'_>, argument: &mut String) -> Outcome {
    let mut target = resolve(ctx, argument, Intent::Manage).await?;
    target.locate(ctx, || Inputs::Any).await?;
    name_of(ctx, &target, argument).await
}

/// Replaces `argument` with the name of the stack of its `target`.
async fn name_of(ctx: &Context<'_>, target: &Target, argument: &mut String) -> Outcome {
    let (identity, mut name) = match target {
        Target::Template { file, .. } => (None, default_stack_name(ctx.environment, file)?),
        Target::Directory(path) => {
            let identity = configuration::locate(ctx, path, &[])?;
            (Some(identity), String::new())
        }
        Target::Stack(_) | Target::Unspecified => return Ok(()),
    };
    let session = ctx.connector.open(Purpose::RequestOnly).await?;
    let client = session.cluster();
    let outcome = async {
        if let Some(identity) = &identity {
            name = configuration::existing_stack(ctx, client, identity, false).await?;
        } else if let Target::Template { file, .. } = target {
            template_stack(ctx, client, file).await?;
        }
        match find_stack(client, &ctx.stack(&name)).await? {
            Some(stack) if stack.language.is_empty() == identity.is_some() => {
                Err(Failure::with_hint(
                    format!("stack {name} is not declared by {argument}; nothing was changed"),
                    format!("to select that stack, pass its name, {name}"),
                ))
            }
            _ => Ok(()),
        }
    }
    .await;
    session.close().await;
    outcome?;
    *argument = name;
    Ok(())
}

/// Fails unless `argument` is a stack name. A command that removes a stack without a plan takes no
/// path, because the user would not see which stack the path selects.
pub fn require_name(ctx: &Context<'_>, argument: &str) -> Outcome {
    if could_be_stack_name(argument) || Target::of_path(ctx.environment, argument).is_none() {
        return Ok(());
    }
    Err(Failure::with_hint(
        format!("this command shows no plan, so it needs a stack's name instead of {argument}"),
        format!("to see the name, run `anneal stack show {argument}`"),
    ))
}

/// Returns `false` if no stack is called `name`. Returns `true` if the lookup fails, so that an
/// outage never changes the meaning of an argument.
pub async fn may_be_stack(ctx: &Context<'_>, name: &str) -> bool {
    if !could_be_stack_name(name) || !ctx.connector.has_cluster().await {
        return false;
    }
    let Ok(session) = ctx.connector.open(Purpose::RequestOnly).await else {
        return true;
    };
    let found = configuration::find_stack(session.cluster(), &ctx.stack(name)).await;
    session.close().await;
    !matches!(found, Ok(None))
}

/// Returns the language of the stack `name` if that stack exists, or else of every stack in the
/// namespace if `name` is `None`. The language of a template is empty.
///
/// Ignores the member at the default address, as a plan of a template or a directory does.
async fn languages(ctx: &Context<'_>, name: Option<&str>) -> Outcome<Vec<String>> {
    let mut languages = Vec::new();
    if !ctx.has_state() {
        return Ok(languages);
    }
    let session = ctx.connector.open(Purpose::RequestOnly).await?;
    let client = session.cluster();
    let outcome: Outcome = async {
        let names = match name {
            Some(name) => vec![name.to_owned()],
            None => stack_names(ctx, client).await?,
        };
        // Fetch each stack, because a listing omits the language.
        for name in names {
            let stack = find_stack(client, &ctx.stack(&name)).await?;
            languages.extend(stack.map(|stack| stack.language));
        }
        Ok(())
    }
    .await;
    session.close().await;
    outcome.map(|()| languages)
}

async fn stack_names(ctx: &Context<'_>, client: &dyn Cluster) -> Outcome<Vec<String>> {
    let stacks = client.list_stacks(Some(ctx.namespace), false).await;
    let stacks = stacks.map_err(failure)?;
    Ok(stacks.into_iter().map(|stack| stack.name).collect())
}

/// Returns the name of the only stack in the namespace.
async fn only_stack_name(ctx: &Context<'_>, client: &dyn Cluster) -> Outcome<String> {
    match &stack_names(ctx, client).await?[..] {
        [name] => Ok(name.clone()),
        [] => Err(Failure::new("no stack exists in this namespace")),
        names => Err(Failure::with_hint(
            format!("found {} stacks; specify which stack", names.len()),
            format!("available stacks: {}", names.join(", ")),
        )),
    }
}
