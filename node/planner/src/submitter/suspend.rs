//! Proposes the revision that suspends or resumes a stack.

use anneal_statemachine::level::Feature;

use super::{ATTEMPTS, Answer, Asked, Submitter, propose::Changing};
use crate::submit::{Refused, suspend::difference};

impl Submitter {
    /// Has the servers of a stack sleep, or wake, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn suspend(&self, asked: &Asked, sleeps: bool) -> Result<Answer, Refused> {
        self.make_sure().await?;
        if let Some(answer) = self.answered(asked.request) {
            return answer;
        }
        if self.replica.read(|state| state.feature_level()) < Feature::StacksAreOperated.since() {
            let message = "an earlier release can't suspend stacks: first raise the cluster's feature level, `anneal \
                           cluster upgrade`";
            return Err(Refused::Argument(message.to_owned()));
        }
        for _ in 0..ATTEMPTS {
            let now = self.stack(asked)?;
            if now.deleting {
                return Err(Refused::Deleting(asked.name.clone()));
            }
            if now.options.suspended == sleeps {
                return Ok(self.as_it_is(&now));
            }
            let base = now.revision;
            let difference = self
                .work_in(&asked.namespace, move |compiler, replica| {
                    difference(&compiler.registry, replica, &now, sleeps)
                })
                .await?;
            let proposed = self.propose(asked, Changing::Update(base), difference);
            match proposed.await {
                Err(refused) if asked.base.is_none() && refused.is_overtaken() => {}
                other => return other,
            }
        }
        Err(Refused::TooBusy(ATTEMPTS))
    }
}
