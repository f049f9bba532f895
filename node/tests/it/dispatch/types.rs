//! A provider registry that declares the simulation's resource types. The providers are never
//! called, because the simulated world executes the actions.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::{
    Applied, ApplyRequest, CallContext, Failure, Limits, LookUpRequest, Observed, PlanRequest,
    PlanResponse, Provider, ReadRequest, Registry, TypeSchema,
};
use async_trait::async_trait;

/// The timeout of a provider call. An interrupted call may take effect until its timeout, so a long
/// timeout would make each simulated run end with a long wait.
const CALL_TIME: Duration = Duration::from_secs(2);

struct Declared(Vec<TypeSchema>);

#[async_trait]
impl Provider for Declared {
    fn schemas(&self) -> &[TypeSchema] {
        &self.0
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        unreachable!("the simulated world handles provider calls")
    }

    async fn apply(&self, _: &CallContext, _: ApplyRequest<'_>) -> Result<Applied, Failure> {
        unreachable!("the simulated world handles provider calls")
    }

    async fn read(&self, _: &CallContext, _: ReadRequest<'_>) -> Result<Observed, Failure> {
        unreachable!("the simulated world handles provider calls")
    }

    async fn look_up(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        unreachable!("the simulated world handles provider calls")
    }
}

/// A simulated resource type, reduced to the settings that affect how the dispatcher schedules its
/// work.
#[derive(Clone, Debug)]
pub struct Kind {
    pub name: String,
    /// Whether resources of this type only compute values inside the engine, and create no external
    /// object.
    pub derived: bool,
    /// Rate and concurrency limits.
    pub limits: Limits,
}

/// Builds a registry that declares `kinds`.
pub fn registry(kinds: &[Kind]) -> Registry {
    let schema = |kind: &Kind| {
        let mut schema = TypeSchema::new(&kind.name, "");
        schema.capabilities.derived_id = kind.derived;
        schema.limits = kind.limits;
        schema.default_timeout = Some(CALL_TIME);
        schema
    };
    let mut registry = Registry::empty();
    registry
        .add(Arc::new(Declared(kinds.iter().map(schema).collect())))
        .expect("type names should be unique");
    registry
}
