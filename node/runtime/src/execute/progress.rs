//! Receives progress reports from a running provider call: the physical id, the waiting state and
//! remarks for the user.

use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anneal_provider_core::lost_create::{LostCreateConsent, LostCreateFinding, Recovery};
use anneal_provider_core::{Failure, IgnoredPaths, ObjectClaim, ObjectState, Progress};
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::Text;
use anneal_statemachine::view::AssignmentView;

use super::call_state;
use super::executor::{lock, queue_report};
use super::id_scope::Scopes;
use super::lost_host::LostHostProgress;
use super::request::ProviderRequest;
use super::takeover::TaggedObjects;
use crate::lease::Engine;

/// Tracks whether one provider call is idle, and updates the engine's count of idle calls. Idle
/// calls do not count against the engine's capacity.
pub(super) struct WaitTracker {
    engine: Arc<Engine>,
    /// Whether the provider has reported that the call is only waiting for an external event.
    /// `None` once the call has ended.
    is_waiting: Mutex<Option<bool>>,
}

impl WaitTracker {
    pub(super) fn new(engine: Arc<Engine>) -> Self {
        Self {
            engine,
            is_waiting: Mutex::new(Some(false)),
        }
    }

    fn set(&self, is_waiting: bool) {
        if let Some(before) = &mut *lock(&self.is_waiting)
            && *before != is_waiting
        {
            *before = is_waiting;
            self.engine.set_call_waiting(is_waiting);
        }
    }

    /// Marks the call as ended. Later updates through remaining references are ignored.
    pub(super) fn end(&self) {
        if lock(&self.is_waiting).take() == Some(true) {
            self.engine.set_call_waiting(false);
        }
    }
}

/// Collects the progress of one provider call. The physical id is reported to the leader as soon as
/// it is known, so that the object can be found if this engine dies. The id is also retained in
/// case the call ends with an unknown outcome.
pub(super) struct CallProgress {
    engine: Arc<Engine>,
    assignment: AssignmentView,
    reported_id: Mutex<Option<String>>,
    remarks: Mutex<Vec<String>>,
    is_adopted: AtomicBool,
    has_unproven_leftover: AtomicBool,
    wait_tracker: Arc<WaitTracker>,
    scopes: Scopes,
    tagged: TaggedObjects,
    /// The properties that hold secrets.
    secret_paths: IgnoredPaths,
    pub(super) lost_host: LostHostProgress,
}

impl CallProgress {
    pub(super) fn new(
        engine: Arc<Engine>,
        request: &ProviderRequest,
        wait_tracker: Arc<WaitTracker>,
        scopes: Scopes,
        tagged: TaggedObjects,
        lost_host: LostHostProgress,
    ) -> Self {
        Self {
            engine,
            assignment: request.snapshot.assignment.clone(),
            secret_paths: request.secret_paths(),
            reported_id: Mutex::default(),
            remarks: Mutex::default(),
            is_adopted: AtomicBool::default(),
            has_unproven_leftover: AtomicBool::default(),
            wait_tracker,
            scopes,
            tagged,
            lost_host,
        }
    }

    pub(super) fn is_adopted(&self) -> bool {
        self.is_adopted.load(Ordering::Relaxed)
    }

    pub(super) fn has_unproven_leftover(&self) -> bool {
        self.has_unproven_leftover.load(Ordering::Relaxed)
    }

    pub(super) fn take_physical_id(&self) -> Option<String> {
        lock(&self.reported_id).take()
    }

    /// Returns the provider's user-facing remarks from this call, joined by semicolons and with
    /// secrets redacted.
    pub(super) fn remarks(&self, request: &ProviderRequest) -> Option<Text> {
        let remarks = lock(&self.remarks).join("; ");
        (!remarks.is_empty()).then(|| request.redact(remarks).into())
    }
}

impl Progress for CallProgress {
    fn physical_id(&self, physical_id: &str) {
        let before = lock(&self.reported_id).replace(physical_id.to_owned());
        if before.as_deref() != Some(physical_id) {
            let physical_id = physical_id.into();
            let result = ActionResult::LatePhysicalId { physical_id };
            let scope = self.scopes.for_report(&result);
            queue_report(&self.engine, &self.assignment, result, scope);
            self.engine.send_results();
        }
    }

    fn waiting(&self, waiting: bool) {
        self.wait_tracker.set(waiting);
    }

    fn remark(&self, remark: &str) {
        lock(&self.remarks).push(remark.to_owned());
    }

    fn has_secret(&self, property: &str) -> bool {
        self.secret_paths.touches(property)
    }

    fn may_be_adopted(&self) {
        self.is_adopted.store(true, Ordering::Relaxed);
    }

    fn leftover_is_unproven(&self) {
        self.has_unproven_leftover.store(true, Ordering::Relaxed);
    }

    fn host_lease(&self) -> Option<&Path> {
        self.lost_host.lease_file()
    }

    fn wants_absence_record(&self) -> bool {
        // A replacement needs the record on a single host too, after a reboot or a crash.
        self.lost_host.lease_file().is_some()
            || self.lost_create_consent() == LostCreateConsent::Replace
    }

    fn lost_create_consent(&self) -> LostCreateConsent {
        self.lost_host.create.consent()
    }

    fn disable_replacement(&self) {
        self.lost_host.create.disable_replacement();
    }

    fn declare_recovery(&self, recovery: Recovery) {
        self.lost_host.create.declare(recovery);
    }

    fn recovery(&self) -> Option<Recovery> {
        self.lost_host.create.recovery()
    }

    fn report_lost_create(&self, finding: LostCreateFinding) {
        self.lost_host.create.report(finding);
    }

    fn record_absence(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.lost_host.record_absence(&self.assignment))
    }

    fn was_absent(&self) -> bool {
        self.lost_host.was_absent
    }

    fn create_is_unfinished(&self) {
        self.lost_host.mark_unfinished();
    }

    fn candidate(&self, physical_id: &str) {
        self.lost_host.add_candidate(physical_id);
    }

    fn is_rollback(&self) -> bool {
        self.tagged.is_undoing(self.assignment.stack)
    }

    fn record_state<'a>(
        &'a self,
        object: &'a ObjectState,
    ) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>> {
        let replica = self.lost_host.replica();
        Box::pin(call_state::record(replica, &self.assignment, object))
    }

    fn is_protected(&self) -> bool {
        self.tagged.is_protected(&self.assignment)
    }

    fn is_disposable(&self, instance_id: &str) -> bool {
        self.tagged
            .is_disposable(self.assignment.stack, instance_id)
    }

    fn claim_on(&self, type_name: &str, physical_id: &str) -> ObjectClaim {
        self.tagged
            .claim_on(&self.assignment, type_name, physical_id)
    }
}
