//! Working directories.
