//! Client methods that send a template to the cluster for compilation: submit, preview and
//! validate.

use anneal_proto::{progress::first_result, v1};

use crate::{
    Client, Error, Preview, RequestId, Submission, SubmitOptions,
    call::{ResponseTimeout, SideEffect},
    crash::{self, CompiledBy, CrashGuard},
    stacks::{stacks_stub, stream_error},
    submission::{PlanOptions, encode, whole_parts},
};

impl Client {
    /// Submits a change, and returns when the change is committed. The client's call timeout does
    /// not apply.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the submission is rejected or the cluster is unavailable. The error
    /// for an invalid template lists every problem.
    pub async fn submit(&self, submission: &Submission) -> Result<v1::SubmitReply, Error> {
        self.submit_with(submission, &SubmitOptions::default())
            .await
    }

    /// Like [`Client::submit`], with additional options. The options are passed separately because
    /// adding fields to [`Submission`] would be a breaking change.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::submit`]. Also returns an error if a resource to import
    /// already has another object.
    pub async fn submit_with(
        &self,
        submission: &Submission,
        options: &SubmitOptions,
    ) -> Result<v1::SubmitReply, Error> {
        self.apply(submission, &options.clone().into()).await
    }

    /// Applies a plan. `submission` and `options` must equal the arguments of [`Client::plan`],
    /// except that [`Submission::plan_id`] holds the id of the plan.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::submit_with`]. Also returns an error if the plan is out
    /// of date, in which case the stack is unchanged.
    pub async fn apply(
        &self,
        submission: &Submission,
        options: &PlanOptions,
    ) -> Result<v1::SubmitReply, Error> {
        self.check_credentials(submission, options)?;
        let header = self.annotate(submission.header(options, &self.by));
        let documents = whole_parts(submission.documents(options));
        self.send_submission(&submission.request_id, &header, documents)
            .await
    }

    fn check_credentials(
        &self,
        submission: &Submission,
        options: &PlanOptions,
    ) -> Result<(), Error> {
        if options.credentials.is_none() {
            return Ok(());
        }
        if submission.verb != v1::Verb::Delete || !submission.document.data.is_empty() {
            let message = "only a deletion by name takes `PlanOptions::credentials`";
            return Err(stream_error(&tonic::Status::invalid_argument(message)));
        }
        self.require_private_connection()
    }

    pub(crate) async fn send_submission(
        &self,
        request_id: &RequestId,
        header: &v1::SubmitHeader,
        documents: Vec<v1::TextPart>,
    ) -> Result<v1::SubmitReply, Error> {
        let header = &v1::SubmitHeader {
            downstream: None,
            ..header.clone()
        };
        let (effect, documents) = (SideEffect::Mutation(request_id), &documents);
        let mut may_resend = true;
        loop {
            let guard = &CrashGuard::for_leader(header);
            let send = |channel| async move {
                let chunks = guard.watch(encode(header.clone(), documents.clone()));
                stacks_stub(channel).submit(chunks).await
            };
            let original_error = match self
                .caller
                .call(ResponseTimeout::Guarded(guard), effect, send)
                .await
            {
                Err(original_error) if guard.has_tripped() => original_error,
                response => return Ok(response?.into_inner()),
            };
            let send =
                |channel| async move { stacks_stub(channel).submit(crash::inquiry(header)).await };
            match self
                .caller
                .call(ResponseTimeout::Unbounded, effect, send)
                .await
            {
                Ok(committed) => return Ok(committed.into_inner()),
                // The leader died after compiling the template, so compilation was not the cause
                // and the submission can be resent. Resend only once: after a second crash,
                // `had_compiled` would still report the success of the first compilation.
                Err(rejection) if may_resend && crash::had_compiled(&rejection) => {
                    may_resend = false
                }
                Err(_) => return Err(original_error),
            }
        }
    }

    /// Returns the planned changes for a submission, without applying them.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::submit`], except for [`Error::OutcomeUnknown`].
    pub async fn preview(&self, submission: &Submission) -> Result<Preview, Error> {
        self.preview_with(submission, &SubmitOptions::default())
            .await
    }

    /// Like [`Client::preview`], with additional options.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::preview`].
    pub async fn preview_with(
        &self,
        submission: &Submission,
        options: &SubmitOptions,
    ) -> Result<Preview, Error> {
        self.plan(submission, &options.clone().into()).await
    }

    /// Like [`Client::preview_with`], but can also refresh every object and force replacements.
    /// Use [`Client::apply`] to apply the result.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::preview`].
    pub async fn plan(
        &self,
        submission: &Submission,
        options: &PlanOptions,
    ) -> Result<Preview, Error> {
        self.check_credentials(submission, options)?;
        let header = self.annotate(submission.header(options, &self.by));
        self.send_preview(&header, whole_parts(submission.documents(options)))
            .await
    }

    pub(crate) async fn send_preview(
        &self,
        header: &v1::SubmitHeader,
        documents: Vec<v1::TextPart>,
    ) -> Result<Preview, Error> {
        let guard = &CrashGuard::for_leader(header);
        let documents = &documents;
        let header = &v1::SubmitHeader {
            reports_progress: self.plan_progress.is_some(),
            ..header.clone()
        };
        let report = |progress| {
            if let Some(sender) = &self.plan_progress {
                sender.send_replace(progress);
            }
        };
        let send = |channel| async move {
            let mut items = stacks_stub(channel)
                .preview(guard.watch(encode(header.clone(), documents.clone())))
                .await?
                .into_inner();
            match first_result(&mut items, report).await?.item {
                Some(v1::preview_item::Item::Summary(summary)) => Ok(Preview { summary, items }),
                _ => Err(tonic::Status::internal(
                    "invalid response from the server: the preview stream did not start with a \
                     summary",
                )),
            }
        };
        self.caller
            .call(ResponseTimeout::Guarded(guard), SideEffect::None, send)
            .await
    }

    /// Compiles a submission against the cluster's providers, and returns all problems.
    ///
    /// # Errors
    ///
    /// Returns an error if no member is reachable, or a limit is exceeded. Problems in the template
    /// are part of the successful response.
    pub async fn validate(&self, submission: &Submission) -> Result<Vec<v1::Problem>, Error> {
        let guard = &CrashGuard::new(CompiledBy::Receiver);
        let send = |channel| async move {
            let chunks = guard.watch(submission.chunks(&PlanOptions::default(), &self.by));
            stacks_stub(channel).validate(chunks).await
        };
        let response = self
            .caller
            .call(ResponseTimeout::Guarded(guard), SideEffect::None, send)
            .await?;
        Ok(response.into_inner().problems)
    }
}
