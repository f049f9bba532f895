//! Opens a session, and converts the arguments for a template or a named stack to a request.

use anneal_client::{Submission, SubmitOptions};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::Choice;

use super::directory::guard::check_backend_before_deletion;
use super::protection::ProtectedResources;
use super::request::PlanRequest;
use super::{deletion_inputs, edited_deletes};
use crate::context::Context;
use crate::options::{ChangeOptions, CredentialOptions, TemplateInputs, TerraformOptions};
use crate::select::stack_name::default_stack_name;
use crate::select::target::Target;
use crate::select::{configuration, template_link};
use crate::session::{Purpose, Session};
use crate::submission::read_inputs;

/// Opens a session and builds the request to delete the stack of a template, or a named stack.
pub(crate) async fn open_deletion(
    ctx: &Context<'_>,
    (mut target, inputs): (Target, &TemplateInputs),
    credentials: &CredentialOptions,
    purpose: Purpose,
) -> Outcome<(Box<dyn Session>, PlanRequest)> {
    if !matches!(target, Target::Stack(_)) {
        credentials.reject_for_template()?;
    }
    target.locate(ctx, || read_inputs(ctx, inputs)).await?;
    let unnamed = match &target {
        Target::Template { file, stack: None } => Some(file.clone()),
        _ => None,
    };
    let (session, stack) = match &unnamed {
        // `Target::open` would refuse a conflict, which the user may accept with the plan.
        Some(file) => {
            let stack = ctx.stack(&default_stack_name(ctx.environment, file)?);
            (ctx.connector.open(purpose).await?, stack)
        }
        None => target.open(ctx, &[], purpose).await?,
    };
    let prepared = async {
        let conflict = match &unnamed {
            Some(file) => template_link::check(ctx, session.cluster(), &stack, file).await?,
            None => None,
        };
        configuration::check_deletion_by_name(ctx, session.cluster(), &stack).await?;
        let credentials = credentials
            .for_deletion(ctx, session.cluster(), &stack)
            .await?;
        // Variables can select a backend, and with it another stack.
        if !inputs.parameters.is_empty()
            && let Some(found) = configuration::find_stack(session.cluster(), &stack).await?
            && !found.language.is_empty()
        {
            return Err(Failure::Usage(format!(
                "a variable needs the directory of stack {stack}, not its name; nothing was deleted"
            )));
        }
        // Elsewhere than in the state's directory, the inputs have selected that state.
        let has_inputs = !(inputs.parameters.is_empty() && inputs.environments.is_empty());
        if has_inputs && ctx.local_state.other_directory().is_none() {
            if unnamed.is_some() {
                deletion_inputs::check(ctx, session.cluster(), &stack, inputs).await?;
            }
            ctx.warn(&format!(
                "-p and -e are ignored, because a deletion uses the values with which stack {stack} \
                 was applied\n  to delete with another value, such as a new token, apply that value \
                 first"
            ));
        }
        if !ctx.has_endpoints() {
            ctx.local_state.refuse_copy()?;
        }
        let protected = if let Target::Template { file, .. } = &target {
            ProtectedResources::read(ctx, file)?
        } else {
            ProtectedResources::find(ctx, session.cluster(), &stack).await?
        };
        check_backend_before_deletion(ctx, session.cluster(), &stack).await?;
        let template = protected.template_with_deletes();
        let edited = edited_deletes::request(ctx, session.cluster(), &stack, template).await?;
        let mut request = edited.unwrap_or_else(|| {
            PlanRequest::new(Submission::delete(stack), SubmitOptions::default())
        });
        request.protected = (!protected.is_empty()).then_some(protected);
        request.named_after = unnamed;
        request.conflicts.extend(conflict);
        request.options.credentials = credentials;
        Ok(request)
    };
    match prepared.await {
        Ok(request) => Ok((session, request)),
        Err(failure) => {
            session.close().await;
            Err(failure)
        }
    }
}

pub(crate) fn nothing_to_move() -> Failure {
    let problem = "--move-identity needs a directory of .tf files, or a change of the template after \
                   which the stack is named";
    Failure::Usage(problem.into())
}

impl ChangeOptions {
    /// Reads the inputs, opens a session and builds the request for a template or a named stack.
    pub(crate) async fn open(
        &self,
        ctx: &Context<'_>,
        target: Target,
        flags: &TerraformOptions,
        purpose: Purpose,
    ) -> Outcome<(Box<dyn Session>, PlanRequest)> {
        self.state.reject_for_template(ctx.environment)?;
        ctx.change_note.set_message(self.message.as_deref());
        if self.refresh_only {
            let problem = "--refresh-only needs a directory of .tf files\n  to read the objects of \
                           a template, run: anneal stack check STACK";
            return Err(Failure::Usage(problem.into()));
        }
        let refresh = self.refresh;
        let (session, mut request) = match self.destroy {
            true if !self.replace.is_empty() || self.adjusts_stack() => {
                return Err(Failure::Usage(
                    "--destroy cannot be combined with --replace, --import, --adopt, --keep or stack options"
                        .into(),
                ));
            }
            true if flags.move_identity => return Err(nothing_to_move()),
            true => open_deletion(ctx, (target, &self.inputs), &flags.credentials, purpose).await?,
            false => {
                let mut request = PlanRequest::of_target(ctx, target, self)?;
                if flags.move_identity {
                    let (_, choice) = request.link.as_mut().ok_or_else(nothing_to_move)?;
                    *choice = Choice::Move(request.submission.stack.name.clone());
                }
                (request.open(ctx, purpose).await?, request)
            }
        };
        request.choose_refresh(&*session, refresh).await;
        Ok((session, request))
    }
}
