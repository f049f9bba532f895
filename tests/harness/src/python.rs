//! Python virtual environments with PyPI packages, for tests of Python clients.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::binary;

/// Marker file that is written once an environment is complete. Contains the installed package
/// list.
const READY: &str = "ready";

/// Returns the interpreter of a virtual environment with `packages` (pip requirements, one per
/// line). The environment is created once and cached in the target directory.
///
/// # Errors
///
/// Returns an error if the environment cannot be created or the packages cannot be installed.
pub fn python(name: &str, packages: &str) -> Result<PathBuf, String> {
    let target = binary()
        .ancestors()
        .nth(2)
        .expect("the binary should be inside a target directory");
    let venv = target.join(name);
    let python = venv.join("bin/python");
    // Concurrent tests share the environment; the first one creates it.
    let lock = fs::File::create(venv.with_extension("lock")).map_err(|error| error.to_string())?;
    lock.lock().map_err(|error| error.to_string())?;
    if fs::read_to_string(venv.join(READY)).is_ok_and(|ready| ready == packages) {
        return Ok(python);
    }
    let run = |command: &mut Command| {
        let output = command.stdin(Stdio::null()).output();
        let output = output.map_err(|error| format!("{command:?}: {error}"))?;
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    };
    run(Command::new("python3")
        .args(["-m", "venv", "--clear"])
        .arg(&venv))?;
    let packages_only = packages.lines().filter(|line| !line.trim().is_empty());
    run(Command::new(&python)
        .args(["-m", "pip", "install", "--quiet", "--no-compile"])
        .args(packages_only))?;
    fs::write(venv.join(READY), packages).map_err(|error| error.to_string())?;
    Ok(python)
}
