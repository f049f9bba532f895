//! Reads `TF_ENCRYPTION`, which adds to the `encryption` block of a configuration.

use anneal_tf_syntax::{Body, Source, has_errors, parse_file};

use crate::environment::Environment;

/// Returns whether `TF_ENCRYPTION` asks for an encrypted state.
pub(crate) fn encrypts_state(environment: &Environment) -> bool {
    asks_for(environment, anneal_tf_modules::encrypts_state)
}

/// Returns whether `TF_ENCRYPTION` asks for encrypted plan files.
pub(crate) fn encrypts_plans(environment: &Environment) -> bool {
    asks_for(environment, anneal_tf_modules::encrypts_plans)
}

/// A value that cannot be parsed may ask for anything.
fn asks_for(environment: &Environment, encrypts: fn(&Body) -> bool) -> bool {
    environment.setting("TF_ENCRYPTION").is_some_and(|text| {
        let text = text.display().to_string();
        let is_json = text.trim_start().starts_with('{');
        let (body, errors) = parse_file(&Source::new(if is_json { ".json" } else { "" }, text));
        has_errors(&errors) || encrypts(&body)
    })
}
