//! Rules for the variables and files that a configuration takes from the machine that runs it.

use crate::v1::{CallerInput, Configuration, PassedCredentials, caller_input::Kind};

impl CallerInput {
    /// Returns the name under which a stack remembers that it uses the cluster's value. The settings
    /// of a provider share one name, because users of one stack log in in different ways.
    pub fn answer_name(&self) -> &str {
        if self.provider_pattern.is_empty() {
            &self.name
        } else {
            &self.provider_pattern
        }
    }

    /// Returns whether `credentials` hold this variable, this file, or a file of this directory.
    pub fn is_in(&self, credentials: &PassedCredentials) -> bool {
        if self.kind() == Kind::Variable {
            return credentials.variables.iter().any(|it| it.name == self.name);
        }
        credentials.files.iter().any(|file| {
            let (passed, wanted) = match self.name.strip_prefix("~/") {
                Some(inner) => (&file.path, inner),
                None => (&file.origin, &*self.name),
            };
            std::path::Path::new(passed).starts_with(wanted)
        })
    }
}

impl Configuration {
    /// Removes the digests of the caller's values, from which a weak password could be guessed. Call
    /// this method before the settings are stored.
    pub fn forget_caller_values(&mut self) {
        for input in &mut self.caller_inputs {
            input.digest.clear();
        }
    }

    /// Gives the inputs of a stored plan the values of the caller who applies that plan.
    pub fn set_caller_values(&mut self, described: &[CallerInput]) {
        for (input, described) in self.caller_inputs.iter_mut().zip(described) {
            if input.name == described.name {
                input.is_set |= !described.digest.is_empty();
                input.digest.clone_from(&described.digest);
            }
        }
    }
}
