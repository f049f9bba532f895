//! Calls that change something: each is carried out once for its key, and its answer is kept until an engine has it.
//!
//! A file in the directory that all keepers of the host share stands for a call. First it names the keeper that carries the
//! call out, and is on disk before the provider gets it; then it holds the answer. So the call is found also after the end of
//! its keeper, and by an engine that has come to use another one, as the provider's configuration has changed.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_provider::{HostLock, Seals, WriteKey};
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::watch;
use tonic::{Request, Status};

use super::message::{Answer, KeyRequest, OutcomeResponse, State};
use super::place::{Place, make_dir, reached};
use super::serve::gone;
use crate::connection::call;
use crate::digest::digest;

/// The first byte of a file says what the rest is.
const CARRIED_OUT_BY: u8 = b'k';
const OPEN: u8 = b'o';
const SEALED: u8 = b's';
/// How the name of a file begins that is being written.
const UNFINISHED: &[u8] = b".unfinished-";
/// A longer key is no name for a file.
const NAME_MAX: usize = 200;
/// No disk takes longer for one.
const WRITTEN_WITHIN: Duration = Duration::from_secs(60 * 60);
/// How often a keeper that is about to end, or to listen, is tried again.
const TICK: Duration = Duration::from_millis(50);
/// How often an answer is written again that the disk has not taken.
const DISK_TICK: Duration = Duration::from_secs(5);

/// How far a call of this keeper has come.
#[derive(Clone, Debug)]
pub(super) enum Progress {
    Runs,
    /// Another keeper has got the same call at the same moment.
    Elsewhere,
    /// As it is kept.
    Answered(Bytes),
}

