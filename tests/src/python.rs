//! Python with packages from PyPI, for tests of what speaks Python.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::binary;

/// Says that an environment is whole, and with what.
const READY: &str = "ready";

/// A virtual environment with these packages, as pip names them one a line. It is made once, below the target directory.
///
/// # Errors
/// This machine can't have them; why.
pub fn python(name: &str, packages: &str) -> Result<PathBuf, String> {
    let target = binary()
        .ancestors()
        .nth(2)
        .expect("it is in a target directory");
    let place = target.join(name);
    let python = place.join("bin/python");
    // Concurrent tests share the environment; the first one creates it.
    let lock = fs::File::create(place.with_extension("lock")).map_err(|error| error.to_string())?;
    lock.lock().map_err(|error| error.to_string())?;
    if fs::read_to_string(place.join(READY)).is_ok_and(|ready| ready == packages) {
        return Ok(python);
    }
    let run = |command: &mut Command| {
        let ended = command.stdin(Stdio::null()).output();
        let ended = ended.map_err(|error| format!("{command:?}: {error}"))?;
        match ended.status.success() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&ended.stderr).into_owned()),
        }
    };
    run(Command::new("python3")
        .args(["-m", "venv", "--clear"])
        .arg(&place))?;
    let packages_only = packages.lines().filter(|line| !line.trim().is_empty());
    run(Command::new(&python)
        .args(["-m", "pip", "install", "--quiet", "--no-compile"])
        .args(packages_only))?;
    fs::write(place.join(READY), packages).map_err(|error| error.to_string())?;
    Ok(python)
}
