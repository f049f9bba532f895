//! Uses the trait methods and names that the provider API of `0912fdda` added to that of
//! `9944062c`. The test is that this file compiles. Never edit it to fix a compile error; fix the
//! library.

use std::time::Duration;

use anneal_provider::{
    Applied, ApplyRequest, CallContext, CommandLog, Duplicate, Failure, FailureClass,
    ImportRequest, LookUpRequest, ObjectClaim, ObjectState, Observed, PLUGIN_SCOPE_KEY, Plan,
    PlanRequest, Prior, Provider, ReadRequest, TIMED_OUT, TlsSettings, TypeSchema, Values,
};
use bytes::Bytes;

const _: [ObjectClaim; 3] = [
    ObjectClaim::Kept,
    ObjectClaim::Released,
    ObjectClaim::Unclaimed,
];
const _: Option<&CommandLog> = None;
const _: fn() -> TlsSettings = TlsSettings::default;

/// A provider that overrides every new method.
#[derive(Debug)]
pub(crate) struct Custom;

fn lost<T>() -> Result<T, Failure> {
    Err(Failure::unknown_outcome(FailureClass::Transient, TIMED_OUT))
}

#[async_trait::async_trait]
impl Provider for Custom {
    fn schemas(&self) -> &[TypeSchema] {
        &[]
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<Plan, Failure> {
        lost()
    }

    async fn apply(&self, _: &CallContext, _: ApplyRequest<'_>) -> Result<Applied, Failure> {
        lost()
    }

    async fn read(&self, _: &CallContext, _: ReadRequest<'_>) -> Result<Observed, Failure> {
        lost()
    }

    async fn look_up(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        lost()
    }

    async fn import(&self, _: &CallContext, _: ImportRequest<'_>) -> Result<ObjectState, Failure> {
        lost()
    }

    fn locates_object_without(&self, property: &str) -> bool {
        property == PLUGIN_SCOPE_KEY
    }

    fn data_loss_risk(&self, _type_name: &str, _: &Values, changed: &[String]) -> Option<String> {
        changed.first().cloned()
    }

    fn creates_replacement_first(&self, _type_name: &str, _: Prior<'_>, _: &Values) -> bool {
        true
    }

    async fn request_timeout(
        &self,
        _: &CallContext,
        _: ReadRequest<'_>,
    ) -> Result<Duration, Failure> {
        Ok(Duration::from_secs(1))
    }

    async fn duplicates(
        &self,
        _: &CallContext,
        _: ReadRequest<'_>,
    ) -> Result<Vec<Duplicate>, Failure> {
        let duplicate = Duplicate::new("2", true);
        let _: (&String, bool) = (&duplicate.physical_id, duplicate.is_proven);
        Ok(vec![duplicate])
    }

    fn object_address(&self, _type_name: &str, _: &Values) -> Option<String> {
        None
    }

    fn untaint(&self, private: Bytes) -> Bytes {
        private
    }
}
