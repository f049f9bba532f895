//! Resolves an `OS::Heat::Stack` with `external_id`, which refers to an existing stack.

use anneal_definition::Meta;

use super::{Outline, ResourceCompiler, ResourceKind};
use crate::compile::fold::Scope;
use crate::compile::meta;
use crate::compile::nested::CompositeKind;
use crate::field_path::FieldPath;

const KEY: &str = "external_id";

impl<'a> ResourceCompiler<'a, '_> {
    /// Looks up the existing stack that an `OS::Heat::Stack` names in `external_id`, and stores the
    /// result in [`Outline::source_stack`]. Marks the resource as invalid if the stack cannot be
    /// read.
    pub(super) fn resolve_source_stack(&mut self, outline: &mut Outline<'_, 'a>, scope: Scope<'_>) {
        let ResourceKind::Composite(CompositeKind::Stack) = outline.state else {
            return;
        };
        let mut entries = outline.entry.value.entries().into_iter().flatten();
        let Some(entry) = entries.find(|entry| entry.name() == KEY) else {
            return;
        };
        let (catalog, errors_before) = (self.context.catalog, self.collector.errors());
        let mut folder = self.folder(scope, FieldPath::at(&["resources", outline.name]));
        let mut settings = Meta::default();
        meta::read(entry, "", &mut settings, &mut folder);
        if let Some(reference) = settings.external_id {
            let (path, reporter) = (folder.place.text_with(KEY), &mut folder.reporter);
            match catalog.source_stack(&reference) {
                Ok(Some(source)) => outline.source_stack = Some(source),
                Ok(None) => {
                    let message = format!(
                        "stack {reference} and its outputs are not checked without a cluster; run \
                         `anneal plan` to check them"
                    );
                    reporter.warning(entry.value, path, message);
                }
                Err(message) => _ = reporter.error(entry.value, path, message),
            }
        }
        if self.collector.errors() > errors_before {
            outline.state = ResourceKind::Invalid;
        }
    }
}
