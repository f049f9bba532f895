//! The calls that send a template to be compiled: submit, preview and validate.

use anneal_proto::v1;

use crate::{
    Client, Error, More, Preview, Submission,
    call::{Effect, Pace},
    crash::{self, CompiledBy, CrashGuard},
    stacks::on,
};

impl Client {
    /// Submits a change, and returns when the change is committed. The client's call timeout does
    /// not apply.
    ///
    /// # Errors
    /// See [`Error`]. The error for an invalid template lists every problem.
    pub async fn submit(&self, submission: &Submission) -> Result<v1::SubmitReply, Error> {
        self.submit_with(submission, &More::default()).await
    }

    /// Like [`Client::submit`], with additional options. The options are separate from
    /// [`Submission`] because a new field would break programs that construct that struct.
    ///
    /// # Errors
    /// As for [`Client::submit`], or if a resource to import already has another object.
    pub async fn submit_with(
        &self,
        submission: &Submission,
        more: &More,
    ) -> Result<v1::SubmitReply, Error> {
        let effect = Effect::Of(&submission.request_id);
        let mut may_resend = true;
        loop {
            let guard = &CrashGuard::new(CompiledBy::Leader);
            let ask = |channel| async move {
                let chunks = guard.watch(submission.chunks(more, &self.by));
                on(channel).submit(chunks).await
            };
            let lost = match self.caller.call(Pace::Guarded(guard), effect, ask).await {
                Err(lost) if guard.has_tripped() => lost,
                answer => return Ok(answer?.into_inner()),
            };
            let header = &submission.header(more, &self.by);
            let ask = |channel| async move { on(channel).submit(crash::inquiry(header)).await };
            match self.caller.call(Pace::Patient, effect, ask).await {
                Ok(committed) => return Ok(committed.into_inner()),
                // Resend only once: the staged parts stay in the log, so they prove nothing about a
                // second attempt.
                Err(rejection) if may_resend && crash::had_compiled(&rejection) => {
                    may_resend = false
                }
                Err(_) => return Err(lost),
            }
        }
    }

    /// Returns the changes that a submission would make, without applying them.
    ///
    /// # Errors
    /// As for [`Client::submit`], except that the outcome is never unknown.
    pub async fn preview(&self, submission: &Submission) -> Result<Preview, Error> {
        self.preview_with(submission, &More::default()).await
    }

    /// Like [`Client::preview`], with additional options.
    ///
    /// # Errors
    /// As for [`Client::preview`].
    pub async fn preview_with(
        &self,
        submission: &Submission,
        more: &More,
    ) -> Result<Preview, Error> {
        let guard = &CrashGuard::new(CompiledBy::Receiver);
        let ask = |channel| async move {
            let mut items = on(channel)
                .preview(guard.watch(submission.chunks(more, &self.by)))
                .await?
                .into_inner();
            match items.message().await?.and_then(|first| first.item) {
                Some(v1::preview_item::Item::Summary(summary)) => Ok(Preview { summary, items }),
                _ => Err(tonic::Status::internal("a preview without a summary")),
            }
        };
        self.caller
            .call(Pace::Guarded(guard), Effect::None, ask)
            .await
    }

    /// Compiles a submission against the cluster's providers, and returns all problems.
    ///
    /// # Errors
    /// If no member is reachable, or a limit is exceeded. Problems in the template are part of the
    /// successful response.
    pub async fn validate(&self, submission: &Submission) -> Result<Vec<v1::Problem>, Error> {
        let guard = &CrashGuard::new(CompiledBy::Receiver);
        let ask = |channel| async move {
            let chunks = guard.watch(submission.chunks(&More::default(), &self.by));
            on(channel).validate(chunks).await
        };
        let answer = self
            .caller
            .call(Pace::Guarded(guard), Effect::None, ask)
            .await?;
        Ok(answer.into_inner().problems)
    }
}
