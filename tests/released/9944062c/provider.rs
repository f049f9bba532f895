//! Uses the trait methods and names that the provider API of `9944062c` added to that of
//! `4b966fbe`. The test is that this file compiles. Never edit it to fix a compile error; fix the
//! library.

use anneal_provider::{
    AcceptRequest, Accepted, Applied, ApplyRequest, CallContext, ChangeListener,
    ContinueDeleteRequest, Failure, FailureClass, HandoverRequest, IdScope, IdScopeRequest,
    ImportRequest, LookUpRequest, ObjectState, Observed, Occupant, OccupantRequest, Plan,
    PlanRequest, Provider, ReadRequest, TypeSchema, Values,
};

/// A provider that overrides every new method.
#[derive(Debug)]
pub(crate) struct Custom;

fn lost<T>() -> Result<T, Failure> {
    Err(Failure::unknown_outcome(FailureClass::Transient, "lost"))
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

    async fn watch(&self, _: &std::path::Path, _: &dyn ChangeListener) {}

    fn probes_with_partial_values(&self) -> bool {
        true
    }

    async fn continue_delete(
        &self,
        _: &CallContext,
        _: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        lost()
    }

    async fn accept_changes(
        &self,
        _: &CallContext,
        _: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        lost()
    }

    async fn read_external(
        &self,
        _: &CallContext,
        _: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        lost()
    }

    fn duplicate_risk(&self, _type_name: &str, _: &Values) -> Option<String> {
        None
    }

    fn id_scope(&self, _: IdScopeRequest<'_>) -> IdScope {
        IdScope::Type
    }

    async fn occupant(
        &self,
        _: &CallContext,
        _: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        Ok(Some(Occupant {
            physical_id: "1".to_owned(),
            tagged_by: None,
        }))
    }

    fn is_import_alias(&self, _type_name: &str, given: &str, physical_id: &str) -> bool {
        given.eq_ignore_ascii_case(physical_id)
    }

    async fn hand_over(&self, _: &CallContext, _: HandoverRequest<'_>) -> Result<(), Failure> {
        Ok(())
    }
}
