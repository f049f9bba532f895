//! Processes that a lost cluster has left running for the same resource: this host has their records.

use std::fs;

use super::output::Owner;
use super::record::{Record, Terms};
use crate::call::CallContext;
use crate::failure::Failure;
use crate::name::physical_name;
use crate::process_id::tagged;

/// One that still runs.
pub(super) struct Left {
    pub(super) record: Record,
    pub(super) terms: Terms,
}

impl Left {
    /// The call as that process's own cluster would make it.
    pub(super) fn call(&self, ctx: &CallContext) -> CallContext {
        CallContext {
            instance_id: self.terms.instance_id.clone(),
            ..ctx.clone()
        }
    }

    fn physical_id(&self, ctx: &CallContext) -> String {
        physical_name(&self.call(ctx))
    }

    fn runs(&self) -> bool {
        self.record.is_supervised().unwrap_or(true)
            || !tagged(&self.terms.instance_id, &self.record.dir).is_empty()
    }
}

/// All that run.
fn all(ctx: &CallContext) -> Vec<Left> {
    let own = Record::of(ctx);
    let Some(Ok(records)) = own.dir.parent().map(fs::read_dir) else {
        return Vec::new();
    };
    let left = |entry: fs::DirEntry| {
        let record = Record::at(entry.path());
        let terms = record.terms()?;
        let is_left = ctx.is_of_another_cluster(&terms.instance_id)
            && Owner::of(&record)?.is_same_resource(ctx);
        let left = Left { record, terms };
        (is_left && left.runs()).then_some(left)
    };
    records.flatten().filter_map(left).collect()
}

/// The physical id of the one that runs.
pub(super) fn find(ctx: &CallContext) -> Result<Option<String>, Failure> {
    let left = all(ctx);
    if left.len() > 1 {
        let pid = |left: &Left| left.record.state().process.map(|process| process.pid);
        let named = |left: &Left| match pid(left) {
            Some(pid) => format!("{} (process {pid})", left.physical_id(ctx)),
            None => left.physical_id(ctx),
        };
        let ids: Vec<String> = left.iter().map(named).collect();
        return Err(Failure::refused(format!(
            "lost clusters have left more than one: {}. Say which: --import {}=ID",
            ids.join(", "),
            ctx.resource
        )));
    }
    Ok(left.first().map(|left| left.physical_id(ctx)))
}

/// The one with this physical id.
pub(super) fn named(ctx: &CallContext, physical_id: &str) -> Result<Left, Failure> {
    let mut left = all(ctx).into_iter();
    let found = left.find(|left| left.physical_id(ctx) == physical_id);
    found.ok_or_else(|| {
        Failure::refused(format!(
            "no process runs here that another cluster has started as {physical_id}"
        ))
    })
}
