//! Per-instance records on the host, written before a create and removed after the delete.
//!
//! If a create is interrupted or its result is lost, the cluster has no private data for the
//! instance. The record still lets the provider find and delete the object. If no record exists,
//! the create never started on this host.

use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::host_record::HostRecord;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::read_values::{digest, from_private, to_private};

/// The store of instance records for one provider.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstanceRecords {
    /// The subdirectory of the host directory that contains the records.
    pub(crate) kind: &'static str,
}

impl InstanceRecords {
    fn record(self, ctx: &CallContext, name: &str) -> HostRecord {
        HostRecord::at(&ctx.host_dir, self.relative_path(name))
    }

    fn relative_path(self, name: &str) -> String {
        format!("{}/{}", self.kind, &digest(name.as_bytes())[..32])
    }

    /// Returns the path of the record for `ctx.instance_id`, for another process to create.
    pub(crate) fn path(self, ctx: &CallContext) -> PathBuf {
        ctx.host_dir.join(self.relative_path(&ctx.instance_id))
    }

    /// Returns whether this host has a record for `ctx.instance_id`, whatever its content.
    pub(crate) fn exists(self, ctx: &CallContext) -> Result<bool, Failure> {
        let stored = self.record(ctx, &ctx.instance_id).read_raw();
        stored
            .map(|stored| stored.is_some())
            .map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))
    }

    /// Durably writes the record for `ctx.instance_id`.
    pub(crate) fn save<T: Serialize>(self, ctx: &CallContext, record: &T) -> Result<(), Failure> {
        self.save_as(ctx, &ctx.instance_id, record)
    }

    /// Writes a record under an explicit `name`, for data that outlives the instance.
    pub(crate) fn save_as<T: Serialize>(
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

    /// Reads the record for `ctx.instance_id`, or returns `None` if this host has no record.
    ///
    /// # Errors
    ///
    /// Returns an error if the record exists but cannot be read or decrypted. Callers must not
    /// treat such a record as missing.
    pub(crate) fn load<T: DeserializeOwned>(self, ctx: &CallContext) -> Result<Option<T>, Failure> {
        self.load_as(ctx, &ctx.instance_id)
    }

    /// Reads the record stored under `name`.
    pub(crate) fn load_as<T: DeserializeOwned>(
        self,
        ctx: &CallContext,
        name: &str,
    ) -> Result<Option<T>, Failure> {
        let read = self.record(ctx, name).read(&ctx.seals);
        let read = read
            .map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))?;
        Ok(read.and_then(|bytes| from_private(&bytes)))
    }

    /// Encrypts the record for `ctx.instance_id` if the record is still in plaintext.
    ///
    /// Records of other instances are not touched. They may belong to another cluster on this host,
    /// which has a different key or no key.
    pub(crate) fn seal_plaintext(self, ctx: &CallContext) {
        // Ignore errors. The next provider call tries to encrypt the record again.
        let _ = self.record(ctx, &ctx.instance_id).seal(&ctx.seals);
    }

    /// Removes the record for `ctx.instance_id`.
    pub(crate) fn remove(self, ctx: &CallContext) {
        self.remove_as(ctx, &ctx.instance_id);
    }

    /// Removes the record stored under `name`.
    pub(crate) fn remove_as(self, ctx: &CallContext, name: &str) {
        self.record(ctx, name).remove();
    }
}
