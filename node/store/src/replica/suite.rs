//! Runs openraft's storage conformance suite against the log store and state machine.

use std::io;

use openraft::{
    ErrorSubject, ErrorVerb, StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

use super::machine::{RaftMachine, SharedState};
use crate::{
    storage::{checkpoint::Checkpoints, directory::DataDirectory, log::LogStore},
    types::TypeConfig,
};

/// Small enough that the tests also exercise reads from disk.
const CACHE_BYTES: usize = 1 << 10;

struct TempStoreBuilder;

impl StoreBuilder<TypeConfig, LogStore, RaftMachine, TempDir> for TempStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, RaftMachine), StorageError<TypeConfig>> {
        let build = || -> io::Result<_> {
            let root = tempfile::tempdir()?;
            let directory = DataDirectory::open(root.path()).map_err(io::Error::other)?;
            let log = LogStore::open(&directory.log(), CACHE_BYTES)?;
            let checkpoints = Checkpoints::open(&directory.checkpoints())?;
            let mark = directory.format_marker().clone();
            let shared = SharedState::open(directory.state(), checkpoints, mark)?;
            Ok((root, log, RaftMachine { shared }))
        };
        build().map_err(|error| {
            StorageError::from_io_error(ErrorSubject::Store, ErrorVerb::Write, error)
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_passes_openraft_conformance_suite() {
    Suite::test_all(TempStoreBuilder).await.unwrap();
}
