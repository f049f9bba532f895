//! Updates `.terraform/modules` safely. Even after a crash or a concurrent run, `modules.json`
//! never lists a module whose files are incomplete.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use super::manifest::{self, Manifest, Record};

/// Directory into which a module is downloaded before being moved into place. The leading dot
/// avoids a clash with the directory of an installed module.
const STAGING: &str = ".staging";

/// Exclusive access to `.terraform/modules`. Dropping the store removes the staged files.
pub(super) struct Store {
    directory: PathBuf,
    _lock: File,
}

impl Store {
    /// Locks the modules directory, waiting if another process holds the lock. Then deletes any
    /// partial download that an interrupted process left behind.
    pub(super) fn lock(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let lock = File::open(directory)?;
        lock.lock()?;
        let staging = directory.join(STAGING);
        let _ = fs::remove_dir_all(&staging);
        fs::create_dir(staging)?;
        Ok(Self {
            directory: directory.to_owned(),
            _lock: lock,
        })
    }

    /// Returns the temporary path into which a module is downloaded, before `commit` moves the
    /// module into place.
    pub(super) fn staged(&self) -> PathBuf {
        self.directory.join(STAGING).join("package")
    }

    /// Finishes installing a module: moves the download from the staging directory to its final
    /// location. Then lists the module (`record`) and the modules in `others` in the manifest of
    /// installed modules.
    pub(super) fn commit(&self, record: &Record, others: &Manifest) -> io::Result<()> {
        let mut records = manifest::read(&self.directory);
        records.extend(others.clone());
        if records.remove(&record.key).is_some() {
            self.write_manifest(&records)?;
        }
        let place = self.directory.join(&record.key);
        if place.symlink_metadata().is_ok() {
            fs::rename(&place, self.directory.join(STAGING).join("replaced"))?;
        }
        fs::rename(self.staged(), place)?;
        records.insert(record.key.clone(), record.clone());
        self.write_manifest(&records)
    }

    pub(super) fn add_records(&self, added: &Manifest) -> io::Result<()> {
        let mut records = manifest::read(&self.directory);
        records.extend(added.clone());
        self.write_manifest(&records)
    }

    fn write_manifest(&self, records: &Manifest) -> io::Result<()> {
        manifest::write(&self.directory, records)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.directory.join(STAGING));
    }
}

/// Finds `subdirectory` inside the downloaded `package`. A `*` component matches the only entry at
/// that level, such as the single top directory of a release archive.
pub(super) fn find_subdirectory(package: &Path, subdirectory: &str) -> Result<PathBuf, String> {
    let missing = || format!("the package has no directory `{subdirectory}`");
    let mut found = PathBuf::new();
    for part in subdirectory.split('/').filter(|part| !part.is_empty()) {
        let Some((prefix, suffix)) = part.split_once('*') else {
            found.push(part);
            continue;
        };
        let entries = package.join(&found).read_dir().map_err(|_| missing())?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut names = names.filter(|name| name.starts_with(prefix) && name.ends_with(suffix));
        found.push(names.next().ok_or_else(missing)?);
        if names.next().is_some() {
            return Err(format!(
                "the subdirectory pattern `{subdirectory}` matches several entries in the module \
                 package, but must match exactly one"
            ));
        }
    }
    let real = |path: &Path| path.canonicalize().map_err(|_| missing());
    let directory = real(&package.join(&found))?;
    if !directory.is_dir() || !directory.starts_with(real(package)?) {
        return Err(missing());
    }
    Ok(found)
}
