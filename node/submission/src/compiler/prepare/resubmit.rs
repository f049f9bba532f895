//! Compiles only the changed resources of a resubmitted template.
//!
//! The front end splits the template into one entry per resource. Entries that match the index of
//! the stored revision are replaced with whitespace, and the remaining *excerpt* goes through the
//! ordinary compiler. If the excerpt fails, or might have a different result, the whole template is
//! compiled instead. Errors therefore always come from a full compilation.

mod index;
mod names;
mod selection;
#[cfg(test)]
mod tests;

use std::{
    cell::OnceCell,
    hash::{BuildHasher, RandomState},
    iter::zip,
    sync::Arc,
};

use anneal_definition::{
    Limits, SourceText,
    excerpt::{ExcerptContext, SourceLayout},
};
use anneal_proto::v1;
use anneal_statemachine::command::{Difference, StackOptions};

pub(crate) use self::index::SourceIndex;
use self::selection::Selection;
use super::{Compiler, PreparedChange, PreviousRevision, TemplateSource};
use crate::{
    difference::{StackDeclaration, is_unchanged, of_changes},
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

/// Templates with fewer resources compile in about a millisecond, and are not indexed.
const MIN_INDEXED_RESOURCES: usize = 100;
/// If more than this percentage of the resources must be recompiled, the whole template is compiled
/// instead. A partial compilation may have to be repeated in full, and this limit bounds the wasted
/// work.
const MAX_EXCERPT_PERCENT: usize = 25;
/// Estimated temporary memory for selecting and indexing a resource, in bytes.
const SELECTION_BYTES_PER_RESOURCE: usize = 128;

/// The state of a compilation that can skip unchanged resources: the resources selected for
/// compiling, and the index that is built for the next submission.
pub(super) struct Resubmission<'a> {
    selection: Selection<'a>,
    index: OnceCell<Option<SourceIndex>>,
}

impl Compiler {
    /// Returns the result of [`Self::compile_and_diff`], skipping unchanged resources if possible.
    pub(super) fn compile_submitted(
        &self,
        stored: &dyn StackReader,
        given: &TemplateSource<'_>,
        before: &PreviousRevision,
        base: Option<CurrentStack>,
        options: StackOptions,
    ) -> Result<PreparedChange, SubmitError> {
        let Some(layout) = self.indexable_layout(given).filter(|_| !before.deleting) else {
            return self.compile_and_diff(stored, given, before, base, options);
        };
        let compile = |selection, text: &str| {
            let index = OnceCell::new();
            let resubmission = Resubmission { selection, index };
            let name = given.template.name;
            let given = TemplateSource {
                template: SourceText { name, text },
                resubmission: Some(&resubmission),
                ..*given
            };
            let prepared =
                self.compile_and_diff(stored, &given, before, base.clone(), options.clone())?;
            Ok::<_, SubmitError>((prepared, resubmission.index.into_inner().flatten()))
        };
        let settings = (stored.feature_level(), options.suspended);
        let hash_inputs = |hasher: &_| self.hash_inputs(hasher, given, &layout, settings);
        let previous = (base.as_ref())
            .and_then(|current| self.source_indexes.get(given.header, stored, current))
            .filter(|previous| previous.inputs == hash_inputs(&previous.hasher));
        let incremental = previous.as_ref().and_then(|previous| {
            let selection = Selection::new(&layout, previous);
            if selection.included.len() * 100 > layout.entries.len() * MAX_EXCERPT_PERCENT
                || selection.has_duplicate_names()
            {
                return None;
            }
            let excerpt = layout.excerpt(&selection.included);
            self.on_separate_budget(|| compile(selection, &excerpt))
                .ok()
        });
        let mut empty = SourceIndex::default();
        let (prepared, index) = match incremental {
            Some(result) => result,
            None => {
                empty.inputs = hash_inputs(&empty.hasher);
                compile(Selection::new(&layout, &empty), given.template.text)?
            }
        };
        if let Some(index) = index {
            let (bytes, base, difference) =
                (index.heap_bytes(), base.as_ref(), &prepared.difference);
            (self.source_indexes).offer(given.header, base, difference, Arc::new(index), bytes);
        }
        Ok(prepared)
    }

