//! Maintains the copy of the source tree to which mutants are applied. Unchanged files keep their
//! modification times, so Cargo only rebuilds the crates that a mutant affects.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

/// Name of the copied tree inside the mutation test directory.
pub(super) const TREE: &str = "tree";

/// Returns the root of the workspace that contains this crate.
pub fn workspace() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(3).unwrap_or(here).to_owned()
}

/// Synchronizes `to` with `from`. Copies tracked files and untracked files that are not ignored,
/// and removes all other files.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let listed = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others"])
        .arg("--exclude-standard")
        .current_dir(from)
        .output()?;
    let listed =
        String::from_utf8_lossy(&check_success("git ls-files", listed)?.stdout).into_owned();
    let wanted: BTreeSet<PathBuf> = listed
        .split('\0')
        .filter(|name| !name.is_empty() && from.join(name).is_file())
        .map(PathBuf::from)
        .collect();
    for name in &wanted {
        let content = fs::read(from.join(name))?;
        let destination = to.join(name);
        if fs::read(&destination).is_ok_and(|before| before == content) {
            continue;
        }
        if let Some(parent) = destination.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&destination, content)?;
        fs::set_permissions(&destination, fs::metadata(from.join(name))?.permissions())?;
    }
    remove_others(to, to, &wanted)
}

fn remove_others(root: &Path, at: &Path, wanted: &BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(at)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_others(root, &path, wanted)?;
        } else if path
            .strip_prefix(root)
            .is_ok_and(|name| !wanted.contains(name))
        {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}

/// Checks that a patch applies to `tree`, without modifying any file.
///
/// # Errors
///
/// Returns the error from `git apply` if the patch does not apply.
pub fn applies(tree: &Path, patch: &str) -> io::Result<()> {
    git_apply(tree, patch, &["--check"])
}

pub(super) fn apply(tree: &Path, patch: &str) -> io::Result<()> {
    git_apply(tree, patch, &[])
}

fn git_apply(tree: &Path, patch: &str, more: &[&str]) -> io::Result<()> {
    let mut git = Command::new("git");
    git.arg("apply").args(more).arg("-").current_dir(tree);
    // Inside a repository, `git apply` resolves paths from the repository root and skips files
    // outside the current directory. Stop Git from discovering an enclosing repository.
    if let Some(parent) = tree.parent().filter(|_| !tree.join(".git").exists()) {
        git.env("GIT_CEILING_DIRECTORIES", parent);
    }
    let mut git = git
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = git.stdin.take() {
        io::Write::write_all(&mut stdin, patch.as_bytes())?;
    }
    check_success("git apply", git.wait_with_output()?).map(drop)
}

fn check_success(command: &str, output: Output) -> io::Result<Output> {
    if output.status.success() {
        return Ok(output);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(io::Error::other(format!("{command}: {stderr}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATCH: &str = "\
--- a/file
+++ b/file
@@ -1,3 +1,3 @@
 one
-two
+three
 four
";

    fn init(directory: &Path) {
        let mut git = Command::new("git");
        let git = git.args(["init", "--quiet"]).current_dir(directory);
        assert!(git.status().expect("failed to run `git`").success());
    }

    #[test]
    fn patch_applies_once_to_tree_inside_another_repository() {
        // Put the source tree in an untracked subdirectory of a Git repository. The enclosing
        // repository must not affect how the patch applies.
        let repository = tempfile::tempdir().expect("failed to create a temporary directory");
        init(repository.path());
        let tree = tempfile::tempdir_in(repository.path())
            .expect("failed to create a temporary directory");
        fs::write(tree.path().join("file"), "one\ntwo\nfour\n").expect("written");
        applies(tree.path(), PATCH).expect("the patch should pass the check");
        apply(tree.path(), PATCH).expect("the patch should apply");
        let after =
            fs::read_to_string(tree.path().join("file")).expect("the patched file should exist");
        assert_eq!(after, "one\nthree\nfour\n");
        let error = applies(tree.path(), PATCH).expect_err("the patch should not apply twice");
        assert!(error.to_string().contains("does not apply"), "{error}");
    }

    #[test]
    fn copy_syncs_changes_and_preserves_unchanged_mtimes() {
        let from = tempfile::tempdir().expect("failed to create a temporary directory");
        let to = tempfile::tempdir().expect("failed to create a temporary directory");
        init(from.path());
        let written = |name: &str, text: &str| fs::write(from.path().join(name), text);
        written("kept", "1").expect("written");
        written("goes", "2").expect("written");
        copy(from.path(), to.path()).expect("copied");
        let time = |name| fs::metadata(to.path().join(name)).and_then(|about| about.modified());
        let before = time("kept").expect("the copied file should exist");
        fs::write(to.path().join("kept"), "broken").expect("written");
        copy(from.path(), to.path()).expect("copied");
        assert_eq!(
            fs::read_to_string(to.path().join("kept")).expect("there"),
            "1"
        );
        let restored = time("kept").expect("the copied file should exist");
        assert!(restored >= before);
        fs::remove_file(from.path().join("goes")).expect("removed");
        copy(from.path(), to.path()).expect("copied");
        assert!(!to.path().join("goes").exists());
        assert_eq!(
            time("kept").expect("the copied file should exist"),
            restored
        );
    }
}
