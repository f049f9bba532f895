//! What a nested template of a stack is given and gives. Nothing is kept of that, so the stack is compiled again as it is declared.

use std::sync::Arc;

use anneal_definition::{self as template, SourceText, nested::Inside};
use anneal_proto::stored::v1 as proto;

use super::{
    prepare::{Compiler, values},
    programs::Programs,
    reading::{StackNow, Stored},
    refusal::Refused,
    stored,
};

/// A nested template, ready to be shown.
pub struct Shown {
    /// To look values up through.
    pub inside: Arc<Inside>,
    /// What it is given, and whether that is hidden.
    pub parameters: Vec<(proto::Output, bool)>,
    pub outputs: Vec<proto::Output>,
    /// What the members of a group are to be.
    pub members: Vec<proto::Output>,
}

impl Compiler {
    /// The nested template that stands for a resource; `None`: none does.
    ///
    /// # Errors
    /// If rows can't be read, or the stack can't be compiled any more as it is.
    pub fn inside(
        &self,
        stored: &dyn Stored,
        (namespace, name): (&str, &str),
        now: &StackNow,
        resource: &str,
    ) -> Result<Option<Shown>, Refused> {
        let environment = stored::environment(stored, now)?;
        let before = values(stored, now)?;
        let kept = stored::whole(stored, now)?;
        let text = template::StoredText {
            head: &kept.head,
            environment: &environment,
            fragments: &kept.fragments,
            parameters: &before,
        };
        let nothing = SourceText {
            name: "nothing",
            text: "{}",
        };
        let whole = self
            .frontend
            .patched(text, nothing, &Default::default(), &self.limits)?;
        let found = self.frontend.inside(
            &template::Input {
                stack_name: name,
                namespace,
                template: SourceText {
                    name,
                    text: &whole.template,
                },
                environments: &[SourceText {
                    name: "the stack's environment",
                    text: &environment,
                }],
                parameters: &whole.parameters,
                files: &kept.files,
                previous: Some(&before),
                delegated: None,
                catalog: &Programs::of(self, Some(&before), false),
                limits: &self.limits,
            },
            resource,
        )?;
        Ok(found.map(|inside| {
            let parameters = inside.parameters.iter();
            let parameters = parameters.map(|(value, hidden)| (stored::output(value), *hidden));
            Shown {
                parameters: parameters.collect(),
                outputs: inside.outputs.iter().map(stored::output).collect(),
                members: inside.members.iter().map(stored::output).collect(),
                inside: Arc::new(inside),
            }
        }))
    }
}
