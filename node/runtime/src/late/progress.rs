//! Masks late inputs in the remarks of a provider call. The engine masks only the secrets that the
//! stack stores, and a remark ends up in an event.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use anneal_provider_core::lost_create::{LostCreateConsent, LostCreateFinding, Recovery};
use anneal_provider_core::{CallContext, Failure, ObjectClaim, ObjectState, Progress};
use anneal_resource::secrets::{masked, texts_of};
use serde_json::Value as Json;

/// Returns a copy of `ctx` whose remarks do not contain `values`.
pub(super) fn masking(ctx: &CallContext, values: &[(String, Json)]) -> CallContext {
    let mut ctx = ctx.clone();
    if let Some(inner) = ctx.progress.take_if(|_| !values.is_empty()) {
        let secrets = values.iter().flat_map(|(_, value)| texts_of(value));
        let secrets = secrets.collect();
        ctx.progress = Some(Arc::new(MaskingProgress { inner, secrets }));
    }
    ctx
}

struct MaskingProgress {
    inner: Arc<dyn Progress>,
    secrets: Vec<String>,
}

impl Progress for MaskingProgress {
    fn physical_id(&self, physical_id: &str) {
        self.inner.physical_id(physical_id);
    }

    fn waiting(&self, waiting: bool) {
        self.inner.waiting(waiting);
    }

    fn remark(&self, remark: &str) {
        self.inner.remark(&masked(remark.to_owned(), &self.secrets));
    }

    fn may_be_adopted(&self) {
        self.inner.may_be_adopted();
    }

    fn leftover_is_unproven(&self) {
        self.inner.leftover_is_unproven();
    }

    fn host_lease(&self) -> Option<&Path> {
        self.inner.host_lease()
    }

    fn wants_absence_record(&self) -> bool {
        self.inner.wants_absence_record()
    }

    fn record_absence(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.inner.record_absence()
    }

    fn was_absent(&self) -> bool {
        self.inner.was_absent()
    }

    fn create_is_unfinished(&self) {
        self.inner.create_is_unfinished();
    }

    fn candidate(&self, physical_id: &str) {
        if !self.secrets.iter().any(|it| physical_id.contains(it)) {
            self.inner.candidate(physical_id);
        }
    }

    fn lost_create_consent(&self) -> LostCreateConsent {
        self.inner.lost_create_consent()
    }

    fn disable_replacement(&self) {
        self.inner.disable_replacement();
    }

    fn declare_recovery(&self, recovery: Recovery) {
        self.inner.declare_recovery(recovery);
    }

    fn recovery(&self) -> Option<Recovery> {
        self.inner.recovery()
    }

    fn report_lost_create(&self, finding: LostCreateFinding) {
        self.inner.report_lost_create(finding);
    }

    fn is_rollback(&self) -> bool {
        self.inner.is_rollback()
    }

    fn record_state<'a>(
        &'a self,
        object: &'a ObjectState,
    ) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>> {
        self.inner.record_state(object)
    }

    fn is_protected(&self) -> bool {
        self.inner.is_protected()
    }

    fn is_disposable(&self, instance_id: &str) -> bool {
        self.inner.is_disposable(instance_id)
    }

    fn claim_on(&self, type_name: &str, physical_id: &str) -> ObjectClaim {
        self.inner.claim_on(type_name, physical_id)
    }
}
