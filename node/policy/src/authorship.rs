//! Decides whether the author of a change is limited to namespaces.
//!
//! Such an author must not gain the member's own privileges, with which any other namespace can be
//! read. Until the namespace has a complete policy, the author's changes therefore run under the
//! `restricted` preset. The stack remembers the authorship, because the cluster evaluates a source
//! again long after its submission: for values that only the apply knows, scaling signals and drift
//! checks.

use anneal_proto::v1::{Configuration, SubmitHeader, Verb};
use anneal_statemachine::StateMachine;
use anneal_statemachine::row::StackRow;

/// The author of the source that a stack has after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authorship {
    /// At least partly, a caller whose role is limited to namespaces.
    Limited,
    /// Entirely, a caller with a cluster-wide role, or a Keystone user, who has other limits.
    Unlimited,
    /// The change keeps some of the stored source, and with it the stack's authorship.
    Inherited,
}

impl Authorship {
    /// Returns the authorship of a submission.
    pub fn of(header: &SubmitHeader) -> Self {
        let keeps_source = header.keep_absent
            || header.stored_source
            || header.nested_update.is_some()
            || matches!(header.verb(), Verb::Patch | Verb::Rollback | Verb::Delete)
            || header.configuration.iter().any(Configuration::is_partial);
        if header.has_limited_author {
            Self::Limited
        } else if keeps_source {
            Self::Inherited
        } else {
            Self::Unlimited
        }
    }
}

/// The facts that select the policy of some work for a stack, which need not exist yet.
#[derive(Clone, Copy, Debug)]
pub struct PolicyScope<'a> {
    pub namespace: &'a str,
    pub stack: &'a str,
    pub authorship: Authorship,
}

impl<'a> PolicyScope<'a> {
    /// Returns the scope of a submission.
    pub fn of(header: &'a SubmitHeader) -> Self {
        let namespace = match &*header.namespace {
            "" => "default",
            named => named,
        };
        Self {
            namespace,
            stack: &header.name,
            authorship: Authorship::of(header),
        }
    }

    /// Returns the scope of work on the stored source of the stack with this name.
    pub fn stored(namespace: &'a str, stack: &'a str) -> Self {
        Self {
            namespace,
            stack,
            authorship: Authorship::Inherited,
        }
    }

    /// Returns the scope of work on the stack `row`, even if a newer stack has taken its name.
    pub fn of_row(row: &'a StackRow) -> Self {
        let authorship = if row.options.has_limited_author {
            Authorship::Limited
        } else {
            Authorship::Unlimited
        };
        Self {
            namespace: &row.namespace,
            stack: &row.name,
            authorship,
        }
    }

    pub(crate) fn has_limited_author(self, state: &StateMachine) -> bool {
        match self.authorship {
            Authorship::Limited => true,
            Authorship::Unlimited => false,
            Authorship::Inherited => state
                .stack_named(self.namespace, self.stack)
                .and_then(|id| state.stack(id))
                .is_some_and(|stack| stack.row.options.has_limited_author),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_new_source_ends_a_limited_authorship() {
        let partial: [fn(&mut SubmitHeader); 7] = [
            |it| it.keep_absent = true,
            |it| it.stored_source = true,
            |it| it.nested_update = Some(Default::default()),
            |it| it.set_verb(Verb::Patch),
            |it| it.set_verb(Verb::Rollback),
            |it| it.set_verb(Verb::Delete),
            |it| it.configuration.get_or_insert_default().refresh_only = true,
        ];
        for edit in partial {
            let mut header = SubmitHeader::default();
            edit(&mut header);
            assert_eq!(Authorship::of(&header), Authorship::Inherited, "{header:?}");
            header.has_limited_author = true;
            assert_eq!(Authorship::of(&header), Authorship::Limited, "{header:?}");
        }
        for configuration in [None, Some(Configuration::default())] {
            let header = SubmitHeader {
                configuration,
                ..SubmitHeader::default()
            };
            assert_eq!(Authorship::of(&header), Authorship::Unlimited);
        }
    }
}
