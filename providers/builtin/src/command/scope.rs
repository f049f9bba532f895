//! Decides when two `Anneal::Command` resources with the same id refer to the same object.
//!
//! The id is whatever the command prints, so two commands that print `42` usually mean different
//! objects. The object is the same if `delete` would run with the same inputs for both resources.

use serde_json::json;

use super::spec::CommandSpec;
use anneal_provider_core::identity::{IdScope, IdScopeRequest};

impl CommandSpec {
    pub(super) fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        // An id has meaning only together with the command that acts on it. For example, `app`
        // could name a database or a directory. So scope the id by the `delete` command, falling
        // back to the `read` command if `adopt` is set.
        //
        // Without such a command, the resource cannot delete or adopt any object, so its id never
        // conflicts.
        let adopts_by = self.read.as_ref().filter(|_| self.adopt);
        let Some(program) = self.delete.as_ref().or(adopts_by) else {
            return IdScope::Instance;
        };
        let uses = |variable: &str| program.iter().any(|word| mentions(word, variable));
        if uses("ANNEAL_INSTANCE_ID") {
            return IdScope::Instance;
        }
        let (used, other): (Vec<_>, Vec<_>) =
            self.environment.iter().partition(|(name, _)| uses(name));
        let location = json!([
            program,
            used,
            uses("ANNEAL_STACK").then_some(request.stack),
            uses("ANNEAL_RESOURCE").then_some(self.resource.as_deref().unwrap_or(request.resource)),
            request
                .instance
                .attributes
                .filter(|_| uses("ANNEAL_ATTRIBUTES")),
        ]);
        // `account` holds the inputs that the command does not mention: the other environment
        // variables and the working directory. They may still affect which object is deleted. For
        // example, `psql` reads `PGHOST`.
        let account = json!([other, self.working_directory]);
        let (location, account) = (location.to_string(), account.to_string());
        if self.adopt {
            IdScope::Exclusive { location, account }
        } else {
            IdScope::Shared { location, account }
        }
    }
}

/// Returns `true` if `script` contains the name of `variable` as a whole word.
pub(super) fn mentions(script: &str, variable: &str) -> bool {
    let mut words = script.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.any(|word| word == variable)
}
