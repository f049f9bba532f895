//! Writes a certificate and its private key as a pair of files. A failed write is rolled back, and
//! existing files are overwritten only on request.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anneal_atomic_file::{AtomicFile, Durability, Options};
use anneal_output::exit::{Failure, Outcome};
use anneal_x509::Identity;

/// Owner-only permissions, because read access to a private key is enough to impersonate its
/// subject.
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o700;

/// A newly issued certificate and its private key.
pub(crate) struct IssuedCertificate {
    /// PEM-encoded certificate.
    pub certificate: String,
    /// PEM-encoded private key (PKCS #8).
    pub key: String,
    /// Names, identity URIs and validity period parsed from the certificate.
    pub identity: Identity,
}

/// Paths of a certificate and its private key. The files may not exist yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CertificateFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl CertificateFiles {
    /// Returns the paths `NAME.crt` and `NAME.key` in `directory`.
    pub(crate) fn in_directory(directory: &Path, name: &str) -> Self {
        Self {
            certificate: directory.join(format!("{name}.crt")),
            key: directory.join(format!("{name}.key")),
        }
    }

    /// Returns the certificate path and the key path, omitting any path that does not exist. A
    /// directory or symlink counts as existing.
    pub(crate) fn existing(&self) -> Vec<&Path> {
        let paths = [self.certificate.as_path(), self.key.as_path()];
        let exists = |path: &&Path| path.symlink_metadata().is_ok();
        paths.into_iter().filter(exists).collect()
    }

    /// Writes both files without overwriting. If either file cannot be created, neither is left
    /// behind.
    pub(crate) fn create(&self, issued: &IssuedCertificate) -> Outcome {
        let (key, certificate) = self.prepare(issued)?;
        key.commit_new()
            .map_err(|error| write_error(&self.key, &error))?;
        if let Err(error) = certificate.commit_new() {
            let _ = fs::remove_file(&self.key);
            return Err(write_error(&self.certificate, &error));
        }
        self.sync()
    }

    /// Replaces both files, the key first and the certificate last.
    ///
    /// A reader that reloads when the certificate changes therefore finds the matching key. A
    /// reader that runs between the two renames sees the old certificate with the new key and must
    /// retry.
    pub(crate) fn replace(&self, issued: &IssuedCertificate) -> Outcome {
        let (key, certificate) = self.prepare(issued)?;
        let previous_key = fs::read(&self.key).ok();
        key.commit()
            .map_err(|error| write_error(&self.key, &error))?;
        if let Err(error) = certificate.commit() {
            self.restore_key(previous_key.as_deref());
            return Err(write_error(&self.certificate, &error));
        }
        self.sync()
    }

    /// Restores the previous key after the certificate could not be replaced. If no previous key
    /// existed, removes the new key.
    fn restore_key(&self, previous_key: Option<&[u8]>) {
        let Some(previous_key) = previous_key else {
            let _ = fs::remove_file(&self.key);
            return;
        };
        if let Ok(file) = stage(&self.key, previous_key, KEY_MODE) {
            let _ = file.commit();
        }
    }

    /// Writes and syncs both files under temporary names, so that only the renames remain to be
    /// done.
    fn prepare(&self, issued: &IssuedCertificate) -> Outcome<(AtomicFile, AtomicFile)> {
        let directory = self.directory();
        if directory.exists() && !directory.is_dir() {
            let display_path = directory.display();
            return Err(Failure::new(format!("{display_path} is not a directory")));
        }
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(DIRECTORY_MODE);
        builder
            .create(directory)
            .map_err(|error| write_error(directory, &error))?;
        let write = |path: &Path, text: &str, mode| {
            let written = stage(path, text.as_bytes(), mode);
            written.map_err(|error| write_error(path, &error))
        };
        Ok((
            write(&self.key, &issued.key, KEY_MODE)?,
            write(&self.certificate, &issued.certificate, CERTIFICATE_MODE)?,
        ))
    }

    fn sync(&self) -> Outcome {
        let directory = self.directory();
        let synced = File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| write_error(directory, &error))
    }

    fn directory(&self) -> &Path {
        self.certificate.parent().unwrap_or(Path::new("."))
    }
}

/// Writes and syncs a temporary file in the directory of `path`, ready to be renamed to `path`.
fn stage(path: &Path, bytes: &[u8], mode: u32) -> io::Result<AtomicFile> {
    let mut file = Options::new(Durability::Unsynced).open(path)?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn write_error(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::authority::create_ca;

    #[test]
    fn failed_certificate_write_rolls_back_the_key() {
        let directory = tempfile::tempdir().expect("a directory");
        let pair = CertificateFiles::in_directory(directory.path(), "db");
        let issued = create_ca("test", 1).expect("a certificate");
        // A directory at the certificate's path makes the rename fail.
        fs::create_dir(&pair.certificate).expect("a directory");
        assert!(pair.create(&issued).is_err());
        assert!(pair.replace(&issued).is_err());
        assert_eq!(pair.existing(), [pair.certificate.as_path()]);
        fs::write(&pair.key, "old").expect("written");
        assert!(pair.replace(&issued).is_err());
        assert_eq!(fs::read_to_string(&pair.key).expect("a key"), "old");
        let remaining = fs::read_dir(directory.path()).expect("a directory").count();
        assert_eq!(remaining, 2, "no temporary files should remain");
    }
}
