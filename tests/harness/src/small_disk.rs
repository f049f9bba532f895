//! Moves a directory to a small dedicated file system that tests can fill up. Requires root.

use std::{
    fs::{self, OpenOptions},
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Name of the file that consumes the free space.
const FILLER: &str = "FILLER";

/// A tmpfs mounted over a directory. Dropping the value unmounts the tmpfs and discards its
/// content.
#[derive(Debug)]
pub struct SmallDisk {
    mount_point: PathBuf,
    /// Location of the original directory while the tmpfs is mounted.
    backup_dir: PathBuf,
}

fn run_command(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} {arguments:?}: {}", stderr.trim()))
}

fn directory_size(directory: &Path) -> std::io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() {
            directory_size(&entry.path())?
        } else {
            metadata.len()
        };
    }
    Ok(bytes)
}

/// Copies the content of `from` into the existing directory `to`.
pub fn copy_all(from: &Path, to: &Path) -> Result<(), String> {
    let from = from.join(".");
    run_command(
        "cp",
        &["-a", &from.to_string_lossy(), &to.to_string_lossy()],
    )
}

impl SmallDisk {
    /// Moves `directory` to a new tmpfs with `spare_bytes` of free space. The directory must not be
    /// in use.
    ///
    /// # Errors
    ///
    /// Returns an error if mounting or copying fails.
    pub fn mount(directory: &Path, spare_bytes: u64) -> Result<Self, String> {
        let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
        let size = directory_size(directory).map_err(failed)? + spare_bytes;
        let aside = directory.with_extension("aside");
        fs::rename(directory, &aside).map_err(failed)?;
        fs::create_dir(directory).map_err(failed)?;
        let (options, at) = (
            format!("size={size},mode=0700"),
            directory.to_string_lossy(),
        );
        let mounted = run_command(
            "mount",
            &["-t", "tmpfs", "-o", &options, "anneal-small-disk", &at],
        );
        if let Err(mount_error) = mounted {
            fs::remove_dir(directory)
                .and_then(|()| fs::rename(&aside, directory))
                .map_err(failed)?;
            return Err(mount_error);
        }
        let disk = Self {
            mount_point: directory.to_owned(),
            backup_dir: aside,
        };
        copy_all(&disk.backup_dir, &disk.mount_point)?;
        Ok(disk)
    }

    /// Consumes all free space on the disk.
    ///
    /// # Errors
    ///
    /// Returns an error if a write fails for any reason other than a full disk.
    pub fn fill(&self) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", self.mount_point.display());
        let filler = self.mount_point.join(FILLER);
        let mut options = OpenOptions::new();
        let mut filler = options
            .create(true)
            .append(true)
            .open(filler)
            .map_err(failed)?;
        // Use decreasing write sizes to fill the disk to the last byte.
        for piece in [1 << 20, 4 << 10, 1] {
            let piece = vec![0; piece];
            loop {
                match filler.write(&piece) {
                    Ok(1..) => {}
                    Ok(0) => break,
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => return Err(failed(error)),
                }
            }
        }
        Ok(())
    }

    /// Releases the space consumed by [`Self::fill`], if any.
    ///
    /// # Errors
    ///
    /// Returns an error if the filler file cannot be removed.
    pub fn free(&self) -> Result<(), String> {
        match fs::remove_file(self.mount_point.join(FILLER)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// Moves the directory back to its original file system and unmounts the tmpfs. The directory
    /// must not be in use.
    ///
    /// # Errors
    ///
    /// Returns an error if copying or renaming fails.
    pub fn restore(self) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", self.mount_point.display());
        fs::remove_dir_all(&self.backup_dir).map_err(failed)?;
        fs::create_dir(&self.backup_dir).map_err(failed)?;
        copy_all(&self.mount_point, &self.backup_dir)?;
        let (at, aside) = (self.mount_point.clone(), self.backup_dir.clone());
        drop(self);
        fs::remove_dir(&at)
            .and_then(|()| fs::rename(&aside, &at))
            .map_err(|error| format!("{}: {error}", at.display()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, so that open files do not block the unmount.
        let unmounted = run_command("umount", &["-l", &self.mount_point.to_string_lossy()]);
        if let Err(error) = unmounted {
            eprintln!("{error}");
        }
    }
}
