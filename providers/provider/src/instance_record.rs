//! What a host keeps of an instance from before its creation until its deletion.
//!
//! A create that ended half-way, or whose report was lost, has given its engine nothing to keep; how to find and
//! delete what it made must be known all the same. What a host has no record of never began on it.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::CallContext;
use crate::failure::{Failure, FailureClass};
use crate::host_record::HostRecord;
use crate::read_values::{digest, from_private, to_private};

/// The records of one kind of instance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstanceRecords {
    /// Their directory within the host's.
    pub(crate) kind: &'static str,
}

impl InstanceRecords {
    fn record(self, ctx: &CallContext, name: &str) -> HostRecord {
        let name = &digest(name.as_bytes())[..32];
        HostRecord::at(&ctx.host_dir, format!("{}/{name}", self.kind))
    }

    /// Writes it down, durably.
    pub(crate) fn remember<T: Serialize>(
        self,
        ctx: &CallContext,
        record: &T,
    ) -> Result<(), Failure> {
        self.remember_as(ctx, &ctx.instance_id, record)
    }

    /// The same, of something that outlives the instance, under a name of its own.
    pub(crate) fn remember_as<T: Serialize>(
        self,
        ctx: &CallContext,
        name: &str,
        record: &T,
    ) -> Result<(), Failure> {
        let written = self
            .record(ctx, name)
            .write(&ctx.seals, &to_private(record));
        written.map_err(|error| {
            let message = format!("cannot write to {}: {error}", ctx.host_dir.display());
            Failure::nothing_done(FailureClass::Transient, message)
        })
    }

    /// Reads it back, if it was written on this host.
    ///
    /// # Errors
    /// If it is there and can't be opened. What it says is not known then, and must not be guessed.
    pub(crate) fn recall<T: DeserializeOwned>(
        self,
        ctx: &CallContext,
    ) -> Result<Option<T>, Failure> {
        self.recall_as(ctx, &ctx.instance_id)
    }

    /// The same, under a name of its own.
    pub(crate) fn recall_as<T: DeserializeOwned>(
        self,
        ctx: &CallContext,
        name: &str,
    ) -> Result<Option<T>, Failure> {
        let read = self.record(ctx, name).read(&ctx.seals);
        let read = read
            .map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))?;
        Ok(read.and_then(|bytes| from_private(&bytes)))
    }

    /// Seals the instance's record if it was written before there was a key. Others of this host may have other keys, or none, so
    /// that theirs stay as they are.
    pub(crate) fn seal_earlier(self, ctx: &CallContext) {
        // What can't be sealed now is at the next call.
        let _ = self.record(ctx, &ctx.instance_id).seal(&ctx.seals);
    }

    /// It is not needed any more.
    pub(crate) fn forget(self, ctx: &CallContext) {
        self.forget_as(ctx, &ctx.instance_id);
    }

    /// The same, under a name of its own.
    pub(crate) fn forget_as(self, ctx: &CallContext, name: &str) {
        self.record(ctx, name).remove();
    }
}
