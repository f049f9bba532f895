//! Determines the scope in which the id printed by a command is unique.
//!
//! The id is free text, so two commands that print `42` usually refer to different objects. They
//! refer to the same object if `delete` would run with the same inputs for both.

use serde_json::json;

use super::spec::CommandSpec;
use crate::identity::{IdScope, IdScopeRequest};

impl CommandSpec {
    pub(super) fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        // Use the `delete` command to tell which object an id refers to. Without `delete`, use
        // `read` if `adopt` is set. A resource that neither deletes nor adopts cannot harm another
        // resource's object, so its id need not be compared with any other.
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
            uses("ANNEAL_RESOURCE").then_some(request.resource),
            request
                .instance
                .attributes
                .filter(|_| uses("ANNEAL_ATTRIBUTES")),
        ]);
        // Also include the variables that the command does not mention. A program that `delete`
        // starts may still read them, as `psql` reads `PGHOST`.
        let account = json!([other, self.working_directory]);
        let (location, account) = (location.to_string(), account.to_string());
        match self.adopt {
            true => IdScope::Exclusive { location, account },
            false => IdScope::Shared { location, account },
        }
    }
}

/// Returns `true` if `script` contains the name of `variable` as a whole word.
fn mentions(script: &str, variable: &str) -> bool {
    let mut words = script.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.any(|word| word == variable)
}
