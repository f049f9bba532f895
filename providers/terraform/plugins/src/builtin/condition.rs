//! `terraform_condition`: conditions that can be checked only during the apply. Dependents of the
//! resource wait until every check passes.

use std::sync::{Arc, LazyLock};

use anneal_provider_core::{
    CallContext, Failure, ObjectState, PlanRequest, PlannedAction, PropertyPath, Values, hosted_id,
};

use super::{Source, build_schema, config};
use crate::schema::Schema;
use crate::value::{Type, Value, ValueExt as _};

pub(super) const NAME: &str = "terraform_condition";
const CHECKS: &str = "checks";

pub(super) static SCHEMA: LazyLock<Arc<Schema>> = LazyLock::new(|| {
    let check = Type::object([("passed", Type::Bool), ("message", Type::String)]);
    let checks = (CHECKS, Type::list(check), Source::Required);
    build_schema("Fails unless every check has passed.", [checks])
});

pub(super) fn plan(request: PlanRequest<'_>) -> PlannedAction {
    let Some(prior) = request.prior else {
        return PlannedAction::Create;
    };
    let applied = prior.properties.and_then(|it| it.get(CHECKS));
    if request.unknown.is_empty() && applied == request.properties.get(CHECKS) {
        return PlannedAction::Nothing;
    }
    let changed = vec![PropertyPath::property(CHECKS)];
    PlannedAction::Update { changed }
}

/// Fails with the messages of all checks that have not passed.
pub(super) fn check(properties: &Values) -> Result<(), Failure> {
    let config = config(&SCHEMA, properties, &[])?;
    let checks = config.part(CHECKS).items().iter();
    let failed = checks.filter(|check| check.part("passed").as_bool() != Some(true));
    let messages: Vec<&str> = failed.map(message).collect();
    if messages.is_empty() {
        Ok(())
    } else {
        Err(Failure::refused(messages.join("\n")))
    }
}

fn message(check: &Value) -> &str {
    let message = check.part("message").as_str();
    message.unwrap_or("a precondition, postcondition or validation rule failed")
}

pub(super) fn object(ctx: &CallContext) -> ObjectState {
    ObjectState::named(&hosted_id("", &ctx.instance_id))
}
