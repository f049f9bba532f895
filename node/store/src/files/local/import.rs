//! Moves the files of an outdated directory into the store, and encrypts them with the current key.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
};

use anneal_seal::Seals;

use super::LocalFiles;
use crate::{
    files::{encoding::ChunkReader, layout::Outdated},
    storage::files::remove_directory,
};

/// The originals are removed after this many bytes have been copied, which bounds the extra space.
const BATCH_BYTES: u64 = 64 << 20;

impl LocalFiles {
    /// Imports and removes `outdated`. The next start continues an interrupted import.
    pub(super) fn import(&self, outdated: &Outdated) -> io::Result<()> {
        let seals = match (outdated.is_sealed, self.seals.is_on()) {
            (false, _) => Seals::default(),
            (true, true) => self.seals.clone(),
            (true, false) => {
                let path = outdated.path.display();
                let text = format!("{path} is encrypted, but the data directory has no KEYS file");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        };
        let mut paths = outdated.files()?;
        while !paths.is_empty() {
            self.import_batch(&mut paths, &seals)?;
        }
        remove_directory(&outdated.path)
    }

    /// Imports and removes some of the last `paths`.
    fn import_batch(&self, paths: &mut Vec<PathBuf>, seals: &Seals) -> io::Result<()> {
        let (mut originals, mut ids, mut total) = (Vec::new(), Vec::new(), 0);
        while total < BATCH_BYTES
            && let Some(path) = paths.pop()
        {
            let (file, seals) = (File::open(&path)?, seals.clone());
            let mut reader = ChunkReader { file, seals };
            match self.put(|| reader.next_chunk()) {
                Ok((id, bytes)) => {
                    ids.push(id);
                    total += bytes;
                }
                // The member fetches the file from a peer, if the state refers to it.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    let path = path.display();
                    anneal_telemetry::warn!(%path, %error, "discarded a stored file");
                }
                Err(error) => return Err(error),
            }
            originals.push(path);
        }
        self.sync(&ids)?;
        originals.iter().try_for_each(fs::remove_file)
    }
}
