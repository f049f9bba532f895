//! A certificate and its key as two files beside each other: written whole or not at all, and never by accident over others.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::authority::Made;
use crate::exit::{Failure, Outcome};

/// Whoever can read a key can be its holder.
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o700;

/// Where the two files are, or will be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pair {
    /// `NAME.crt`.
    pub(crate) certificate: PathBuf,
    /// `NAME.key`.
    pub(crate) key: PathBuf,
}

impl Pair {
    /// The files of this name in a directory.
    pub(crate) fn within(directory: &Path, name: &str) -> Self {
        Self {
            certificate: directory.join(format!("{name}.crt")),
            key: directory.join(format!("{name}.key")),
        }
    }

    /// Those of the two that are there, whatever they are.
    pub(crate) fn found(&self) -> Vec<&Path> {
        let paths = [self.certificate.as_path(), self.key.as_path()];
        let there = |path: &&Path| path.symlink_metadata().is_ok();
        paths.into_iter().filter(there).collect()
    }

    /// Writes both where nothing is yet. If that can't be, neither is left.
    pub(crate) fn create(&self, made: &Made) -> Outcome {
        let (key, certificate) = self.prepare(made)?;
        key.persist_noclobber(&self.key)
            .map_err(|error| cannot_write(&self.key, &error.error))?;
        if let Err(error) = certificate.persist_noclobber(&self.certificate) {
            let _ = fs::remove_file(&self.key);
            return Err(cannot_write(&self.certificate, &error.error));
        }
        self.sync()
    }

    /// Puts both in place of what is there: the key first and the certificate last. Whoever reads them anew when the certificate
    /// has changed finds the key that fits; whoever comes between the two finds an old certificate with a new key, and has to
    /// look again.
    pub(crate) fn replace(&self, made: &Made) -> Outcome {
        let (key, certificate) = self.prepare(made)?;
        let before = fs::read(&self.key).ok();
        key.persist(&self.key)
            .map_err(|error| cannot_write(&self.key, &error.error))?;
        if let Err(error) = certificate.persist(&self.certificate) {
            self.restore_key(before.as_deref());
            return Err(cannot_write(&self.certificate, &error.error));
        }
        self.sync()
    }

    /// The old certificate stays, so its key has to; if there was none, there is none again.
    fn restore_key(&self, before: Option<&[u8]>) {
        let Some(before) = before else {
            let _ = fs::remove_file(&self.key);
            return;
        };
        if let Ok(file) = write_beside(&self.key, before, KEY_MODE) {
            let _ = file.persist(&self.key);
        }
    }

    /// Both files under other names, on disk: what is left to do hardly fails.
    fn prepare(&self, made: &Made) -> Outcome<(NamedTempFile, NamedTempFile)> {
        let directory = self.directory();
        if directory.exists() && !directory.is_dir() {
            let shown = directory.display();
            return Err(Failure::refused(format!("{shown} is no directory")));
        }
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(DIRECTORY_MODE);
        builder
            .create(directory)
            .map_err(|error| cannot_write(directory, &error))?;
        let write = |path: &Path, text: &str, mode| {
            let written = write_beside(path, text.as_bytes(), mode);
            written.map_err(|error| cannot_write(path, &error))
        };
        Ok((
            write(&self.key, &made.key, KEY_MODE)?,
            write(&self.certificate, &made.certificate, CERTIFICATE_MODE)?,
        ))
    }

    fn sync(&self) -> Outcome {
        let directory = self.directory();
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| cannot_write(directory, &error))
    }

    fn directory(&self) -> &Path {
        self.certificate.parent().unwrap_or(Path::new("."))
    }
}

/// A file beside `path`, to be put there.
fn write_beside(path: &Path, bytes: &[u8], mode: u32) -> io::Result<NamedTempFile> {
    let directory = path.parent().unwrap_or(Path::new("."));
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(bytes)?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::refused(format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::authority::found;

    #[test]
    fn a_certificate_that_cannot_be_written_takes_no_key_with_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let pair = Pair::within(directory.path(), "db");
        let made = found("test", 1).expect("a certificate");
        // No file takes the place of a directory.
        fs::create_dir(&pair.certificate).expect("a directory");
        assert!(pair.create(&made).is_err());
        assert!(pair.replace(&made).is_err());
        assert_eq!(pair.found(), [pair.certificate.as_path()]);
        fs::write(&pair.key, "old").expect("written");
        assert!(pair.replace(&made).is_err());
        assert_eq!(fs::read_to_string(&pair.key).expect("a key"), "old");
        let left = fs::read_dir(directory.path()).expect("a directory").count();
        assert_eq!(left, 2, "nothing else is left");
    }
}
