//! Records apply calls, so that each idempotency key runs once and its response is stored until an
//! engine acknowledges it.
//!
//! Each call has a file in a directory that all supervisors on the host share. The file first names
//! the supervisor that runs the call, and is synced before the plugin receives the request. Later
//! the response replaces that content. A call can therefore be found after its supervisor has
//! exited, or by an engine that uses a different supervisor because the provider configuration
//! changed.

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

use super::message::{CallRecord, KeyRequest, OutcomeResponse, State};
use super::place::{SupervisorDir, connect_supervisor, create_private_dir};
use super::serve::unavailable_status;
use crate::connection::call;
use crate::digest::digest;

/// The first byte of a call file identifies the content: a supervisor name, a plaintext response or
/// an encrypted response.
const CLAIM_TAG: u8 = b'k';
const PLAINTEXT_TAG: u8 = b'o';
const SEALED_TAG: u8 = b's';
/// Name prefix of temporary files that are still being written.
const TEMP_PREFIX: &[u8] = b".unfinished-";
/// Maximum length of a key that is used directly as a file name.
const NAME_MAX: usize = 200;
/// Age after which a temporary file is considered abandoned.
const TEMP_FILE_MAX_AGE: Duration = Duration::from_secs(60 * 60);
/// Interval for polling a supervisor that is starting up or shutting down.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval between attempts to persist a response after a write error.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of a call in this supervisor.
#[derive(Clone, Debug)]
pub(super) enum CallProgress {
    Running,
    /// Another supervisor received the same call concurrently and claimed it first.
    ClaimedElsewhere,
    /// The call has finished. Holds the response in its stored encoding.
    Finished(Bytes),
}

