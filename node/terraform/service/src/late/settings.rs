//! The settings that a member needs to evaluate a revision's late inputs, such as ephemeral values,
//! during the apply. They are stored as a hidden stack parameter.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{ParameterValue, ParameterValues};
use anneal_tf_compile::late::LATE_KEY;
use anneal_tf_modules::address::ResourceMode;
use anneal_tf_plan::PlannedChanges;
use anneal_tf_value::{Type, json};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::files::UploadView;

/// Settings saved from a plan, so that arguments such as ephemeral values can be evaluated later,
/// during the apply. Holds only the settings that the stack does not store elsewhere. **This format
/// is persisted.**
#[derive(Deserialize, Serialize)]
pub(crate) struct LateSettings {
    /// A random id for the apply. If some blocks cannot be planned yet, the apply runs in several
    /// rounds, and the plans of all rounds share this id.
    pub(crate) apply: String,
    /// A random id for the plan of this round. Empty if release 0.3.0 made the plan.
    #[serde(default)]
    pub(crate) plan: String,
    /// Whether the plan deferred some blocks, so that another plan will continue the same apply.
    pub(crate) continues: bool,
    /// The id of the member that planned the revision. Engines ask this member first to evaluate
    /// the arguments that are not stored, such as ephemeral values.
    pub(crate) member: u64,
    /// The names of the ephemeral variables that were set.
    pub(crate) variables: BTreeSet<String>,
    /// The subset of `variables` that the namespace's secrets supply.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) secret_variables: BTreeSet<String>,
    /// The path of the root module's directory on the host that planned the revision.
    pub(crate) directory: String,
    /// What is known about the paths around `directory`, if the files were uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) upload: Option<UploadView>,
    pub(crate) cwd: String,
    pub(crate) workspace: String,
    /// The result of `plantimestamp`, in seconds since the Unix epoch.
    pub(crate) time: i64,
    /// The directory and the package of each installed module, by its key.
    pub(crate) modules: BTreeMap<String, (String, String)>,
    /// The plugin that the plan selected for each provider, keyed by provider address.
    pub(crate) programs: BTreeMap<String, Json>,
    /// The result of each `terraform_remote_state` data source, by address, as JSON with type
    /// information. Saved because the read cannot be repeated later: other stacks' outputs may only
    /// be read at plan time, with the submitter's permissions.
    pub(crate) remote_states: BTreeMap<String, String>,
}

impl LateSettings {
    pub(crate) fn read(parameters: &ParameterValues) -> Option<Self> {
        serde_json::from_str(parameters.get(LATE_KEY)?.value.as_str()?).ok()
    }

    /// Adds the settings to `parameters` as a hidden parameter.
    ///
    /// The value is a single JSON-encoded string instead of an object. Every string inside a hidden
    /// object would count as a secret and be masked in messages.
    pub(crate) fn store(&self, parameters: &mut ParameterValues) {
        let parameter = ParameterValue {
            value: serde_json::json!(self).to_string().into(),
            hidden: true,
            given: false,
        };
        parameters.insert(LATE_KEY.to_owned(), parameter);
    }

    pub(crate) fn remote_states(plan: &PlannedChanges) -> BTreeMap<String, String> {
        let objects = plan.prior_state.resources.iter();
        let states = objects.filter(|(address, object)| {
            address.resource.mode == ResourceMode::Data
                && object.provider.config.provider.is_builtin()
        });
        let encoded = states.filter_map(|(address, object)| {
            let text = json::encode_typed(&object.value.unmark_deep().0, &Type::Dynamic);
            Some((address.to_string(), text.ok()?))
        });
        encoded.collect()
    }
}

/// Returns whether the new revision needs `LateSettings`, that is, whether any argument must be
/// evaluated just before a provider call.
///
/// `new` and `old` are the parameters of the new and the current revision. The provider
/// configurations in `old` always count, because existing objects still use them. The rest of `old`
/// counts only if the plan keeps some old resource definitions (`retains`).
pub(crate) fn is_needed(new: &ParameterValues, old: &ParameterValues, retains: bool) -> bool {
    new.contains_key(LATE_KEY)
        || (retains && old.contains_key(LATE_KEY))
        || old.values().any(|it| it.value.get(LATE_KEY).is_some())
}
