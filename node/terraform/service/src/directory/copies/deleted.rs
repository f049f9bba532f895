//! Finds the files that a checkout has deleted, and the generated files that they have left.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use anneal_planner::FileId;

use super::{Copies, relocate};
use crate::directory::orphans::{Orphan, Search};
use crate::directory::storage::{Content, DeletedFiles};
use crate::directory::{owner, tree};

impl Copies<'_> {
    /// Returns the files that this upload drops, and those of earlier uploads that may have left
    /// orphans. No build reads the configuration's own files.
    pub(in crate::directory) fn deleted_files(&self) -> io::Result<DeletedFiles> {
        let Some(previous) = &self.previous else {
            return Ok(DeletedFiles::new());
        };
        let new_path = |path: &Path| relocate(path, &previous.root, &self.manifest.root);
        let is_deleted = |path: &Path| {
            !self.manifest.files.contains_key(&new_path(path))
                && (path.extension()).is_none_or(|end| end != "tf" && end != "tofu")
        };
        let mut deleted = previous.deleted.clone();
        deleted.retain(|path, _| is_deleted(path));
        let lasting = previous.lasting_files().map(|(path, _)| path);
        let dropped = Vec::from_iter(lasting.filter(|path| is_deleted(path)));
        if !dropped.is_empty() {
            let known = self.upload.cache(&self.storage).known()?;
            deleted.extend(dropped.into_iter().filter_map(|path| {
                let (id, bytes) = known.entries.get(path)?.file()?;
                Some((path.clone(), Content { id, bytes }))
            }));
        }
        let relocated = deleted.into_iter();
        Ok(relocated
            .map(|(path, content)| (new_path(&path), content))
            .collect())
    }

    /// Looks for an orphan of a `deleted` file among the files that the plan has from `apply/`. A
    /// file that the plan's programs have removed does not count.
    pub(in crate::directory) fn find_orphan(
        &self,
        deleted: &DeletedFiles,
    ) -> io::Result<Option<Orphan>> {
        if deleted.is_empty() {
            return Ok(None);
        }
        let sandbox = self.upload.sandbox;
        let uploaded = self.upload.files.iter().map(|(name, content)| {
            let content = Content {
                id: FileId(blake3::hash(content).into()),
                bytes: content.len() as u64,
            };
            (self.upload.layout.prefix.join(name), content)
        });
        let uploaded: BTreeMap<PathBuf, Content> = uploaded.collect();
        // The state describes the outputs, so a plan shows their changes.
        let is_generated = |path: &PathBuf| {
            self.inherited.contains_key(path)
                && !uploaded.contains_key(path)
                && !self.upload.outputs.contains(path)
        };
        owner::run_as(sandbox, || {
            let mut generated = BTreeMap::new();
            for (path, entry) in tree::scan(&self.plan)? {
                if let tree::Entry::File { bytes, .. } = entry
                    && is_generated(&path)
                {
                    generated.insert(path, bytes);
                }
            }
            let search = Search {
                deleted,
                uploaded: &uploaded,
                generated: &generated,
                open: &|path| tree::open(&self.plan.join(path), sandbox),
            };
            Ok(search.run().map(|orphan| orphan.below(&self.manifest.root)))
        })
    }
}