pub(super) struct CallStore {
    supervisor: SupervisorDir,
    dir: PathBuf,
    write_key: Mutex<Option<WriteKey>>,
    /// Calls in this supervisor, by file name. An entry is added before the file is created, and
    /// removed once the response is on disk.
    local_calls: Mutex<HashMap<String, watch::Receiver<CallProgress>>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the file name for a key. Engine keys are used verbatim, so that [`remove_unneeded`] can
/// recover them. Other keys are hashed.
fn file_name(key: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let is_name = key.len() <= NAME_MAX && key.contains('-') && !key.starts_with('.');
    match is_name && key.bytes().all(is_plain) {
        true => key.to_owned(),
        false => digest([key.as_bytes()]),
    }
}

/// Removes the stored response of every call whose key `is_needed` rejects.
///
/// # Errors
/// Fails if the calls directory cannot be read.
pub(crate) fn remove_unneeded(host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
    let supervisor = SupervisorDir::new(host_dir, "none");
    let entries = match fs::read_dir(supervisor.calls()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let Some(key) = name.to_str().filter(|name| name.contains('-')) else {
            continue;
        };
        if key.as_bytes().starts_with(TEMP_PREFIX) || is_needed(key) {
            continue;
        }
        let stored = fs::read(entry.path()).unwrap_or_default();
        // A running call has yet to write its response, so leave the file for a later pass.
        let runs = stored.strip_prefix(&[CLAIM_TAG]).is_some_and(|name| {
            let supervisor = supervisor.sibling(&String::from_utf8_lossy(name));
            HostLock::is_held(&supervisor.lock()).unwrap_or(true)
        });
        if !runs {
            // Another engine on this host may have removed the file already.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// Returns the associated data that binds an encrypted response to its key.
fn associated_data(key: &str) -> Vec<u8> {
    format!("terraform/calls/{}", file_name(key)).into_bytes()
}

/// Decodes a stored response, decrypting if necessary.
pub(crate) fn decode_record(seals: &Seals, key: &str, stored: &[u8]) -> Result<CallRecord, String> {
    let plain = match stored.split_first() {
        Some((&PLAINTEXT_TAG, plain)) => plain.to_vec(),
        Some((&SEALED_TAG, sealed)) => seals
            .unseal_written(&associated_data(key), sealed)
            .map_err(|error| format!("cannot decrypt the stored response: {error}"))?,
        _ => return Err("the stored response is corrupt".to_owned()),
    };
    CallRecord::decode(Bytes::from(plain)).map_err(|error| error.to_string())
}

impl CallStore {
    pub(super) fn open(supervisor: SupervisorDir) -> io::Result<Self> {
        let dir = supervisor.calls();
        create_private_dir(&dir)?;
        remove_unfinished(&dir)?;
        Ok(Self {
            supervisor,
            dir,
            write_key: Mutex::default(),
            local_calls: Mutex::default(),
        })
    }

    /// Sets the key that encrypts responses from now on.
    pub(super) fn seal_with(&self, key: Option<WriteKey>) {
        *locked(&self.write_key) = key;
    }

    fn local_calls(&self, name: &str) -> Option<watch::Receiver<CallProgress>> {
        locked(&self.local_calls).get(name).cloned()
    }

    fn stored(&self, name: &str) -> Result<Option<Vec<u8>>, Status> {
        match fs::read(self.dir.join(name)) {
            Ok(stored) => Ok(Some(stored)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => {
                let message = format!("cannot read {}: {error}", self.dir.join(name).display());
                Err(unavailable_status(message, false))
            }
        }
    }

    /// Returns the status of the call for `key` across all supervisors on this host. If `until_end`
    /// is set, first waits for a running call to finish.
    pub(super) async fn state(
        &self,
        key: &str,
        until_end: bool,
    ) -> Result<OutcomeResponse, Status> {
        let name = file_name(key);
        loop {
            if let Some(mut here) = self.local_calls(&name) {
                let progress = match until_end {
                    true => wait_until_finished(&mut here).await,
                    false => here.borrow().clone(),
                };
                match progress {
                    CallProgress::Running => {
                        return Ok(outcome_response(State::Runs, Bytes::new()));
                    }
                    CallProgress::Finished(response) => {
                        return Ok(outcome_response(State::Answered, response));
                    }
                    CallProgress::ClaimedElsewhere => tokio::task::yield_now().await,
                }
                continue;
            }
            let Some(stored) = self.stored(&name)? else {
                return Ok(outcome_response(State::Unknown, Bytes::new()));
            };
            let Some((&CLAIM_TAG, supervisor)) = stored.split_first() else {
                return Ok(outcome_response(State::Answered, stored.into()));
            };
            let supervisor = self
                .supervisor
                .sibling(&String::from_utf8_lossy(supervisor));
            if supervisor.dir != self.supervisor.dir {
                match query_supervisor(&supervisor, key, until_end).await {
                    Some(state) if state.state() != State::Unknown => return Ok(state),
                    Some(_) => {}
                    None if HostLock::is_held(&supervisor.lock()).unwrap_or(true) => {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        continue;
                    }
                    None => {}
                }
            }
            // The call is lost only if the file is unchanged. Otherwise the call finished after the
            // first read.
            if self.local_calls(&name).is_none() && self.stored(&name)? == Some(stored) {
                return Ok(outcome_response(State::Answered, lost_call_record()));
            }
        }
    }

    /// Registers a call in this supervisor, so that duplicate requests can wait for the result.
    /// Returns `None` if the key is already registered.
    pub(super) fn begin(&self, key: &str) -> Option<watch::Sender<CallProgress>> {
        let mut all = locked(&self.local_calls);
        let name = file_name(key);
        if all.contains_key(&name) {
            return None;
        }
        let (sender, progress) = watch::channel(CallProgress::Running);
        all.insert(name, progress);
        Some(sender)
    }

    /// Durably records that this supervisor runs the call. Returns `false` if another supervisor
    /// has already claimed the key.
    pub(super) async fn claim(&self, key: &str) -> io::Result<bool> {
        let mut claim = vec![CLAIM_TAG];
        claim.extend_from_slice(self.supervisor.name().as_bytes());
        let written = self.write(key, claim, true).await;
        match written {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            written => written.map(|()| true),
        }
    }

    /// Publishes a response to all waiters, and returns once the response is persisted. Failed
    /// writes are retried, which keeps the supervisor and the in-memory response alive.
    pub(super) async fn finish(
        &self,
        key: &str,
        response: &CallRecord,
        sender: &watch::Sender<CallProgress>,
    ) {
        let stored = self.encode_record(key, response);
        let persist_response = async || {
            if response.gone && !response.begun {
                // The plugin never received the request, so a later call may reuse the key.
                self.remove(key)
            } else {
                self.write(key, stored.to_vec(), false).await
            }
        };
        let mut is_persisted = persist_response().await.is_ok();
        sender.send_replace(CallProgress::Finished(stored.clone()));
        while !is_persisted {
            tokio::time::sleep(WRITE_RETRY_INTERVAL).await;
            is_persisted =
                self.local_calls(&file_name(key)).is_none() || persist_response().await.is_ok();
        }
        self.unregister(key);
    }

    /// Removes a call from this supervisor's in-memory table.
    pub(super) fn unregister(&self, key: &str) {
        locked(&self.local_calls).remove(&file_name(key));
    }

    /// Discards the stored response of a finished call.
    pub(super) async fn acknowledge(&self, key: &str) -> Result<(), Status> {
        if self.state(key, false).await?.state() == State::Runs {
            return Err(Status::failed_precondition("the call is still in progress"));
        }
        self.remove(key).map_err(|error| {
            Status::internal(format!("cannot remove the stored response: {error}"))
        })?;
        self.unregister(key);
        Ok(())
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        match fs::remove_file(self.dir.join(file_name(key))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn encode_record(&self, key: &str, response: &CallRecord) -> Bytes {
        let plain = response.encode_to_vec();
        let (kind, bytes) = match &*locked(&self.write_key) {
            Some(write_key) => (
                SEALED_TAG,
                write_key.writer().seal(&associated_data(key), &plain),
            ),
            None => (PLAINTEXT_TAG, plain),
        };
        [&[kind][..], &bytes].concat().into()
    }

    async fn write(&self, key: &str, bytes: Vec<u8>, is_new: bool) -> io::Result<()> {
        let (dir, name) = (self.dir.clone(), file_name(key));
        let write = tokio::task::spawn_blocking(move || write(&dir, &name, &bytes, is_new));
        write.await.map_err(io::Error::other)?
    }
}

/// Removes old temporary files that killed supervisors left behind.
fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        let is_unfinished = entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(TEMP_PREFIX);
        let written = entry.metadata().and_then(|file| file.modified()).ok();
        let age = written.and_then(|written| written.elapsed().ok());
        if is_unfinished && age.is_some_and(|age| age > TEMP_FILE_MAX_AGE) {
            // Another supervisor may have removed the file already.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// Atomically and durably writes a file that only the owner can read. If `is_new` is set, fails if
/// the file exists.
fn write(dir: &Path, name: &str, bytes: &[u8], is_new: bool) -> io::Result<()> {
    let mut file = tempfile::Builder::new()
        .prefix(OsStr::from_bytes(TEMP_PREFIX))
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

pub(super) async fn wait_until_finished(
    progress: &mut watch::Receiver<CallProgress>,
) -> CallProgress {
    let ended = progress
        .wait_for(|progress| !matches!(progress, CallProgress::Running))
        .await;
    // The sender is dropped without a result only if the task that runs the call panics.
    ended.map_or_else(
        |_| CallProgress::Finished(lost_call_record()),
        |ended| ended.clone(),
    )
}

/// Queries another supervisor for the status of a call. Returns `None` if that supervisor is
/// unreachable.
async fn query_supervisor(
    supervisor: &SupervisorDir,
    key: &str,
    until_end: bool,
) -> Option<OutcomeResponse> {
    let channel = connect_supervisor(supervisor).await.ok()?;
    let request = KeyRequest {
        key: key.to_owned(),
    };
    let path = if until_end {
        super::AWAIT
    } else {
        super::OUTCOME
    };
    let request = Request::new(Bytes::from(request.encode_to_vec()));
    let response = call(&channel, path, request).await.ok()?;
    OutcomeResponse::decode(response.into_inner()).ok()
}

fn outcome_response(state: State, response: Bytes) -> OutcomeResponse {
    let state = state.into();
    OutcomeResponse {
        state,
        answer: response,
    }
}

/// Returns the synthetic response for a call whose supervisor exited before the call finished.
fn lost_call_record() -> Bytes {
    let response = CallRecord {
        message: "the plugin supervisor exited during the call, so the change may or may not have \
         been applied"
            .to_owned(),
        gone: true,
        begun: true,
        ..CallRecord::default()
    };
    [&[PLAINTEXT_TAG][..], &response.encode_to_vec()]
        .concat()
        .into()
}
