//! The commands that concern the backend itself: `init -migrate-state` and `force-unlock`.

use std::path::Path;

use anneal_tfconfig::run;
use anneal_tofu::command::{ForceUnlock, Init};
use anneal_tofu::migration::{self, Departure};
use anneal_tofu::{prompt, text};
use tokio::task::block_in_place;

use super::{Tofu, print};
use crate::client_error::failure;
use crate::embedded::{Embedded, Purpose};
use crate::exit::{FAILURE, Failure, Outcome};

impl Tofu<'_> {
    /// Records the backend that `init` has configured, after moving the stack there if asked to.
    pub(super) async fn select_backend(&mut self, init: &Init) -> Outcome {
        let backend = self.backend_digest();
        if let Some(departure) = Departure::find(init, backend.as_deref())? {
            let moved = self.move_stack(init, &departure, backend.as_deref()).await;
            moved.or_else(|failure| departure.cancel().and(Err(failure)))?;
        }
        migration::conclude(self.mode.program, init, backend.as_deref())?;
        let is_local = !self.ctx.has_endpoints();
        let identity = block_in_place(|| run::identity_tag(&self.invocation(), is_local));
        migration::record_identity(&identity.unwrap_or_default())
    }

    /// Does nothing if the last `init` selected no stack.
    async fn move_stack(
        &mut self,
        init: &Init,
        departure: &Departure,
        backend: Option<&str>,
    ) -> Outcome {
        let (ctx, mut found) = (self.ctx, None);
        if ctx.has_endpoints() || Embedded::exists() {
            ctx.with_session(Purpose::RequestOnly, async |client| {
                let all = client.list_stacks(Some(ctx.namespace()), false).all().await;
                let mut all = all.map_err(failure)?.into_iter();
                found = all.find(|stack| stack.tags.contains(&departure.identity));
                Ok(())
            })
            .await?;
        }
        let Some(stack) = found else {
            return Ok(());
        };
        let question = format!("Move stack {} to the new backend?", stack.name);
        if !init.force_copy {
            self.confirm(&question, "-force-copy")?;
        }
        if self.mode.input {
            self.ask_for_variables().await?;
        }
        departure.begin(backend)?;
        let flags = [
            "--refresh-only",
            "--move-identity",
            "--yes",
            &format!("--stack={}", stack.name),
        ];
        self.run_native("apply", ".", &flags.map(str::to_owned))
            .await?;
        print(&format!(
            "\nStack {} now belongs to the new backend. Stacks of other workspaces were not moved.\n",
            stack.name
        ))
    }

    pub(super) async fn force_unlock(&self, arguments: &ForceUnlock) -> Outcome {
        if !run::is_configuration(Path::new(".")) {
            return print(text::NO_LOCK);
        }
        let location = block_in_place(|| run::state_location(&self.invocation()));
        let location = location.ok_or(Failure::Silent(FAILURE))?;
        let failed = |reason| Failure::new(format!("cannot release the backend's lock: {reason}"));
        let Some(holder) = location.lock_holder().await.map_err(failed)? else {
            return print(text::NO_LOCK);
        };
        let is_held = |id: &&String| holder.id.is_empty() || holder.id == **id;
        let Some(id) = arguments.id.as_ref().filter(is_held) else {
            return Err(failed(format!(
                "the state is locked by {holder}; pass the ID of that lock"
            )));
        };
        if !arguments.force {
            self.confirm(
                &format!("Release the lock of {holder}? That run must have ended."),
                "-force",
            )?;
        }
        location.unlock(id).await.map_err(failed)?;
        print(&format!(
            "{} state has been successfully unlocked!\n",
            self.mode.program.product()
        ))
    }

    /// Fails unless the user answers `yes`. `flag` skips the question.
    fn confirm(&self, question: &str, flag: &str) -> Outcome {
        if self.mode.input && block_in_place(|| prompt::is_confirmed(question)) {
            return Ok(());
        }
        Err(Failure::with_hint(
            format!("not confirmed, so nothing was changed: {question}"),
            format!("to go ahead without a prompt, pass {flag}"),
        ))
    }
}
