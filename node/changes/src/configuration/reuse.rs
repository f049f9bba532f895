//! Lets the apply of a configuration commit the change that its preview prepared.
//!
//! The [`ConfigurationPlanner`](super::ConfigurationPlanner) compares the files, and offers no plan
//! that depends on anything else than those files and the inputs that [`crate::kept`] compares.

use std::{any::Any, sync::Arc};

use crate::submission::{
    CurrentStack, ReceivedSubmission, StackReader as _, SubmitError, predecessor, stored_head,
};
use anneal_policy::PolicyScope;
use anneal_statemachine::command::Difference;
use anneal_store::replica::Replica;

use super::directory::directory_store;
use super::{
    ConfigurationChange, ConfigurationPlan, ConfigurationRequest, ConfigurationSources, Purpose,
    StoredStack, identity, last_apply, planning_host, source,
};
use crate::conflicts;
use crate::isolation::isolation;
use crate::kept::{ITEM_BYTES, KeptPreviews, Snapshot};

struct KeptChange {
    change: ConfigurationChange,
    /// What the planner needs to compare the files.
    inputs: Box<dyn Any + Send + Sync>,
}

impl ConfigurationSources<'_> {
    /// Plans a preview, and keeps its change if an apply could use that change. Blocks.
    pub(crate) fn preview(
        &self,
        received: &ReceivedSubmission,
        kept: &Arc<KeptPreviews>,
    ) -> Result<ConfigurationPlan, SubmitError> {
        let header = &received.header;
        let snapshot = Snapshot::take(self.replica, received, self.monitor.host());
        let (mut plan, change) = self.prepare(received, Purpose::Preview)?.into_parts();
        self.compiler.admit(header, &change.difference)?;
        if header.returns_inputs {
            let document = crate::inputs::parameters_document(&change.difference);
            plan.extra_documents.push(document);
        }
        if conflicts::forbids_apply(&plan.summary) {
            plan.summary.plan_id.clear();
            plan.record.clear();
            plan.reusable = None;
        }
        // Whether an object may be imported also depends on other stacks.
        if let Some(inputs) =
            (plan.reusable.take()).filter(|_| change.difference.imports.is_empty())
        {
            let (plan, bytes) = ((header, &*plan.summary.plan_id), size(&change.difference));
            kept.keep(plan, snapshot, KeptChange { change, inputs }, bytes);
        }
        Ok(plan)
    }

    /// Returns the change that applies the reviewed plan, or fails if that plan is stale. Blocks.
    pub(crate) fn apply(
        &self,
        received: &ReceivedSubmission,
        kept: &KeptPreviews,
    ) -> Result<ConfigurationChange, SubmitError> {
        let (header, record) = (&received.header, &received.document.data);
        let purpose = Purpose::Apply { record };
        let confirmed = (kept.reuse(self.replica, received, self.monitor.host()))
            .and_then(|kept| self.confirm(received, purpose, kept));
        let (stack, reason) = (&header.name, confirmed.as_ref().err().unwrap_or(&"none"));
        tracing::debug!(%stack, reason, reused = confirmed.is_ok(), "applying a configuration");
        let mut change = match confirmed {
            Ok(change) => change,
            Err(_) => self.prepare(received, purpose)?.into_parts().1,
        };
        self.compiler.admit(header, &change.difference)?;
        conflicts::require_accepted(header, std::mem::take(&mut change.conflicts))?;
        source::record(self.replica, received, &mut change)?;
        last_apply::record(self.replica, header, &mut change);
        if let Some((run, credentials)) = change.run.as_ref().zip(received.credentials.as_ref()) {
            (self.planner).share_credentials(
                run,
                (&header.namespace, &header.name),
                credentials,
            )?;
        }
        Ok(change)
    }

    /// Returns the `kept` change, or the reason why the apply must plan again.
    fn confirm(
        &self,
        received: &ReceivedSubmission,
        purpose: Purpose<'_>,
        kept: KeptChange,
    ) -> Result<ConfigurationChange, &'static str> {
        let (replica, header, host) = (self.replica, &received.header, self.monitor.host());
        let base = replica.stack(&header.namespace, &header.name);
        let (policy, sandbox) = replica.read(|state| isolation(state, PolicyScope::of(header)));
        let stack = base.as_ref().map(|base| outline(replica, base));
        let stack = stack.transpose().map_err(|_| "unreadable stack")?;
        let store = directory_store(replica, base.as_ref().map(|base| base.id));
        let request = ConfigurationRequest {
            header,
            files: &received.files,
            credentials: received.credentials.as_ref(),
            requested_by: &received.requested_by,
            rules: &[],
            changes_credentials: false,
            forgoes_tokens: false,
            terraform_state: received.exported.terraform_state.as_deref(),
            purpose,
            cluster_id: &replica.addressee().cluster_id,
            host,
            store: Some(&store),
            stack: stack.as_ref(),
            publication: None,
            deleted_stack: base
                .is_none()
                .then(|| predecessor(replica, header))
                .flatten(),
            output_reader: None,
            limits: &self.compiler.limits,
            policy: &policy,
            sandbox: &sandbox,
            seals: &replica.host_seals(),
            incremental: None,
            repeats: None,
        };
        if anneal_plan_summary::id_of(&received.document.data) != header.plan_id() {
            Err("another record")
        } else if planning_host(replica, None, host).is_some() {
            Err("another host")
        } else if identity::check_unique(replica, header, base.as_ref()).is_err() {
            Err("taken identity")
        } else if !self.planner.confirm(&request, &*kept.inputs) {
            Err("changed files")
        } else {
            Ok(kept.change)
        }
    }
}

fn size(difference: &Difference) -> usize {
    let resources = difference.set.iter().map(|set| {
        let definition = set.definition.as_ref().map_or(0, |definition| {
            size_of_val(&*definition.references)
                + size_of_val(&*definition.depends_on)
                + definition.body.len()
        });
        definition + set.fragment.bytes.len()
    });
    let blobs = difference.head.iter().chain(&difference.parameters);
    let bytes: usize = resources.chain(blobs.map(|blob| blob.bytes.len())).sum();
    let items =
        difference.set.len() + difference.remove.len() + difference.consent.plan_items().len();
    bytes + items * ITEM_BYTES
}

/// Returns the part of a stack that determines its working directory.
fn outline(replica: &Replica, base: &CurrentStack) -> Result<StoredStack, SubmitError> {
    let head = base.head.map(|digest| stored_head(replica, digest));
    Ok(StoredStack {
        id: base.id.0,
        head: head.transpose()?.unwrap_or_default().template,
        ..StoredStack::default()
    })
}
