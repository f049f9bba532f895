//! Reads the free space of a disk, and classifies it.

use std::{io, path::Path};

/// Free and total space of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that an unprivileged process can still write.
    pub free: u64,
    /// The size of the disk.
    pub total: u64,
}

impl DiskSpace {
    /// Returns the space on the disk that holds `directory`.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory does not exist.
    pub fn at(directory: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(directory)?;
        Ok(Self {
            free: disk.f_bavail * disk.f_frsize,
            total: disk.f_blocks * disk.f_frsize,
        })
    }

    /// Returns the space that would remain after writing `bytes`.
    #[must_use]
    pub fn after(self, bytes: u64) -> Self {
        let free = self.free.saturating_sub(bytes);
        Self { free, ..self }
    }

    /// Returns whether caches should give way.
    pub fn is_tight(self) -> bool {
        self.has_less_than(20 << 30, 3)
    }

    /// Returns whether an operator should act.
    pub fn is_low(self) -> bool {
        self.has_less_than(10 << 30, 10)
    }

    /// Returns whether the remaining space must be kept for deletions, the log and compactions.
    pub fn is_nearly_full(self) -> bool {
        self.has_less_than(1 << 30, 20)
    }

    /// Compares the free space with `bytes`, or on a small disk with its size divided by `divisor`.
    fn has_less_than(self, bytes: u64, divisor: u64) -> bool {
        self.free < bytes.min(self.total / divisor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_depend_on_the_size_of_the_disk() {
        let space = |free: u64, total: u64| DiskSpace {
            free: free << 30,
            total: total << 30,
        };
        assert!(!space(3, 20).is_low());
        assert!(space(1, 20).is_low());
        assert!(!space(11, 4000).is_low());
        assert!(space(9, 4000).is_low());
        assert!(!space(1, 4000).is_nearly_full());
        assert!(space(1, 4000).after(1).is_nearly_full());
    }
}
