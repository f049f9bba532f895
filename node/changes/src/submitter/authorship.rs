//! Records in a stack's options whether its author is limited to namespaces.

use anneal_policy::Authorship;
use anneal_statemachine::{
    command::{Consent, Difference},
    level::Feature,
};

use super::{ChangeContext, Submitter};
use crate::submission::StackReader as _;

impl Submitter {
    /// Adds the authorship of `context` to `difference`, so that both are committed together.
    ///
    /// The authorship is no part of a plan, which any operator may apply. The options that are read
    /// here belong to the change's base revision, or else the state machine rejects the change.
    pub(super) fn record_authorship(&self, context: &ChangeContext, difference: &mut Difference) {
        let has_limited_author = match context.authorship {
            Authorship::Limited => true,
            Authorship::Unlimited => false,
            Authorship::Inherited => return,
        };
        let level = self.replica.read(|state| state.feature_level());
        if level < Feature::LimitedAuthors.since() || !declares_anything(difference) {
            return;
        }
        let stored = || {
            let current = self.replica.stack(&context.namespace, &context.name)?;
            Some(current.options)
        };
        let options = difference.options.clone().or_else(stored);
        let mut options = options.unwrap_or_default();
        if options.has_limited_author != has_limited_author {
            options.has_limited_author = has_limited_author;
            difference.options = Some(options);
        }
    }
}

/// Returns whether `difference` brings anything of its author into the stack. Submitting the stored
/// source again makes nobody its author, and must not create a revision.
fn declares_anything(difference: &Difference) -> bool {
    let uploads_files = match &difference.consent {
        Consent::Permits(plan) => plan
            .configuration
            .iter()
            .filter_map(|steps| steps.home.as_ref())
            .any(|home| home.upload.is_some()),
        _ => false,
    };
    uploads_files
        || !difference.set.is_empty()
        || !difference.remove.is_empty()
        || difference.head.is_some()
        || difference.parameters.is_some()
        || difference.options.is_some()
}
