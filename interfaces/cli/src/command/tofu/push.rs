//! The checks of `state push`, which compare a file with what `state pull` would print.

use anneal_operations::plan::directory::change::Change;
use anneal_operations::select::configuration::find_stack;
use anneal_tf_compatible_cli::push::{self, Succession};
use anneal_tf_state_export::ExportedConfiguration;
use anneal_tf_workdir::backend::LOCK_WAIT_NOTE;
use anneal_tf_workdir::origin::{has_imported_lineage, is_current_publication};
use anneal_tf_workdir::run::state::StateFile;

use super::inspect::export_of;
use crate::command::stack::to_tfstate::export_failure;
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::output;

/// Checks that the state in `change` continues the current state, unless `is_forced` is set. The
/// request then fails if the stack changes before the push.
pub(super) async fn check(
    ctx: &CliContext,
    change: &mut Change,
    is_forced: bool,
) -> Outcome<Succession> {
    let file = change.request.terraform_state.as_ref();
    let pushed = StateFile::read(file.map_or(&[], |file| &file.data)).map_err(|error| {
        Failure::with_hint(
            format!("cannot read the state to push: {error}"),
            error.advice,
        )
    })?;
    if ctx.has_endpoints() || Embedded::exists() {
        let session = ctx.open(Purpose::RequestOnly).await?;
        let outcome = check_stack(ctx, &session, change, &pushed, is_forced).await;
        session.close().await;
        if let Some(succession) = outcome? {
            return Ok(succession);
        }
    }
    // Until a stack exists, Terraform's state is the current one. Even an identical file is pushed.
    let backend = unlocked_backend_state(change).await?;
    if is_forced {
        return Ok(Succession::Successor);
    }
    change.request.header.base_revision = Some(0);
    let backend = backend.map_err(|reason| {
        let problem = "this configuration has no stack, and Terraform's state cannot be read";
        let hint = "nothing was changed; to push without comparing the states, pass -force";
        Failure::with_hint(format!("{problem}: {reason}"), hint)
    })?;
    if let Some(backend) = backend {
        push::check(&pushed, &backend)?;
    }
    Ok(Succession::Successor)
}

/// Returns `None` if the stack does not exist.
async fn check_stack(
    ctx: &CliContext,
    session: &Session,
    change: &mut Change,
    pushed: &StateFile,
    is_forced: bool,
) -> Outcome<Option<Succession>> {
    change
        .select_stack(&ctx.operations(), session, true)
        .await?;
    if !change.stack_exists {
        return Ok(None);
    }
    if is_forced {
        return Ok(Some(Succession::Successor));
    }
    let current = stack_state(session, change, pushed).await?;
    push::check(pushed, &current).map(Some)
}

/// Returns the stack's state, in the form that `pushed` can continue.
///
/// `state pull` continues Terraform's state only while the backend has that state, and the stack has
/// all its objects. The result instead has the pushed lineage whenever that is the lineage of
/// Terraform's state, or of the imported state.
async fn stack_state(
    session: &Session,
    change: &mut Change,
    pushed: &StateFile,
) -> Outcome<StateFile> {
    let name = change.request.stack();
    let (exported, _) = export_of(session, &name).await?;
    let (objects, _) = ExportedConfiguration::read_recorded(&exported).map_err(export_failure)?;
    let version = objects
        .version
        .ok_or_else(|| Failure::new("the member's response lacks the version of the state"))?;
    // The push fails if the stack has a later revision, so `stack` describes the exported one.
    change.request.header.base_revision = Some(version.revision);
    let stack = find_stack(&session.client, &name)
        .await?
        .unwrap_or_default();

    let mut backend = None;
    if !version.is_pushed || pushed.anneal_publisher.is_some() {
        // The lock may be the stack's own. An unreadable backend can only cause a refusal.
        backend = change.origin.location.peek().await.unwrap_or_default();
    }
    let is_published = backend
        .as_ref()
        .is_some_and(|state| is_current_publication(state, &stack));
    let backend = backend.and_then(|state| StateFile::read(&state.bytes).ok());
    let before = match backend {
        // Published serials are lower than pulled ones. Only a file that derives from this
        // publication is compared with it, or else an outdated pulled state would pass.
        Some(state) if is_published && state.anneal_publisher == pushed.anneal_publisher => {
            return Ok(state);
        }
        Some(state) if !version.is_pushed && state.lineage == pushed.lineage => Some(state),
        _ => None,
    };
    let mut current = objects.into_pulled_state(before, version.serial);
    if !version.is_pushed && has_imported_lineage(&stack, &pushed.lineage) {
        current.lineage.clone_from(&pushed.lineage);
    }
    Ok(current)
}

/// Returns Terraform's state, or the reason why that state cannot be read.
///
/// Fails if Terraform holds the lock, because that run may create objects that the new stack would
/// create again. As in OpenTofu, `-force` does not override the lock.
async fn unlocked_backend_state(change: &Change) -> Outcome<Result<Option<StateFile>, String>> {
    let location = &change.origin.location;
    if !location.is_supported() {
        return Ok(Ok(None));
    }
    match location
        .read_with_lock(&|| output::note(LOCK_WAIT_NOTE))
        .await
    {
        Ok((_, Some(lock))) => Err(Failure::with_hint(
            "this configuration has no stack, and Terraform's state is in use; nothing was changed",
            lock,
        )),
        Ok((state, None)) => {
            let state = state.map(|state| StateFile::read(&state.bytes));
            Ok(state.transpose().map_err(|error| error.to_string()))
        }
        Err(reason) => Ok(Err(reason)),
    }
}
