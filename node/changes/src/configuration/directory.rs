//! Gives a planner access to the stored files of a stack's working directory.

use std::io::{self, Read, Write};
use std::sync::Arc;

use anneal_planner::{DirectoryStore, FileStorage, StoredHome};
use anneal_statemachine::{id::StackId, row::TakeoverPhase};
use anneal_store::files::{Bundle, FileId, FileStore};
use anneal_store::replica::Replica;

/// Adapts the file store to [`FileStorage`]. Neither of their crates depends on the other.
struct ClusterFiles(FileStore);

impl FileStorage for ClusterFiles {
    fn put(&self, content: &mut dyn Read) -> io::Result<(FileId, u64)> {
        self.0.put(content)
    }

    fn contains(&self, id: FileId) -> bool {
        self.0.contains(id)
    }

    fn fetch(&self, ids: &[FileId]) -> io::Result<()> {
        self.0.fetch(ids)
    }

    fn copy_to(&self, id: FileId, out: &mut dyn Write) -> io::Result<()> {
        self.0.copy_to(id, out)
    }

    fn commit(&self, bundle: &Bundle) -> io::Result<FileId> {
        self.0.commit(bundle)
    }

    fn bundle(&self, id: FileId) -> io::Result<Bundle> {
        self.0.bundle(id)
    }

    fn usage(&self, namespace: &str) -> io::Result<u64> {
        self.0.usage(namespace)
    }
}

pub(super) fn directory_store(replica: &Replica, stack: Option<StackId>) -> DirectoryStore {
    replica.read(|state| {
        let takeovers = state.engines().map(|engine| &engine.row.takeover);
        let present = takeovers.filter(|takeover| takeover.phase != TakeoverPhase::Released);
        let mut paths = present.filter_map(|it| Some(&it.directory.as_ref()?.path));
        let first = paths.next();
        let home = stack.and_then(|stack| state.home(stack));
        DirectoryStore {
            files: Arc::new(ClusterFiles(replica.files().clone())),
            cluster_id: replica.addressee().cluster_id.clone(),
            home: home.map(|home| StoredHome {
                host: home.host.to_string(),
                upload: home.upload.map(FileId::from),
                snapshot: home.snapshot.map(FileId::from),
                version: home.version,
            }),
            settled_revision: (stack.and_then(|stack| state.stack(stack)))
                .map_or(0, |stack| stack.row.settled_revision.0),
            has_equal_paths: paths.all(|path| Some(path) == first),
        }
    })
}
