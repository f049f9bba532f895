//! Passes what a plan has read to the actions of the same command, which would otherwise read each
//! object again only to store its new attributes. An action that changes an object always reads it.
//!
//! A read serves an action only if the plugin build, the provider configuration, the directory, the
//! credential files and the stored state are all the same. The reads never leave the process, and a
//! member keeps none, because its engines may have other credentials than its plans.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anneal_provider_core::{BootTime, Values};
use prost::Message as _;

use crate::credential_files;
use crate::digest::digest;
use crate::value::{Value, ValueExt as _};
use crate::wire::{ReadResourceRequest, ReadResourceResponse};

/// How long a read may be stored as the state of its object. Covers all but the longest applies.
const VALID_FOR: Duration = Duration::from_secs(15 * 60);
/// Maximum total size of the responses, which is enough for over 10,000 typical cloud objects.
/// Further objects are read again.
const MAX_BYTES: usize = 64 << 20;

static READS: OnceLock<Mutex<Reads>> = OnceLock::new();

#[derive(Default)]
struct Reads {
    /// The reads by [`key`]. `None` marks a state whose object an engine has read or changed, so
    /// that a plan's read that was still running at that time is not kept.
    by_state: HashMap<String, Option<PlannedRead>>,
    bytes: usize,
}

/// A provider's response to a plan.
#[derive(Clone)]
struct PlannedRead {
    response: ReadResourceResponse,
    source: String,
    valid_until: BootTime,
}

/// Makes the plans of this process keep their reads.
pub(crate) fn enable() {
    READS.get_or_init(Mutex::default);
}

fn reads() -> Option<MutexGuard<'static, Reads>> {
    Some(READS.get()?.lock().unwrap_or_else(PoisonError::into_inner))
}

fn key(request: &ReadResourceRequest) -> String {
    let state = request.current_state.as_ref();
    let state = state.map(|state| state.encode_to_vec()).unwrap_or_default();
    digest([request.type_name.as_bytes(), &state, &request.private])
}

/// Everything that determines which objects a configured plugin sees.
pub struct ReadSource {
    digest: String,
    arguments: Values,
    directory: PathBuf,
    credentials: String,
}

impl ReadSource {
    /// Describes the plugin build `sha256` just before it receives `config`. Returns `None` if this
    /// process keeps no reads.
    pub fn new(sha256: &str, config: &Value, directory: &Path) -> Option<Self> {
        READS.get()?;
        let (config, directory) = (config.to_json(), directory.canonicalize().ok()?);
        let arguments = config.as_object()?.clone();
        let credentials = credential_files::version(&arguments, None, Some(&directory));
        Some(Self {
            digest: digest([
                sha256.as_bytes(),
                config.to_string().as_bytes(),
                directory.as_os_str().as_encoded_bytes(),
                credentials.as_bytes(),
            ]),
            arguments,
            directory,
            credentials,
        })
    }

    /// Keeps a plan's read. `response` is `None` if the object is missing, which an action must
    /// confirm for itself.
    pub fn keep(&self, request: &ReadResourceRequest, response: Option<&ReadResourceResponse>) {
        let (key, now) = (key(request), BootTime::now());
        let Some(mut reads) = reads() else {
            return;
        };
        if reads.by_state.get(&key).is_some_and(Option::is_none) {
            return;
        }
        reads.bytes += response.map_or(0, |response| response.encoded_len());
        let response = response.filter(|_| reads.bytes <= MAX_BYTES);
        let read = response.map(|response| PlannedRead {
            response: response.clone(),
            source: self.digest.clone(),
            valid_until: now.after(VALID_FOR),
        });
        reads.by_state.insert(key, read);
    }

    /// Returns the response that a plan received for `request` from the same source.
    pub(crate) fn get(&self, request: &ReadResourceRequest) -> Option<ReadResourceResponse> {
        let read = reads()?.by_state.get(&key(request))?.clone()?;
        // A plugin that is restarted after authentication failures reads the files again.
        let credentials =
            || credential_files::version(&self.arguments, None, Some(&self.directory));
        let is_valid = read.source == self.digest && !read.valid_until.has_passed();
        (is_valid && credentials() == self.credentials).then_some(read.response)
    }
}

/// Discards the plan's read of an object that an engine is about to read or change.
pub(crate) fn discard(request: &ReadResourceRequest) {
    if let Some(mut reads) = reads() {
        reads.by_state.insert(key(request), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(type_name: &str, private: &'static [u8]) -> ReadResourceRequest {
        ReadResourceRequest {
            type_name: type_name.to_owned(),
            private: private.into(),
            ..ReadResourceRequest::default()
        }
    }

    fn source(build: &str, region: &str, directory: &Path) -> ReadSource {
        enable();
        let config = [("region", region), ("profile_file", "credentials")];
        let config = config.map(|(name, text)| (name.to_owned(), Value::string(text)));
        ReadSource::new(build, &Value::object(config), directory).unwrap()
    }

    #[test]
    fn read_serves_only_the_same_state_build_configuration_directory_and_credentials() {
        let [here, there] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (here, read) = (here.path(), request("source", b"1"));
        source("1", "west", here).keep(&read, Some(&ReadResourceResponse::default()));
        let same = source("1", "west", here);
        assert!(same.get(&read).is_some());
        assert!(same.get(&request("source", b"2")).is_none());
        assert!(source("2", "west", here).get(&read).is_none());
        assert!(source("1", "east", here).get(&read).is_none());
        assert!(source("1", "west", there.path()).get(&read).is_none());

        std::fs::write(here.join("credentials"), "other account").unwrap();
        assert!(same.get(&read).is_none());
        assert!(source("1", "west", here).get(&read).is_none());
    }

    #[test]
    fn read_ends_with_age_absence_or_a_call_of_an_engine() {
        let directory = tempfile::tempdir().unwrap();
        let (source, response) = (source("1", "west", directory.path()), Default::default());
        let [old, missing, used] = ["old", "missing", "used"].map(|name| request(name, b""));
        for read in [&old, &missing, &used] {
            source.keep(read, Some(&response));
        }
        if let Some(Some(read)) = reads().unwrap().by_state.get_mut(&key(&old)) {
            read.valid_until = BootTime::now();
        }
        source.keep(&missing, None);
        discard(&used);
        source.keep(&used, Some(&response));
        for read in [&old, &missing, &used] {
            assert!(source.get(read).is_none(), "{}", read.type_name);
        }
    }
}
