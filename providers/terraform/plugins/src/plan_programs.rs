//! Finds the programs that the plugins of a plan have started, even after the member was killed.
//!
//! Each such plugin has a tag in its environment, which its programs inherit. While a plan uses the
//! plugin, a locked file in `HOST_DIRECTORY/terraform/planning/` bears that tag. A file without a
//! lock therefore names the programs of a plan that never ended. Programs that a finished plan has
//! left running, such as a tunnel for the apply, have no file and stay, as with Terraform.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anneal_file_lock::FileLock;
use anneal_provider_core::process_id::ProcessId;
use anneal_provider_core::process_tree;

/// The environment variable that holds a plugin's tag.
pub(crate) const TAG_VARIABLE: &str = "ANNEAL_PLUGIN_TAG";
const MARKERS_DIR: &str = "terraform/planning";
/// The extension of a file that is not locked yet.
const STAGED: &str = "new";

/// Shows that a plan is using a plugin, until this value is dropped.
pub struct PlanMarker {
    path: PathBuf,
    _lock: FileLock,
}

impl PlanMarker {
    pub(crate) fn create(host_dir: &Path, tag: &str) -> io::Result<Self> {
        let directory = host_dir.join(MARKERS_DIR);
        (DirBuilder::new().recursive(true).mode(0o700)).create(&directory)?;
        let path = directory.join(tag);
        // Another process on this host must never find the final name without a lock.
        let staged = path.with_extension(STAGED);
        let lock = FileLock::exclusive(File::create(&staged)?)?;
        fs::rename(staged, &path)?;
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for PlanMarker {
    fn drop(&mut self) {
        // The next start of a member removes a file that stays.
        let _ = fs::remove_file(&self.path);
    }
}

/// Kills `known`, the programs that bear `tag`, and their descendants.
pub(crate) fn kill(known: Vec<ProcessId>, tag: &str) {
    process_tree::kill(known, &format!("{TAG_VARIABLE}={tag}"));
}

/// Kills the programs of the plans that were running on this host when their member died. Blocks.
///
/// # Errors
///
/// Returns an error if the host directory cannot be read or written.
pub fn kill_abandoned_programs(host_dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(host_dir.join(MARKERS_DIR)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        match kill_if_abandoned(&entry?.path()) {
            // The plan has ended meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

fn kill_if_abandoned(path: &Path) -> io::Result<()> {
    if path.extension().is_some() {
        return Ok(());
    }
    let Some(_lock) = FileLock::try_exclusive(File::open(path)?)? else {
        return Ok(());
    };
    // A plan that ends removes its file before it gives up the lock, so this fails for such a plan.
    fs::remove_file(path)?;
    let tag = path.file_name().unwrap_or_default();
    kill(Vec::new(), &tag.to_string_lossy());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{Child, Command, Stdio};

    use super::*;

    fn start(tag: &str) -> Child {
        let mut command = Command::new("sh");
        command.args(["-c", "echo; read line"]);
        command.env(TAG_VARIABLE, tag);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        child
    }

    #[test]
    fn only_the_programs_of_a_plan_that_never_ended_are_killed() {
        let host = tempfile::tempdir().unwrap();
        let tags = ["running", "finished", "lost"].map(|it| format!("{it}-{}", std::process::id()));
        let [mut running, mut finished, mut lost] = tags.each_ref().map(|tag| start(tag));
        let _marker = PlanMarker::create(host.path(), &tags[0]).unwrap();
        drop(PlanMarker::create(host.path(), &tags[1]).unwrap());
        fs::write(host.path().join(MARKERS_DIR).join(&tags[2]), "").unwrap();

        kill_abandoned_programs(host.path()).unwrap();
        assert_eq!(lost.wait().unwrap().code(), None);
        for survivor in [&mut running, &mut finished] {
            assert_eq!(survivor.try_wait().unwrap(), None);
            survivor.kill().unwrap();
            survivor.wait().unwrap();
        }
    }
}
