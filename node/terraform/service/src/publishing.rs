//! Decides whether, and where, the stack publishes its state after a plan is applied.

mod backend;
mod objects;

use anneal_planner::ConfigurationRequest;
use anneal_planner::publication::{Destination, digest};
use anneal_proto::v1::{self, publishing::Mode};
use anneal_tf_backend::Backend;
use anneal_tf_plan::ResourceChange;
use anneal_tf_syntax::Diagnostic;

use self::backend::Check;

const OPT_OUT: &str = "To apply without publishing, pass --publish-state=false.";

/// The stack's destination before and after the plan.
pub(crate) struct Publishing {
    before: Option<Destination>,
    pub(crate) after: Option<Destination>,
    mode: Mode,
    /// Whether `after` starts a new generation.
    starts: bool,
    /// The serial number of Terraform's state that the first publication will overwrite.
    overwritten_serial: Option<u64>,
}

/// Checks the backend for an edit of the state, which keeps the stack's destination.
pub(crate) fn check_edit(request: &ConfigurationRequest<'_>) -> Result<(), Diagnostic> {
    let stored = request
        .stack
        .and_then(|stack| Destination::load(&stack.parameters));
    stored.map_or(Ok(()), |destination| {
        Check::new(request, &destination).continued()
    })
}

impl Publishing {
    pub(crate) fn of(
        request: &ConfigurationRequest<'_>,
        settings: &v1::Configuration,
        has_encryption_block: bool,
    ) -> Result<Self, Diagnostic> {
        let before = request
            .stack
            .and_then(|stack| Destination::load(&stack.parameters));
        let refuse = |reason: &str| {
            Diagnostic::error(format!("cannot publish the state: {reason}")).with_detail(OPT_OUT)
        };
        let given = settings.publishing.clone().unwrap_or_default();
        let mode = Mode::try_from(given.mode).map_err(|_| refuse("the mode is unknown"))?;
        let has_no_stack =
            settings.destroy && request.stack.is_none() && request.terraform_state.is_none();
        if mode == Mode::Off || has_no_stack || (mode == Mode::Unspecified && before.is_none()) {
            return Ok(Self {
                before,
                after: None,
                mode,
                starts: false,
                overwritten_serial: None,
            });
        }
        if has_encryption_block {
            return Err(refuse(
                "the configuration has an `encryption` block, and Anneal would write plain text",
            ));
        }
        let kept = before
            .clone()
            .filter(|before| before.name == settings.backend);
        let backend = match &kept {
            Some(kept) if given.backend_json.is_empty() => kept.backend.clone(),
            _ => given.backend_json,
        };
        let decoded = serde_json::from_str::<Backend>(&backend);
        if !decoded.is_ok_and(|backend| Backend::is_supported(&backend.kind))
            || settings.backend.is_empty()
        {
            return Err(refuse(
                "the request names no backend of the types s3, gcs, azurerm or http",
            ));
        }
        let kept = kept.filter(|_| mode != Mode::Resume && request.initial_state().is_none());
        let starts = kept.is_none();
        let after = match kept {
            Some(kept) => Destination { backend, ..kept },
            None => Destination {
                name: settings.backend.clone(),
                backend,
                generation: request.stack.map_or(0, |stack| stack.revision),
                replaces: None,
            },
        };
        Ok(Self {
            before,
            after: Some(after),
            mode,
            starts,
            overwritten_serial: None,
        })
    }

    /// Reads the backend, and fails unless the stack may publish there. Returns the digest of
    /// Terraform's state, if the plan with `changes` newly permits the stack to overwrite that state.
    pub(crate) fn check_backend(
        &mut self,
        request: &ConfigurationRequest<'_>,
        changes: &[ResourceChange],
    ) -> Result<Option<String>, Diagnostic> {
        let Some(after) = &mut self.after else {
            return Ok(None);
        };
        let check = Check::new(request, after);
        if !self.starts {
            return check.continued().map(|()| None);
        }
        let state = check.started(changes, self.mode == Mode::Resume)?;
        self.overwritten_serial = state.as_ref().map(|state| state.serial);
        after.replaces = state.map(|state| digest(&state.bytes));
        Ok(after.replaces.clone())
    }

    /// Tells the user that publishing does not outlive a stack.
    pub(crate) fn lifetime_note(
        &self,
        request: &ConfigurationRequest<'_>,
        settings: &v1::Configuration,
    ) -> Option<String> {
        let name = &settings.backend;
        if self.after.is_some() {
            return settings.destroys_stack().then(|| {
                format!(
                    "publishing ends with the stack, and leaves an empty state in {name}.\nTo \
                     publish again, pass --publish-state to the next apply."
                )
            });
        }
        let is_supported =
            (name.split_once(':')).is_some_and(|(kind, _)| Backend::is_supported(kind));
        let is_new =
            request.stack.is_none() && request.terraform_state.is_none() && !settings.destroy;
        (is_supported && is_new && self.mode == Mode::Unspecified).then(|| {
            format!(
                "the new stack does not publish its state to {name}.\nIf other tools read that \
                 backend, pass --publish-state."
            )
        })
    }

    /// Describes the change for the plan, if there is one.
    pub(crate) fn note(&self) -> Option<String> {
        let overwrites = self.overwritten_serial.map(|serial| {
            format!("\nThis overwrites serial {serial} of the state in that backend.")
        });
        Some(match (&self.before, &self.after) {
            (None, None) => return None,
            (Some(before), Some(after)) if before == after => return None,
            (Some(before), None) => {
                format!("the stack stops publishing its state to {}.", before.name)
            }
            (Some(before), Some(after)) if before.generation == after.generation => {
                format!(
                    "the settings for publishing the state to {} change.",
                    after.name
                )
            }
            (_, Some(after)) => format!(
                "from now on, the stack publishes its state, including secrets, to {}.{}",
                after.name,
                overwrites.unwrap_or_default()
            ),
        })
    }
}
