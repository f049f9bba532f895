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
const PLAIN_TEXT: &str = "the configuration asks for encryption, and Anneal would write plain text";

/// The stack's destination before and after the plan.
pub(crate) struct Publishing {
    before: Option<Destination>,
    pub(crate) after: Option<Destination>,
    mode: Mode,
    /// Whether `after` starts a new generation.
    starts: bool,
    /// The serial number of Terraform's state that the first publication will overwrite.
    overwritten_serial: Option<u64>,
    /// Whether a new stack was offered a backend, but does not publish there.
    pub(crate) is_declined: bool,
    /// Says why this plan has declined the offer.
    pub(crate) warning: Option<Diagnostic>,
}

/// Checks the backend for an edit of the state, which keeps the stack's destination.
pub(crate) fn check_edit(request: &ConfigurationRequest<'_>) -> Result<(), Diagnostic> {
    let stored = request
        .stack
        .and_then(|stack| Destination::load(&stack.parameters));
    let Some(destination) = stored else {
        return Ok(());
    };
    let settings = request.header.configuration.as_ref();
    if settings.is_some_and(|settings| settings.requires_encryption) {
        return Err(refusal(PLAIN_TEXT));
    }
    Check::new(request, &destination).continued()
}

fn refusal(reason: &str) -> Diagnostic {
    Diagnostic::error(format!("cannot publish the state: {reason}")).with_detail(OPT_OUT)
}

/// Tells why a new stack has declined the offer of a backend. `advice` may be empty.
fn declined_warning(reason: &str, advice: &str) -> Diagnostic {
    let summary = format!("the new stack does not publish its state: {reason}");
    Diagnostic::warning(summary).with_detail(format!(
        "{advice}Other tools will not find this stack's state in the backend. If they need it, \
         remove the cause, and apply with --publish-state."
    ))
}

impl Publishing {
    /// Decides what the request's mode means for its stack. A request that names a backend but no
    /// mode offers that backend to a new stack. `declined` is the answer of an earlier plan that
    /// this plan must equal, so that an apply publishes exactly if its plan has said so.
    pub(crate) fn of(
        request: &ConfigurationRequest<'_>,
        settings: &v1::Configuration,
        encrypts_state: bool,
        declined: Option<bool>,
    ) -> Result<Self, Diagnostic> {
        let given = settings.publishing.clone().unwrap_or_default();
        let mode = Mode::try_from(given.mode).map_err(|_| refusal("the mode is unknown"))?;
        let with_mode = |mode| Self::with_mode(request, settings, mode, encrypts_state);
        let is_offer =
            request.stack.is_none() && mode == Mode::Unspecified && !given.backend_json.is_empty();
        if !is_offer {
            return with_mode(mode).map_err(refusal);
        }
        let decline = |warning| Self {
            is_declined: true,
            warning,
            ..Self::none(None, mode)
        };
        match declined {
            Some(false) => return with_mode(Mode::On).map_err(refusal),
            Some(true) => return Ok(decline(None)),
            None => {}
        }
        let accepted = match with_mode(Mode::On) {
            Ok(accepted) => accepted,
            Err(reason) => return Ok(decline(Some(declined_warning(reason, "")))),
        };
        let obstacle = match &accepted.after {
            Some(after) => Check::new(request, after).obstacle()?,
            None => None,
        };
        Ok(obstacle.map_or(accepted, |warning| decline(Some(warning))))
    }

    fn none(before: Option<Destination>, mode: Mode) -> Self {
        Self {
            before,
            after: None,
            mode,
            starts: false,
            overwritten_serial: None,
            is_declined: false,
            warning: None,
        }
    }

    /// Fails with the reason why the stack cannot publish.
    fn with_mode(
        request: &ConfigurationRequest<'_>,
        settings: &v1::Configuration,
        mode: Mode,
        encrypts_state: bool,
    ) -> Result<Self, &'static str> {
        let before = request
            .stack
            .and_then(|stack| Destination::load(&stack.parameters));
        let has_no_stack =
            settings.destroy && request.stack.is_none() && request.terraform_state.is_none();
        if mode == Mode::Off || has_no_stack || (mode == Mode::Unspecified && before.is_none()) {
            return Ok(Self::none(before, mode));
        }
        if encrypts_state {
            return Err(PLAIN_TEXT);
        }
        let given = settings.publishing.clone().unwrap_or_default();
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
            return Err("the request names no backend of the types s3, gcs, azurerm or http");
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
            after: Some(after),
            starts,
            ..Self::none(before, mode)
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
    pub(crate) fn lifetime_note(&self, settings: &v1::Configuration) -> Option<String> {
        let name = &settings.backend;
        (self.after.is_some() && settings.destroys_stack()).then(|| {
            format!("publishing ends with the stack, and leaves an empty state in {name}.")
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
