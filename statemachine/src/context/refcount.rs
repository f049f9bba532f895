//! Reference counting for definitions and blobs. Content is stored only while a row refers to it.

use crate::command::{Blob, Definition};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::row::{DefinitionRow, DesiredRow, RowKey, RowValue};

impl ApplyContext<'_> {
    /// Increments a definition's reference count, and writes its row if the definition is new.
    pub(crate) fn intern_definition(&mut self, definition: &Definition) {
        let new = self.state.catalogue.intern_definition(
            definition.digest,
            &definition.type_name,
            &definition.references,
        );
        if new {
            let row = DefinitionRow {
                type_name: definition.type_name.clone(),
                references: definition.references.clone().into(),
                body: definition.body.clone(),
            };
            self.put(
                RowKey::Definition(definition.digest),
                RowValue::Definition(row),
            );
        }
    }

    /// Increments a blob's reference count, and writes its row if the blob is new.
    pub(crate) fn intern_blob(&mut self, blob: &Blob) {
        if self.state.catalogue.intern_blob(blob.digest) {
            let row = RowValue::Blob(blob.bytes.clone());
            self.put(RowKey::Blob(blob.digest), row);
        }
    }

    pub(crate) fn hold_definition(&mut self, digest: Digest) {
        self.state.catalogue.hold_definition(digest);
    }

    pub(crate) fn drop_definition(&mut self, digest: Digest) {
        if self.state.catalogue.drop_definition(digest) {
            self.touched.definitions.insert(digest);
        }
    }

    /// An instance's row refers to up to three reference-counted definitions. Updates the counts
    /// when those references change from `before` to `after`.
    pub(super) fn replace_definitions(
        &mut self,
        before: [Option<Digest>; 3],
        after: [Option<Digest>; 3],
    ) {
        let changed = before.iter().zip(&after).filter(|(old, new)| old != new);
        for digest in changed.clone().filter_map(|(_, new)| *new) {
            self.hold_definition(digest);
        }
        for digest in changed.filter_map(|(old, _)| *old) {
            self.drop_definition(digest);
        }
    }

    pub(crate) fn hold_blob(&mut self, digest: Digest) {
        self.state.catalogue.hold_blob(digest);
    }

    pub(crate) fn drop_blob(&mut self, digest: Digest) {
        if self.state.catalogue.drop_blob(digest) {
            self.touched.blobs.insert(digest);
        }
    }

    pub(crate) fn drop_desired(&mut self, desired: &DesiredRow) {
        if let Some(definition) = desired.definition {
            self.drop_definition(definition);
        }
        self.drop_blob(desired.fragment);
    }

    /// Increments the reference count of the blob `after`, and decrements that of the blob
    /// `before`.
    pub(crate) fn replace_blob(&mut self, before: Option<Digest>, after: &Blob) {
        self.intern_blob(after);
        if let Some(before) = before {
            self.drop_blob(before);
        }
    }

    /// Deletes definitions and blobs that are no longer referenced.
    pub(super) fn collect_content(&mut self) {
        for digest in std::mem::take(&mut self.touched.definitions) {
            if self.state.catalogue.collect_definition(digest) {
                self.remove(RowKey::Definition(digest));
            }
        }
        for digest in std::mem::take(&mut self.touched.blobs) {
            if self.state.catalogue.collect_blob(digest) {
                self.remove(RowKey::Blob(digest));
            }
        }
    }
}
