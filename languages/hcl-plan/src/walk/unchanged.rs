//! Plans the instances that the caller knows to be unchanged, without any provider call.

use anneal_hcl_value::{Value, convert};

use super::task::InstanceTask;
use super::{Mode, Walk};
use crate::changes::{Action, ResourceChange};
use crate::options::{AppliedConfigs, ConfiguredInstance};

impl<'a> Walk<'a> {
    pub(super) fn skip_unchanged(&self, tasks: &mut [InstanceTask<'a>]) {
        let (Some(applied), Mode::Plan) = (&self.options.applied, self.mode) else {
            return;
        };
        for task in tasks.iter_mut().filter(|task| !task.failed) {
            let Some(value) = self.unchanged_value(task, &**applied) else {
                continue;
            };
            let Some(prior) = &mut task.prior else {
                continue;
            };
            prior.value = value.clone();
            let private = prior.private.clone();
            task.detail.change = Some(Box::new(ResourceChange {
                private,
                ..task.change(Action::NoOp, value)
            }));
            task.is_settled = true;
        }
    }

    /// Returns the stored value with the schema's type and marks, if the instance is unchanged.
    fn unchanged_value(
        &self,
        task: &InstanceTask<'a>,
        applied: &dyn AppliedConfigs,
    ) -> Option<Value> {
        let (prior, resource_type) = (task.prior.as_ref()?, &task.resource_type);
        let address = task.previous_address.as_ref().unwrap_or(&task.address);
        let is_candidate = address.resource.type_name == task.address.resource.type_name
            && prior.provider == task.provider
            && prior.schema_version == resource_type.schema.version
            && task.config.is_wholly_known()
            && matches!(self.requested_replacement(task), Ok(None));
        let instance = ConfiguredInstance {
            address,
            schema: &resource_type.schema,
            config: &task.config,
            provider: &task.provider,
            provider_config: self.plan.provider_configs.get(&task.provider)?,
        };
        if !is_candidate || !applied.is_unchanged(&instance) {
            return None;
        }
        let value = convert(&prior.value.unmark_deep().0, resource_type.ty()).ok()?;
        let before = resource_type.mark(&value, &prior.value);
        let after = resource_type.mark(&value, &task.config);
        (before.marked_paths() == after.marked_paths()).then_some(before)
    }
}
