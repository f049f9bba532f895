//! A file store in memory.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Mutex;

use anneal_planner::{Bundle, FileId, FileStorage};

#[derive(Default)]
pub(crate) struct MemoryFiles {
    files: Mutex<BTreeMap<FileId, Vec<u8>>>,
    bundles: Mutex<BTreeMap<FileId, Bundle>>,
}

impl MemoryFiles {
    /// Drops everything, as if every member had lost its copies.
    pub(crate) fn clear(&self) {
        self.files.lock().unwrap().clear();
        self.bundles.lock().unwrap().clear();
    }
}

impl FileStorage for MemoryFiles {
    fn put(&self, content: &mut dyn Read) -> io::Result<(FileId, u64)> {
        let mut bytes = Vec::new();
        let size = content.read_to_end(&mut bytes)? as u64;
        let id = FileId(blake3::hash(&bytes).into());
        self.files.lock().unwrap().insert(id, bytes);
        Ok((id, size))
    }

    fn contains(&self, id: FileId) -> bool {
        self.files.lock().unwrap().contains_key(&id)
    }

    fn fetch(&self, ids: &[FileId]) -> io::Result<()> {
        let has_all = ids.iter().all(|id| self.contains(*id));
        has_all.then_some(()).ok_or(io::ErrorKind::NotFound.into())
    }

    fn copy_to(&self, id: FileId, out: &mut dyn Write) -> io::Result<()> {
        let files = self.files.lock().unwrap();
        out.write_all(files.get(&id).ok_or(io::ErrorKind::NotFound)?)
    }

    fn commit(&self, bundle: &Bundle) -> io::Result<FileId> {
        let (id, _) = self.put(&mut &bundle.data[..])?;
        self.bundles.lock().unwrap().insert(id, bundle.clone());
        Ok(id)
    }

    fn bundle(&self, id: FileId) -> io::Result<Bundle> {
        let bundle = self.bundles.lock().unwrap().get(&id).cloned();
        bundle.ok_or(io::ErrorKind::NotFound.into())
    }

    fn usage(&self, _namespace: &str) -> io::Result<u64> {
        Ok(0)
    }
}
