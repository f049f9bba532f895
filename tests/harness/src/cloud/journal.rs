//! The cloud's append-only journal, with one JSON object per line in chronological order.

use std::{
    fs::{File, OpenOptions},
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};

use super::Fault;

/// The operation that a call requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Create an object.
    Create,
    /// Read an object by id.
    Read,
    /// Replace the body of an object.
    Update,
    /// Delete an object.
    Delete,
    /// List the objects with a given tag or name.
    Find,
}

impl Operation {
    /// Returns whether the operation is read-only.
    pub fn is_read_only(self) -> bool {
        matches!(self, Self::Read | Self::Find)
    }
}

/// The fields of an object that the caller sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Body {
    /// The stack that owns the object.
    pub stack: String,
    /// The resource name within the stack.
    pub name: String,
    /// An arbitrary payload.
    pub value: u64,
    /// Ids of the objects that this object references.
    #[serde(default)]
    pub refs: Vec<String>,
    /// The `value` of each referenced object, as seen by the caller when sending the request.
    #[serde(default)]
    pub saw: Vec<u64>,
    /// The object's location in the simulated cloud, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
}

/// The effect of a call on the cloud's objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallEffect {
    /// An object was created.
    Created {
        /// The id of the new object.
        id: String,
        /// The body of the new object.
        body: Body,
    },
    /// The body of an object was replaced.
    Updated {
        /// The id of the updated object.
        id: String,
        /// The new body.
        body: Body,
    },
    /// An object was deleted.
    Deleted {
        /// The id of the deleted object.
        id: String,
    },
    /// No change: the idempotency key was already used, so the first response was replayed.
    Replayed {
        /// The object id in the replayed response.
        id: String,
    },
    /// No change: the cloud had already seen a larger fencing token.
    Fenced {
        /// The largest token seen.
        seen: u64,
    },
    /// No change: the call was a read.
    Looked {
        /// The number of objects found.
        found: usize,
    },
    /// No change: the object does not exist.
    Missing,
    /// No change: the request was malformed.
    Refused,
}

/// An event in the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalEvent {
    /// A call arrived.
    In {
        /// The requested operation.
        operation: Operation,
        /// The stack name that the caller sent.
        stack: String,
        /// The resource name that the caller sent.
        name: String,
        /// The ownership tag, which identifies the instance.
        instance: String,
        /// The idempotency key, if any.
        key: Option<String>,
        /// The fencing token, or 0 if the call had none.
        token: u64,
        /// Whether the caller asked the cloud to reject this call if its fencing token is outdated.
        fencing: bool,
        /// The object id in the request path, if any.
        id: Option<String>,
        /// The fault injected into this call, if any.
        fault: Option<Fault>,
    },
    /// A call was applied, with the given effect.
    Effect(CallEffect),
    /// A response was sent.
    Out {
        /// The HTTP status code.
        status: u16,
    },
    /// An object was deleted out of band.
    RemovedByHand {
        /// The id of the deleted object.
        id: String,
    },
    /// The value of an object was changed out of band.
    ChangedByHand {
        /// The id of the changed object.
        id: String,
        /// The new value.
        value: u64,
    },
}

/// A line of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Wall time, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The sequence number of the call, or 0 for out-of-band changes.
    pub call: u64,
    /// The recorded event.
    pub what: JournalEvent,
}

/// A journal file that is open for appending.
#[derive(Debug)]
pub struct Journal {
    file: File,
}

/// Returns the wall time in microseconds since the Unix epoch.
pub fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

impl Journal {
    /// Opens the journal at `path` for appending, creating the file if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be opened.
    pub fn open(path: &Path) -> std::io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        Ok(Self { file })
    }

    /// Appends a record. Panics if the write fails, because an incomplete journal cannot be
    /// checked.
    pub fn append(&mut self, call: u64, event: JournalEvent) {
        let record = Record {
            at_us: now_us(),
            call,
            what: event,
        };
        let line =
            serde_json::to_string(&record).expect("a record should serialize to JSON") + "\n";
        self.file
            .write_all(line.as_bytes())
            .expect("failed to write the journal");
    }
}

/// Reads all records in order, ignoring a partially written last line.
///
/// # Errors
///
/// Returns an error if the file cannot be read or a line is malformed.
pub fn read_journal(path: &Path) -> Result<Vec<Record>, String> {
    let file = File::open(path).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut records = Vec::new();
    let mut lines = BufReader::new(file);
    let mut line = String::new();
    loop {
        line.clear();
        let read = lines.read_line(&mut line).map_err(|e| e.to_string())?;
        if read == 0 || !line.ends_with('\n') {
            return Ok(records);
        }
        records.push(serde_json::from_str(&line).map_err(|e| format!("{e} in {line}"))?);
    }
}
