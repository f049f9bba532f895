//! Files of records in the host directory: written whole, readable to nobody else, and sealed if the host has a key.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anneal_seal::{Seals, is_sealed};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use tempfile::NamedTempFile;

/// One such file.
#[derive(Debug)]
pub(crate) struct HostRecord {
    path: PathBuf,
    /// Its path within the host directory. What was sealed for one place opens at no other.
    place: PathBuf,
}

impl HostRecord {
    /// The file at `place` within the host directory.
    pub(crate) fn at(host_dir: &Path, place: impl Into<PathBuf>) -> Self {
        let place = place.into();
        Self {
            path: host_dir.join(&place),
            place,
        }
    }

    /// The bytes as they are stored; none if there is no such file.
    pub(crate) fn stored(&self) -> io::Result<Option<Vec<u8>>> {
        match fs::read(&self.path) {
            Ok(stored) => Ok(Some(stored)),
            Err(error) if is_nothing(&error) => Ok(None),
            Err(error) => Err(self.told(&error)),
        }
    }

    /// What was written; none if there is no such file. One that was written without a key is read as it is.
    ///
    /// # Errors
    /// If it is sealed and there is no key for it: it must never be taken for one that is not there.
    pub(crate) fn read(&self, seals: &Seals) -> io::Result<Option<Vec<u8>>> {
        let Some(stored) = self.stored()? else {
            return Ok(None);
        };
        let plain = seals.unseal(self.place(), stored).map_err(|error| {
            let message = format!(
                "{error}. Start the member with the encryption key that it had when it wrote this"
            );
            self.told(&io::Error::new(io::ErrorKind::InvalidData, message))
        })?;
        Ok(Some(plain))
    }

    /// Replaces it; once this returns it is on disk.
    pub(crate) fn write(&self, seals: &Seals, plain: &[u8]) -> io::Result<()> {
        self.put(seals, plain, true)
    }

    /// Replaces it. The disk need not have it yet: what it says ends with the machine.
    pub(crate) fn write_until_reboot(&self, seals: &Seals, plain: &[u8]) -> io::Result<()> {
        self.put(seals, plain, false)
    }

    fn put(&self, seals: &Seals, plain: &[u8], durably: bool) -> io::Result<()> {
        let file = self.prepared(&seals.seal(self.place(), plain))?;
        if durably {
            file.as_file().sync_data()?;
        }
        file.persist(&self.path).map_err(|error| error.error)?;
        Ok(())
    }

    /// Seals what was written without a key, as it is. If somebody replaces or removes it meanwhile, that stands.
    pub(crate) fn seal(&self, seals: &Seals) -> io::Result<()> {
        let written = self.stored()?.filter(|stored| !is_sealed(stored));
        let (Some(plain), true) = (written, seals.is_on()) else {
            return Ok(());
        };
        let file = self.prepared(&seals.seal(self.place(), &plain))?;
        file.as_file().sync_data()?;
        let mut here = fs::read(file.path())?;
        let mut expected = plain;
        loop {
            match renameat_with(CWD, file.path(), CWD, &self.path, RenameFlags::EXCHANGE) {
                Ok(()) => {}
                Err(Errno::NOENT) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
            let there = fs::read(file.path())?;
            if there == expected {
                return Ok(());
            }
            // It is newer than what has just taken its place, and goes back.
            expected = std::mem::replace(&mut here, there);
        }
    }

    /// Removes it. One that stays behind is looked for only by an instance that is not there any more.
    pub(crate) fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }

    /// A file beside it, which goes if it does not come to take its place.
    fn prepared(&self, bytes: &[u8]) -> io::Result<NamedTempFile> {
        let dir = self.path.parent().expect("it was joined to a directory");
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let mut file = NamedTempFile::new_in(dir)?;
        file.write_all(bytes)?;
        Ok(file)
    }

    fn place(&self) -> &[u8] {
        self.place.as_os_str().as_encoded_bytes()
    }

    /// Whether it is there, and sealed.
    pub(crate) fn is_sealed(&self) -> bool {
        self.stored()
            .is_ok_and(|stored| stored.is_some_and(|stored| is_sealed(&stored)))
    }

    fn told(&self, error: &io::Error) -> io::Error {
        let message = format!("cannot read {}: {error}", self.path.display());
        io::Error::new(error.kind(), message)
    }
}

fn is_nothing(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

#[cfg(test)]
mod tests {
    use anneal_seal::Master;

    use super::*;

    fn keys(dir: &Path, name: &str) -> Seals {
        let master = Master::of(&name.repeat(32)).unwrap();
        Seals::open(&dir.join(name), &[master]).unwrap()
    }

    #[test]
    fn a_sealed_record_opens_at_its_place_with_its_key_and_is_never_taken_for_none() {
        let dir = tempfile::tempdir().unwrap();
        let (none, ours, other) = (
            Seals::default(),
            keys(dir.path(), "a"),
            keys(dir.path(), "b"),
        );
        let host_dir = dir.path().join("host");
        let record = HostRecord::at(&host_dir, "kind/one");
        assert!(record.read(&ours).unwrap().is_none());
        record.write(&none, b"{\"from\": \"before\"}").unwrap();
        let before = record.read(&ours).unwrap();
        assert_eq!(before.as_deref(), Some(&b"{\"from\": \"before\"}"[..]));
        assert!(!record.is_sealed());

        record.write(&ours, b"{\"a\": \"swordfish\"}").unwrap();
        assert!(record.is_sealed());
        let stored = record.stored().unwrap().unwrap();
        assert!(!stored.windows(9).any(|part| part == b"swordfish"));
        let read = record.read(&ours).unwrap();
        assert_eq!(read.as_deref(), Some(&b"{\"a\": \"swordfish\"}"[..]));
        for wrong in [none, other] {
            let error = record.read(&wrong).unwrap_err().to_string();
            assert!(
                error.contains("kind/one") && error.contains("encryption key"),
                "{error}"
            );
        }
        record.write(&Seals::default(), b"[7]").unwrap();
        record.seal(&ours).unwrap();
        assert!(record.is_sealed());
        assert_eq!(record.read(&ours).unwrap().as_deref(), Some(&b"[7]"[..]));
        let files = fs::read_dir(host_dir.join("kind")).unwrap();
        assert_eq!(files.count(), 1, "nothing is left beside it");

        fs::copy(host_dir.join("kind/one"), host_dir.join("kind/two")).unwrap();
        assert!(HostRecord::at(&host_dir, "kind/two").read(&ours).is_err());
    }
}
