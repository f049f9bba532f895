//! Finds child processes leaked by one chaos run, ignoring those of concurrent tests.

use std::{fs, path::Path};

/// Returns the command lines of child processes whose arguments include a path under `dir`. This
/// matches every member and the simulated cloud.
pub(super) fn children_using(dir: &Path) -> Vec<String> {
    let own_pid = std::process::id().to_string();
    let prefix = format!("{}/", dir.display());
    let command_line = |process: fs::DirEntry| {
        let stat = fs::read_to_string(process.path().join("stat")).ok()?;
        let parent = stat.rsplit(')').next()?.split_whitespace().nth(1)?;
        let line = fs::read_to_string(process.path().join("cmdline")).ok()?;
        (parent == own_pid && line.contains(&prefix)).then(|| line.replace('\0', " "))
    };
    let processes = fs::read_dir("/proc").expect("/proc is readable");
    processes.flatten().filter_map(command_line).collect()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;
    use anneal_test_harness::{TEST_TIMEOUT, eventually};

    #[test]
    fn only_children_of_the_given_directory_are_found() {
        let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut child = Command::new("cat")
            .arg("-")
            .arg(own.path().join("file"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        eventually("the child is found", TEST_TIMEOUT, || {
            let found = children_using(own.path());
            (found.len() == 1).then_some(()).ok_or(format!("{found:?}"))
        });
        assert_eq!(children_using(other.path()), [""; 0]);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(children_using(own.path()), [""; 0]);
    }
}
