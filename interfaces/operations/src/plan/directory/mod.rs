//! Plans a directory of Terraform configuration files.

mod applied_commit;
pub mod change;
pub(crate) mod generated;
pub mod guard;
pub(crate) mod returned;
pub(crate) mod reviewed;
pub(crate) mod running;
pub mod settings;

use anneal_client::{ConfigurationPlan, ConfigurationRequest};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::origin::creation_note;

use crate::context::Context;

/// Returns the text of `plan`. Fails if sensitive values are asked for, but the plan lacks them.
pub fn text_of(plan: &ConfigurationPlan, shows_sensitive: bool) -> Outcome<&[u8]> {
    if !shows_sensitive {
        return Ok(&plan.document);
    }
    if !plan.sensitive_text.is_empty() {
        return Ok(&plan.sensitive_text);
    }
    // The cluster also withholds the record from a caller who may not read secrets.
    Err(if plan.record.is_empty() {
        Failure::with_hint(
            "-show-sensitive requires the operator role, but the plan was made without that role",
            "omit the flag, or ask an operator of the namespace",
        )
    } else {
        Failure::with_hint(
            "-show-sensitive is not available for this plan, which an older release computed",
            "nothing was changed; omit the flag, or plan again",
        )
    })
}

/// Says where the plan creates its stack, if `base_revision` is 0.
pub fn note_creation(ctx: &Context<'_>, request: &ConfigurationRequest, base_revision: u64) {
    if let Some(note) = creation_note(
        ctx.environment,
        &request.header,
        base_revision,
        ctx.endpoints,
    ) {
        ctx.note(&format!("note: {note}"));
    }
}
