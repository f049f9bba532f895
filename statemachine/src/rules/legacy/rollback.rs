//! The limits of a rollback at feature level 3, which spared all new objects in many cases.

use crate::command::Sender;
use crate::context::ApplyContext;
use crate::id::{InstanceId, StackId, Text};
use crate::level::Feature;
use crate::rules::rollback::{self, Loss};

/// The `last_earlier_instance` with which a rollback spares even objects that do not exist yet.
const EVERY_INSTANCE: InstanceId = InstanceId(u64::MAX);

/// Derives what commands state from feature level 4: whether a Python flow sent the change.
pub(in crate::rules) fn flow_sender(context: &ApplyContext<'_>, id: StackId) -> Option<Sender> {
    let state = &*context.state;
    if (context.author.as_deref()).is_some_and(|author| author.contains("anneal:map")) {
        return Some(Sender::FlowMap);
    }
    let marker = state.stack(id).names.get(&Text::from("anneal:open"))?;
    (state.resource(*marker).definition()).map(|_| Sender::OpenFlow)
}

/// Spares the objects that may hold the only copy of the data of `id`. A replacement without a plan
/// is exempt.
pub(in crate::rules) fn record_loss(context: &mut ApplyContext<'_>, id: InstanceId, loss: Loss) {
    let state = &*context.state;
    let resource = state.resource(state.instance(id).row.resource);
    let stack_id = resource.row.stack;
    let stack = &state.stack(stack_id).row;
    if stack.permits.last_earlier_instance == EVERY_INSTANCE {
        return;
    }
    if loss == Loss::Retained || resource.definition().is_none() {
        context.edit_stack(stack_id).permits.last_earlier_instance = EVERY_INSTANCE;
    } else if stack.consent.planned_at > stack.permits.expired_at {
        spare_existing_objects(context, stack_id);
    }
}

/// Calls [`rollback::spare_existing_objects`] below feature level 4.
pub(crate) fn spare_existing_objects(context: &mut ApplyContext<'_>, id: StackId) {
    if !context.state.has(Feature::CompleteRollbacks) {
        rollback::spare_existing_objects(context, id);
    }
}
