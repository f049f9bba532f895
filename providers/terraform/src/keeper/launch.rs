//! How a keeper starts: as nobody's child, in a session of its own, and one for each directory.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anneal_provider::HostLock;
use rustix::process::setsid;

use super::message::Order;
use super::place::{Place, reached};
use super::serve::serve;
use crate::keeper::KEEP_WORD;

/// What a keeper prints once it listens, or another does in its place.
const READY: &str = "ready";
/// A keeper that ends has stopped its provider and gone within this.
const LOCK_PATIENCE: Duration = Duration::from_secs(15);
const LOCK_TICK: Duration = Duration::from_millis(10);

/// Starts a keeper that is nobody's child, and ends as soon as it listens.
pub(crate) fn launch_main(arguments: &[OsString]) -> ExitCode {
    match launch(arguments) {
        Ok(said) if said == READY => ExitCode::SUCCESS,
        Ok(said) => {
            eprintln!("{said}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn launch(arguments: &[OsString]) -> io::Result<String> {
    let mut keeper = Command::new("/proc/self/exe")
        .arg(KEEP_WORD)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .current_dir("/")
        .spawn()?;
    let mut said = String::new();
    let stdout = keeper.stdout.take().expect("it was asked to be piped");
    BufReader::new(stdout).read_line(&mut said)?;
    match said.trim_end() {
        "" => Err(io::Error::other("it has ended at once")),
        said => Ok(said.to_owned()),
    }
}

/// The keeper's main function.
pub(crate) fn keep_main(arguments: &[OsString]) -> ExitCode {
    // Fails only for one that leads a session already.
    let _ = setsid();
    // One thread: a provider ends with the thread that has started it.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|runtime| runtime.block_on(keep(arguments))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Whoever has launched it reads this, if it is still there.
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Removes what keepers have left that were killed. Those that end by themselves leave nothing.
fn remove_ended(place: &Place) {
    let all = place.dir.parent().map(fs::read_dir);
    for entry in all.into_iter().flatten().flatten().flatten() {
        let other = Place { dir: entry.path() };
        if other.dir == place.dir || HostLock::is_held(&other.lock()).unwrap_or(true) {
            continue;
        }
        // Whoever starts there now waits for the lock, and makes the directory anew.
        if let Ok(Some(lock)) = HostLock::try_take(&other.lock()) {
            let _ = fs::remove_file(other.socket());
            let _ = fs::remove_dir_all(other.provider());
            drop(lock);
            let _ = fs::remove_dir(&other.dir);
        }
    }
}

async fn keep(arguments: &[OsString]) -> io::Result<()> {
    let [dir, order] = arguments else {
        return Err(io::Error::other("started without its arguments"));
    };
    let order: Order = serde_json::from_slice(order.as_encoded_bytes())?;
    let place = Place {
        dir: PathBuf::from(dir),
    };
    let until = Instant::now() + LOCK_PATIENCE;
    let lock = loop {
        match HostLock::try_take(&place.lock()) {
            Ok(Some(lock)) => break lock,
            // The last keeper has just removed the directory.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(None) | Err(_) => {}
        }
        if reached(&place).await.is_ok() {
            println!("{READY}");
            return Ok(());
        }
        if Instant::now() >= until {
            let message = format!(
                "another holds {} and does not listen",
                place.lock().display()
            );
            return Err(io::Error::other(message));
        }
        tokio::time::sleep(LOCK_TICK).await;
    };
    remove_ended(&place);
    let served = serve(&place, order, || println!("{READY}")).await;
    drop(lock);
    // Fails if another keeper is there already.
    let _ = fs::remove_dir(&place.dir);
    served
}
