//! Copies files between the directories of a namespace's user and of its plan user.
//!
//! Each file is opened with the permissions of its owner, and behind no link. The copy is a new file
//! of the receiving user, so a descriptor that the other user holds gives no access to the copy.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anneal_provider_core::Sandbox;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;

use super::tokens::read_unless_token;
use super::tree::{self, Entry};
use super::{owner, reads};

/// A directory whose owner may change it during a copy.
pub(super) struct Source<'a> {
    pub(super) top: &'a Path,
    pub(super) owner: &'a Sandbox,
    /// Whether the plan user gets the copy, and so must get no file that holds an apply's token.
    pub(super) withholds_tokens: bool,
}

impl Source<'_> {
    /// Copies the `entry` at `path` to `new_path` below `to`. The thread must have the permissions
    /// of the receiving user. Fails with `NotFound` if a file is withheld, or was replaced by
    /// something else.
    pub(super) fn copy(
        &self,
        path: &Path,
        entry: &Entry,
        to: &Path,
        new_path: &Path,
    ) -> io::Result<()> {
        let (Entry::File { modified, .. }, true) = (entry, self.owner.has_plan_user()) else {
            return tree::copy(&self.top.join(path), to, new_path, entry, self.owner);
        };
        let original = owner::run_as(self.owner, || self.open(path).inspect(reads::hide))?;
        let metadata = original.metadata()?;
        if !metadata.is_file() {
            return Err(ErrorKind::NotFound.into());
        }
        let is_unread =
            reads::is_unread_file(&metadata) && reads::is_new_or_unread(&to.join(new_path));
        let mut file = tree::begin_file(to)?;
        let mut content = original.take(metadata.len());
        if !self.withholds_tokens {
            io::copy(&mut content, &mut file)?;
        } else if read_unless_token(content, |content| io::copy(content, &mut file))?.is_none() {
            // Neither the start of the file nor an earlier version may pass for its content.
            tree::finish(to, new_path)?;
            tree::remove(&to.join(new_path))?;
            return Err(ErrorKind::NotFound.into());
        }
        // A set-user-ID bit would lend the receiving user's id to a program of the other user.
        let mode = metadata.permissions().mode() & 0o777;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.set_modified(*modified)?;
        if is_unread {
            reads::mark_unread(&file)?;
        }
        // Starting a program fails while its file is open for writing.
        drop(file);
        tree::finish(to, new_path)
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        match openat2(File::open(self.top)?, path, flags, Mode::empty(), resolve) {
            Err(Errno::LOOP) => Err(ErrorKind::NotFound.into()),
            opened => Ok(opened?.into()),
        }
    }
}

/// Returns `entry` for another copy of the stack's files: an absolute link into the copy `from` then
/// leads into the copy `to`. Without a plan user, all copies have one owner, and no link changes.
pub(super) fn retarget(entry: &Entry, from: &Path, to: &Path, sandbox: &Sandbox) -> Entry {
    if let Entry::Link(target) = entry
        && sandbox.has_plan_user()
        && let Ok(inner) = target.strip_prefix(from)
    {
        return Entry::Link(to.iter().chain(inner).collect());
    }
    entry.clone()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use anneal_provider_core::SandboxSettings;

    use super::*;

    #[test]
    fn only_absolute_links_into_the_source_copy_are_retargeted() {
        let mut settings = SandboxSettings::default();
        settings.user = Some("61001".to_owned());
        settings.plan_user = Some("61002".to_owned());
        let sandbox = Sandbox::new(settings);
        for (target, expected) in [
            ("/s/plan/build/v1", "/s/apply/build/v1"),
            ("/s/plan", "/s/apply"),
            ("/s/plan-user/build", "/s/plan-user/build"),
            ("build/v1", "build/v1"),
        ] {
            let link = Entry::Link(target.into());
            let found = retarget(&link, "/s/plan".as_ref(), "/s/apply".as_ref(), &sandbox);
            assert_eq!(found, Entry::Link(expected.into()));
        }
    }

    #[test]
    fn link_in_the_place_of_a_scanned_file_or_directory_is_not_followed() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("out")).unwrap();
        fs::write(top.path().join("out/file"), "").unwrap();
        symlink("out", top.path().join("directory")).unwrap();
        symlink("out/file", top.path().join("file")).unwrap();
        let source = Source {
            top: top.path(),
            owner: &Sandbox::default(),
            withholds_tokens: false,
        };
        source.open(Path::new("out/file")).unwrap();
        for path in ["file", "directory/file"] {
            let error = source.open(Path::new(path)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::NotFound, "{path}");
        }
    }
}
