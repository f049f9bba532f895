//! Finds orphans: processes that are still running on this host after their cluster's state was
//! lost. A new cluster can adopt an orphan for the corresponding resource.

use std::fs;

use super::output::ResourceKey;
use super::record::{ProcessRecord, SupervisionSettings};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::name::physical_name;
use anneal_provider_core::process_id::tagged_processes;

/// A process that is still running on this host, but was started by another cluster whose state is
/// lost. The current cluster can adopt such a process.
pub(super) struct OrphanProcess {
    pub(super) record: ProcessRecord,
    pub(super) terms: SupervisionSettings,
}

impl OrphanProcess {
    /// Returns a copy of `ctx` for acting on this process. The copy has the instance id under which
    /// the process was originally started.
    pub(super) fn context(&self, ctx: &CallContext) -> CallContext {
        CallContext {
            instance_id: self.terms.instance_id.clone(),
            ..ctx.clone()
        }
    }

    fn physical_id(&self, ctx: &CallContext) -> String {
        physical_name(&self.context(ctx))
    }

    fn is_running(&self) -> bool {
        self.record.is_supervised().unwrap_or(true)
            || !tagged_processes(&self.terms.instance_id, &self.record.dir).is_empty()
    }
}

/// Returns the running processes on this host that the current resource could adopt.
///
/// A process qualifies if another cluster started it under the same stack and resource names. The
/// current namespace must also be allowed to import the process.
fn find_all(ctx: &CallContext) -> Vec<OrphanProcess> {
    let own = ProcessRecord::of(ctx);
    let Some(Ok(records)) = own.dir.parent().map(fs::read_dir) else {
        return Vec::new();
    };
    let orphan = |entry: fs::DirEntry| {
        let record = ProcessRecord::at(entry.path());
        let terms = record.settings()?;
        let is_orphan = ctx.is_of_another_cluster(&terms.instance_id)
            && ResourceKey::of(&record)?.is_same_resource(ctx)
            && record.origin().may_be_imported();
        let orphan = OrphanProcess { record, terms };
        (is_orphan && orphan.is_running()).then_some(orphan)
    };
    records.flatten().filter_map(orphan).collect()
}

/// Returns the physical id of a running process that another cluster started for the resource in
/// `ctx`. Fails if several such processes are running.
pub(super) fn find(ctx: &CallContext) -> Result<Option<String>, Failure> {
    let found = find_all(ctx);
    if found.len() > 1 {
        let pid = |found: &OrphanProcess| found.record.state().process.map(|process| process.pid);
        let describe = |found: &OrphanProcess| match pid(found) {
            Some(pid) => format!("{} (process {pid})", found.physical_id(ctx)),
            None => found.physical_id(ctx),
        };
        let ids: Vec<String> = found.iter().map(describe).collect();
        return Err(Failure::refused(format!(
            "found several processes left by lost clusters: {}. Choose one with --import {}=ID",
            ids.join(", "),
            ctx.resource
        )));
    }
    Ok(found.first().map(|found| found.physical_id(ctx)))
}

/// Returns the running process with this physical id that another cluster has left on this host.
/// Fails if no such process exists.
pub(super) fn find_by_id(ctx: &CallContext, physical_id: &str) -> Result<OrphanProcess, Failure> {
    let mut candidates = find_all(ctx).into_iter();
    let found = candidates.find(|candidates| candidates.physical_id(ctx) == physical_id);
    found.ok_or_else(|| Failure::refused("no process from a lost cluster has this id on this host"))
}
