//! Client methods for the `Reviews` service.

use anneal_proto::v1::{self, reviews_client::ReviewsClient, text_part::Kind};

use crate::{
    Client, ConfigurationRequest, Error, PlanOptions, RequestId, Submission, Text,
    call::{ResponseTimeout, SideEffect},
    submission::whole_parts,
};

fn review_request(
    header: v1::SubmitHeader,
    documents: Vec<(Kind, Text)>,
) -> v1::CreateReviewRequest {
    v1::CreateReviewRequest {
        submission: Some(v1::SubmitWhole {
            header: Some(header),
            texts: whole_parts(documents),
        }),
        ..Default::default()
    }
}

impl Submission {
    /// Builds the request to pass to [`Client::create_review`] to have this submission reviewed.
    pub fn review_request(&self, options: &PlanOptions) -> v1::CreateReviewRequest {
        review_request(self.header(options, ""), self.documents(options))
    }
}

impl ConfigurationRequest {
    /// Builds the request to pass to [`Client::create_review`] for this change.
    ///
    /// The cluster persists every variable in the request's `header`. Ephemeral variables must not
    /// be persisted, so the caller must move them to the `unstored_variables` field.
    pub fn review_request(&self) -> v1::CreateReviewRequest {
        review_request(self.header.clone(), self.documents())
    }
}

impl Client {
    /// Asks the cluster to plan a change and to store the plan for review.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::preview`], or [`Error::TooLarge`] if the namespace's
    /// open reviews have reached their size limit.
    pub async fn create_review(
        &self,
        request_id: &RequestId,
        mut request: v1::CreateReviewRequest,
    ) -> Result<v1::ReviewDetails, Error> {
        if request.credentials.is_some() {
            self.require_private_connection()?;
        }
        let submission = request.submission.take().unwrap_or_default();
        let mut header = self.annotate(submission.header.unwrap_or_default());
        header.request_id = request_id.to_string();
        let send = |texts| {
            let header = Some(header.clone());
            let request = v1::CreateReviewRequest {
                submission: Some(v1::SubmitWhole { header, texts }),
                ..request.clone()
            };
            self.send_review(request_id, request)
        };
        self.upload(&header, submission.texts, send).await
    }

    async fn send_review(
        &self,
        request_id: &RequestId,
        request: v1::CreateReviewRequest,
    ) -> Result<v1::ReviewDetails, Error> {
        let send = |connection| {
            let mut stub = ReviewsClient::new(connection).max_decoding_message_size(usize::MAX);
            let request = request.clone();
            async move { stub.create(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self.caller.call(ResponseTimeout::Unbounded, effect, send);
        Ok(response.await?.into_inner())
    }

    /// Lists the reviews of `namespace`, or of all visible namespaces, newest first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller has no role in the namespace.
    pub async fn list_reviews(&self, namespace: Option<&str>) -> Result<Vec<v1::Review>, Error> {
        let reply = self.read(|connection| {
            let mut stub = ReviewsClient::new(connection).max_decoding_message_size(usize::MAX);
            let request = v1::ListReviewsRequest {
                namespace: namespace.unwrap_or_default().to_owned(),
                all_namespaces: namespace.is_none(),
            };
            async move { stub.list(request).await }
        });
        Ok(reply.await?.reviews)
    }

    /// Returns a review and its plan.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the namespace has no such review.
    pub async fn show_review(
        &self,
        request: v1::ShowReviewRequest,
    ) -> Result<v1::ReviewDetails, Error> {
        let send = |connection| {
            let mut stub = ReviewsClient::new(connection).max_decoding_message_size(usize::MAX);
            let request = request.clone();
            async move { stub.show(request).await }
        };
        if request.terraform_json {
            // The JSON form may take a full plan.
            return Ok(self.read_unbounded(send).await?.into_inner());
        }
        self.read(send).await
    }

    /// Approves a pending plan.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the plan is not pending, or is the caller's own plan.
    pub async fn approve_review(
        &self,
        request_id: &RequestId,
        mut request: v1::DecideReviewRequest,
    ) -> Result<v1::Review, Error> {
        request.request_id = request_id.to_string();
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { ReviewsClient::new(connection).approve(request).await }
        })
        .await
    }

    /// Rejects a pending or approved plan, or withdraws an unapplied one that has a key.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the review is closed.
    pub async fn reject_review(
        &self,
        request_id: &RequestId,
        mut request: v1::DecideReviewRequest,
    ) -> Result<v1::Review, Error> {
        request.request_id = request_id.to_string();
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { ReviewsClient::new(connection).reject(request).await }
        })
        .await
    }

    /// Applies an approved plan, and returns when the change is committed.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the plan is not approved, is stale, or was already applied.
    pub async fn apply_review(
        &self,
        request_id: &RequestId,
        mut request: v1::ApplyReviewRequest,
    ) -> Result<v1::SubmitReply, Error> {
        if request.credentials.is_some() {
            self.require_private_connection()?;
        }
        request.request_id = request_id.to_string();
        let send = |connection| {
            let request = request.clone();
            async move { ReviewsClient::new(connection).apply(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self.caller.call(ResponseTimeout::Unbounded, effect, send);
        Ok(response.await?.into_inner())
    }
}
