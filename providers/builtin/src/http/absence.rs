//! Checks a 404 or 410 response before a deletion or a drift repair relies on it.
//!
//! During an outage, a proxy may answer 404 for every path. A deletion that trusts such a response
//! removes the object from the state, although the object still exists. The response alone does
//! not show who sent it, so a 404 counts unless another request shows the object or fails.

use std::time::Duration;

use super::exchange::ApiResponse;
use super::pages::ACCEPT_HTML_HINT;
use super::spec::{HttpSpec, RequestSpec};
use super::{HttpProvider, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::request::{Applied, Prior};

/// How long an object may take to appear after its create was answered with status 202.
const PROVISIONING_TIME: Duration = Duration::from_secs(3600);

/// What the `find` request shows about an object for which another request returned 404 or 410.
enum Absence {
    /// The service is answering, and does not list the object.
    Confirmed,
    /// The resource has no `find` request that can tell a missing object from an outage.
    Unverifiable,
    /// The object may still exist, for this reason.
    Doubted(String),
}

impl HttpProvider {
    /// Decides the outcome of the request `delete`, whose `response` says that the object `id` does
    /// not exist.
    pub(super) async fn after_delete_not_found(
        &self,
        ctx: &CallContext,
        (spec, delete): (&HttpSpec, &RequestSpec),
        id: &str,
        response: &ApiResponse,
    ) -> Result<Applied, Failure> {
        let status = response.status;
        // A template that lists the status in `delete.expected` opts out of the checks.
        let absence = if delete.expects(status) {
            Ok(Absence::Unverifiable)
        } else {
            self.check_absence(ctx, spec, id).await
        };
        let unconfirmed = |reason: &str| {
            format!(
                "delete request returned {status}, but the object {id} may still exist: {reason}\n\
                 If the object is gone, run `anneal resource resolve --absent`"
            )
        };
        match absence {
            Ok(Absence::Confirmed) => Ok(Applied::Gone),
            Ok(Absence::Unverifiable) => {
                ctx.remark(&format!(
                    "the service answered {status} to the delete request for {id}, so the object \
                     is assumed to be gone; if the service had an outage, delete the object by hand"
                ));
                Ok(Applied::Deleted)
            }
            Ok(Absence::Doubted(reason)) => Err(Failure::nothing_done(
                FailureClass::Transient,
                unconfirmed(&reason),
            )),
            Err(failure) => Err(Failure::nothing_done(
                failure.class,
                unconfirmed(&failure.message),
            )
            .after(failure.retry_after)),
        }
    }

    /// Fails unless further requests agree with a response that did not find the object `id`. The
    /// engine would otherwise create a second object.
    pub(super) async fn confirm_missing(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        id: &str,
    ) -> Result<(), Failure> {
        match self
            .check_absence(ctx, spec, id)
            .await
            .map_err(without_effect)?
        {
            Absence::Confirmed | Absence::Unverifiable => Ok(()),
            Absence::Doubted(reason) => Err(Failure::nothing_done(
                FailureClass::Transient,
                format!("a request did not find the object {id}, but it may still exist: {reason}"),
            )),
        }
    }

    /// Returns whether `find` casts doubt on a read that did not find the object `id`.
    pub(super) async fn may_still_exist(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        id: &str,
    ) -> Result<bool, Failure> {
        let absence = self.check_listing(ctx, spec, id).await?;
        Ok(matches!(absence, Absence::Doubted(_)))
    }

    /// Fails unless `find` confirms a deletion that was answered with a page, although `read` still
    /// returns the object. A service may keep deleted objects readable.
    pub(super) async fn confirm_soft_delete(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        id: &str,
        prior: Prior<'_>,
        found: &serde_json::Value,
    ) -> Result<(), Failure> {
        if found != super::last_body(prior)
            && let Ok(Absence::Confirmed) = self.check_listing(ctx, spec, id).await
        {
            return Ok(());
        }
        let message = format!(
            "delete request returned an HTML page, and `read` still finds the object {id}. If the \
             service keeps deleted objects readable, run `anneal resource resolve --absent`; \
             {ACCEPT_HTML_HINT}"
        );
        // With an unknown outcome, the operator could not end the deletion.
        let object = spec.to_object(id.to_owned(), None, prior.attributes);
        Err(Failure::left_behind(
            FailureClass::Transient,
            object,
            message,
        ))
    }

    /// Looks for the object `id` with both `find` and `read`. `read` comes last, because its 404
    /// means more once `find` has shown that the service is answering.
    async fn check_absence(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        id: &str,
    ) -> Result<Absence, Failure> {
        let age = spec
            .accepted_at
            .map(|time| time.elapsed().unwrap_or_default());
        if age.is_some_and(|age| age < PROVISIONING_TIME) {
            let reason = "its create was accepted with status 202 less than an hour ago";
            return Ok(Absence::Doubted(reason.to_owned()));
        }
        let absence = self.check_listing(ctx, spec, id).await?;
        let (Some(read), Absence::Confirmed | Absence::Unverifiable) = (&spec.read, &absence)
        else {
            return Ok(absence);
        };
        let response = self.send(ctx, spec, read, Some(id)).await?;
        if response.is_not_found() {
            return Ok(absence);
        }
        if read.expects(response.status) {
            return Ok(Absence::Doubted("`read` still finds the object".to_owned()));
        }
        let failure = response.failure("read");
        // Some services refuse to read a missing object with another status, such as 403.
        if failure.class == FailureClass::Permanent {
            Ok(absence)
        } else {
            Err(failure)
        }
    }

    async fn check_listing(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        id: &str,
    ) -> Result<Absence, Failure> {
        let finder = spec.finder();
        let Some(finder) = finder.filter(|finder| finder.lists && !finder.action.needs_id()) else {
            return Ok(Absence::Unverifiable);
        };
        let ctx = spec.with_create_key(ctx);
        Ok(match self.try_search(&ctx, spec, &finder).await {
            Ok(Some(found)) if found.iter().any(|candidate| candidate.id == id) => {
                Absence::Doubted("`find` still lists the object".to_owned())
            }
            Ok(Some(_)) => Absence::Confirmed,
            Ok(None) => Absence::Unverifiable,
            Err(failure) if failure.class == FailureClass::Permanent => {
                Absence::Doubted(failure.message)
            }
            Err(failure) => return Err(without_effect(failure)),
        })
    }
}