    fn indexable_layout<'t>(&self, given: &TemplateSource<'t>) -> Option<SourceLayout<'t>> {
        // Compile the whole template if the submission imports objects, because validating imports
        // requires all declared resources.
        if given.exported.is_some() || !given.header.imports.is_empty() {
            return None;
        }
        let layout = self.frontend.layout(given.template.text, &self.limits)?;
        let count = layout.entries.len();
        let bytes = count * SELECTION_BYTES_PER_RESOURCE;
        (count >= MIN_INDEXED_RESOURCES && self.limits.memory.grants(bytes)).then_some(layout)
    }

    /// Hashes the submitted inputs that can affect any resource. Resource schemas and limits are
    /// left out, because only hashes from the same `Compiler` are compared.
    fn hash_inputs(
        &self,
        hasher: &RandomState,
        given: &TemplateSource<'_>,
        layout: &SourceLayout<'_>,
        level_and_suspension: (u32, bool),
    ) -> u64 {
        hasher.hash_one((
            &layout.shared,
            Vec::from_iter(given.environments.iter().map(|it| it.text)),
            given.parameters,
            given.files,
            &given.header.delegated,
            self.admission.as_ref().map(|it| it.policy_version),
            level_and_suspension,
        ))
    }
}

impl Resubmission<'_> {
    pub(super) fn context(&self) -> &dyn ExcerptContext {
        &self.selection
    }

    /// Indexes the template, so that the next submission can skip unchanged resources.
    ///
    /// Returns `None` after a full compilation, and `Some(self)` after an incremental compilation.
    /// In the latter case, `declared` omits the unchanged resources, so the caller must use
    /// [`Self::difference`] to compute the changes.
    pub(super) fn record(
        &self,
        declared: &StackDeclaration,
        warnings: &[v1::Problem],
        limits: &Limits,
    ) -> Option<&Self> {
        (self.index).get_or_init(|| self.selection.index(declared, warnings, limits));
        self.selection.is_partial().then_some(self)
    }

    /// Compares the stored stack with the submitted template, allowing for the unchanged resources
    /// that `declared` omits.
    ///
    /// # Errors
    ///
    /// Returns an error if the result cannot be determined without compiling every resource.
    pub(super) fn difference(
        &self,
        stored: &dyn StackReader,
        current: &CurrentStack,
        mut declared: StackDeclaration,
    ) -> Result<Difference, SubmitError> {
        let needs_whole = || {
            SubmitError::Internal(
                "internal error: the change cannot be computed without compiling \
                 the whole template"
                    .to_owned(),
            )
        };
        let index = self.index.get().and_then(Option::as_ref);
        let index = index.ok_or_else(needs_whole)?;
        let mut set = declared.resources;
        set.retain(|resource| {
            let desired = stored.desired(current.id, &resource.name);
            !desired.is_some_and(|desired| is_unchanged(&desired, resource))
        });
        // Compute dependency depths only for the changed resources. This still detects every new
        // cycle, because a new cycle must include a changed resource.
        let roots: Option<Vec<_>> = set.iter().map(|it| self.selection.find(&it.name)).collect();
        let depths = roots.and_then(|roots| index.depths(&roots));
        // Sort the resources exactly as `sort_topologically` does in a full compilation, because
        // the order affects the plan id.
        let mut set = Vec::from_iter(zip(depths.ok_or_else(needs_whole)?, set));
        set.sort_by_cached_key(|(depth, it)| (it.definition.is_none(), *depth, it.name.clone()));
        declared.resources = set.into_iter().map(|(_, resource)| resource).collect();
        Ok(of_changes(
            current,
            declared,
            self.selection.removed.clone(),
        ))
    }
}
