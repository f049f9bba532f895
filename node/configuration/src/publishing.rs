//! Decides whether, and where, the stack publishes its state after a plan is applied.

use anneal_backend::{Backend, State};
use anneal_hcl_config::Config;
use anneal_hcl_syntax::Diagnostic;
use anneal_planner::configuration::ConfigurationRequest;
use anneal_planner::configuration::publication::Destination;
use anneal_proto::v1::{self, publishing::Mode};

const OPT_OUT: &str = "To apply without publishing, pass --publish-state=false.";

/// The stack's destination before and after the plan.
pub(crate) struct Publishing {
    before: Option<Destination>,
    pub(crate) after: Option<Destination>,
}

impl Publishing {
    pub(crate) fn of(
        request: &ConfigurationRequest<'_>,
        settings: &v1::Configuration,
        config: &Config,
    ) -> Result<Self, Diagnostic> {
        let before = request
            .stack
            .and_then(|stack| Destination::load(&stack.parameters));
        let refuse = |reason: &str| {
            Diagnostic::error(format!("cannot publish the state: {reason}")).with_detail(OPT_OUT)
        };
        let given = settings.publishing.clone().unwrap_or_default();
        let mode = Mode::try_from(given.mode).map_err(|_| refuse("the mode is unknown"))?;
        if mode == Mode::Off || (mode == Mode::Unspecified && before.is_none()) {
            return Ok(Self {
                before,
                after: None,
            });
        }
        if config.root().module.encryption.is_some() {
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
        let after = match kept {
            Some(kept) if mode != Mode::Resume && request.terraform_state.is_none() => {
                Destination { backend, ..kept }
            }
            _ => Destination {
                name: settings.backend.clone(),
                backend,
                generation: request.stack.map_or(0, |stack| stack.revision),
                imported: (request.terraform_state)
                    .and_then(|bytes| State::parse(bytes.to_vec()).ok())
                    .map(|state| (state.lineage, state.serial)),
            },
        };
        Ok(Self {
            before,
            after: Some(after),
        })
    }

    /// Describes the change for the plan, if there is one.
    pub(crate) fn note(&self) -> Option<String> {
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
                "from now on, the stack publishes its state, including secrets, to {}.",
                after.name
            ),
        })
    }
}