pub(super) struct Calls {
    keeper: Place,
    dir: PathBuf,
    write_key: Mutex<Option<WriteKey>>,
    /// By the name of their files. One is here from before its file is there until its answer is on disk.
    here: Mutex<HashMap<String, watch::Receiver<Progress>>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keys of engines say themselves what they are for, which [`forget`] asks about.
fn file_name(key: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let is_name = key.len() <= NAME_MAX && key.contains('-') && !key.starts_with('.');
    match is_name && key.bytes().all(is_plain) {
        true => key.to_owned(),
        false => digest([key.as_bytes()]),
    }
}

/// Removes the answers of all calls that nobody needs any more, by their keys.
///
/// # Errors
/// If the directory can't be read.
pub(crate) fn forget(host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
    let keeper = Place::new(host_dir, "none");
    let entries = match fs::read_dir(keeper.calls()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let Some(key) = name.to_str().filter(|name| name.contains('-')) else {
            continue;
        };
        if key.as_bytes().starts_with(UNFINISHED) || is_needed(key) {
            continue;
        }
        let stored = fs::read(entry.path()).unwrap_or_default();
        // One that still runs writes its answer yet, and is forgotten later.
        let runs = stored.strip_prefix(&[CARRIED_OUT_BY]).is_some_and(|name| {
            let keeper = keeper.beside(&String::from_utf8_lossy(name));
            HostLock::is_held(&keeper.lock()).unwrap_or(true)
        });
        if !runs {
            // Another engine of the host may have done so.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// What an answer is sealed for, so that it opens for no other call.
fn sealed_for(key: &str) -> Vec<u8> {
    format!("terraform/calls/{}", file_name(key)).into_bytes()
}

/// An answer as an engine reads it.
pub(crate) fn open_answer(seals: &Seals, key: &str, stored: &[u8]) -> Result<Answer, String> {
    let plain = match stored.split_first() {
        Some((&OPEN, plain)) => plain.to_vec(),
        Some((&SEALED, sealed)) => seals
            .unseal_written(&sealed_for(key), sealed)
            .map_err(|error| format!("it was kept sealed: {error}"))?,
        _ => return Err("it was not kept whole".to_owned()),
    };
    Answer::decode(Bytes::from(plain)).map_err(|error| error.to_string())
}

impl Calls {
    pub(super) fn of(keeper: Place) -> io::Result<Self> {
        let dir = keeper.calls();
        make_dir(&dir)?;
        remove_unfinished(&dir)?;
        Ok(Self {
            keeper,
            dir,
            write_key: Mutex::default(),
            here: Mutex::default(),
        })
    }

    /// Seals answers with this from now on.
    pub(super) fn seal_with(&self, key: Option<WriteKey>) {
        *locked(&self.write_key) = key;
    }

    fn here(&self, name: &str) -> Option<watch::Receiver<Progress>> {
        locked(&self.here).get(name).cloned()
    }

    fn stored(&self, name: &str) -> Result<Option<Vec<u8>>, Status> {
        match fs::read(self.dir.join(name)) {
            Ok(stored) => Ok(Some(stored)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => {
                let message = format!("cannot read {}: {error}", self.dir.join(name).display());
                Err(gone(message, false))
            }
        }
    }

    /// How far the call with this key has come, on this host; with `until_end`, once it does not run any more.
    pub(super) async fn state(
        &self,
        key: &str,
        until_end: bool,
    ) -> Result<OutcomeResponse, Status> {
        let name = file_name(key);
        loop {
            if let Some(mut here) = self.here(&name) {
                let progress = match until_end {
                    true => ended(&mut here).await,
                    false => here.borrow().clone(),
                };
                match progress {
                    Progress::Runs => return Ok(is(State::Runs, Bytes::new())),
                    Progress::Answered(answer) => return Ok(is(State::Answered, answer)),
                    Progress::Elsewhere => tokio::task::yield_now().await,
                }
                continue;
            }
            let Some(stored) = self.stored(&name)? else {
                return Ok(is(State::Unknown, Bytes::new()));
            };
            let Some((&CARRIED_OUT_BY, keeper)) = stored.split_first() else {
                return Ok(is(State::Answered, stored.into()));
            };
            let keeper = self.keeper.beside(&String::from_utf8_lossy(keeper));
            if keeper.dir != self.keeper.dir {
                match asked(&keeper, key, until_end).await {
                    Some(state) if state.state() != State::Unknown => return Ok(state),
                    Some(_) => {}
                    None if HostLock::is_held(&keeper.lock()).unwrap_or(true) => {
                        tokio::time::sleep(TICK).await;
                        continue;
                    }
                    None => {}
                }
            }
            // It may have ended well since the file was read.
            if self.here(&name).is_none() && self.stored(&name)? == Some(stored) {
                return Ok(is(State::Answered, lost()));
            }
        }
    }

    /// Makes a call one of this keeper, which others can wait for. None if there is one.
    pub(super) fn begin(&self, key: &str) -> Option<watch::Sender<Progress>> {
        let mut all = locked(&self.here);
        let name = file_name(key);
        if all.contains_key(&name) {
            return None;
        }
        let (tell, progress) = watch::channel(Progress::Runs);
        all.insert(name, progress);
        Some(tell)
    }

    /// Writes down that this keeper carries the call out. False if another does.
    pub(super) async fn claim(&self, key: &str) -> io::Result<bool> {
        let mut claim = vec![CARRIED_OUT_BY];
        claim.extend_from_slice(self.keeper.name().as_bytes());
        let written = self.write(key, claim, true).await;
        match written {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            written => written.map(|()| true),
        }
    }

    /// Tells an answer to all who wait for it, and returns once it is kept: as long as the disk does not take it, it is in
    /// memory, and so is this keeper.
    pub(super) async fn finish(&self, key: &str, answer: &Answer, tell: &watch::Sender<Progress>) {
        let stored = self.sealed(key, answer);
        let keep = async || {
            if answer.gone && !answer.begun {
                // Nothing was done: the next call with this key may do it.
                self.remove(key)
            } else {
                self.write(key, stored.to_vec(), false).await
            }
        };
        let mut is_kept = keep().await.is_ok();
        tell.send_replace(Progress::Answered(stored.clone()));
        while !is_kept {
            tokio::time::sleep(DISK_TICK).await;
            is_kept = self.here(&file_name(key)).is_none() || keep().await.is_ok();
        }
        self.leave(key);
    }

    /// The call is not this keeper's any more.
    pub(super) fn leave(&self, key: &str) {
        locked(&self.here).remove(&file_name(key));
    }

    /// Forgets a call that has ended.
    pub(super) async fn taken(&self, key: &str) -> Result<(), Status> {
        if self.state(key, false).await?.state() == State::Runs {
            return Err(Status::failed_precondition("the call still runs"));
        }
        self.remove(key)
            .map_err(|error| Status::internal(format!("cannot remove its answer: {error}")))?;
        self.leave(key);
        Ok(())
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        match fs::remove_file(self.dir.join(file_name(key))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn sealed(&self, key: &str, answer: &Answer) -> Bytes {
        let plain = answer.encode_to_vec();
        let (kind, bytes) = match &*locked(&self.write_key) {
            Some(write_key) => (SEALED, write_key.writer().seal(&sealed_for(key), &plain)),
            None => (OPEN, plain),
        };
        [&[kind][..], &bytes].concat().into()
    }

    async fn write(&self, key: &str, bytes: Vec<u8>, is_new: bool) -> io::Result<()> {
        let (dir, name) = (self.dir.clone(), file_name(key));
        let write = tokio::task::spawn_blocking(move || write(&dir, &name, &bytes, is_new));
        write.await.map_err(io::Error::other)?
    }
}

/// Removes what keepers that were killed had just begun to write.
fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        let is_unfinished = entry.file_name().as_encoded_bytes().starts_with(UNFINISHED);
        let written = entry.metadata().and_then(|file| file.modified()).ok();
        let age = written.and_then(|written| written.elapsed().ok());
        if is_unfinished && age.is_some_and(|age| age > WRITTEN_WITHIN) {
            // Another keeper may have removed it.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// Writes a file that nobody else can read; once this returns it is on disk.
fn write(dir: &Path, name: &str, bytes: &[u8], is_new: bool) -> io::Result<()> {
    let mut file = tempfile::Builder::new()
        .prefix(OsStr::from_bytes(UNFINISHED))
        .tempfile_in(dir)?;
    file.write_all(bytes)?;
    file.as_file().sync_data()?;
    let path = dir.join(name);
    let put = match is_new {
        true => file.persist_noclobber(path),
        false => file.persist(path),
    };
    put.map_err(|error| error.error)?;
    File::open(dir)?.sync_data()
}

pub(super) async fn ended(progress: &mut watch::Receiver<Progress>) -> Progress {
    let ended = progress
        .wait_for(|progress| !matches!(progress, Progress::Runs))
        .await;
    // Who carries it out tells before it goes, unless it panics.
    ended.map_or_else(|_| Progress::Answered(lost()), |ended| ended.clone())
}

/// What another keeper says of a call; none if it does not listen.
async fn asked(keeper: &Place, key: &str, until_end: bool) -> Option<OutcomeResponse> {
    let channel = reached(keeper).await.ok()?;
    let request = KeyRequest {
        key: key.to_owned(),
    };
    let path = if until_end {
        super::AWAIT
    } else {
        super::OUTCOME
    };
    let request = Request::new(Bytes::from(request.encode_to_vec()));
    let answer = call(&channel, path, request).await.ok()?;
    OutcomeResponse::decode(answer.into_inner()).ok()
}

fn is(state: State, answer: Bytes) -> OutcomeResponse {
    let state = state.into();
    OutcomeResponse { state, answer }
}

/// The answer to a call whose keeper has ended before it.
fn lost() -> Bytes {
    let answer = Answer {
        message: "the process that kept the provider has ended in mid-call: whether the change was made is not known"
            .to_owned(),
        gone: true,
        begun: true,
        ..Answer::default()
    };
    [&[OPEN][..], &answer.encode_to_vec()].concat().into()
}
