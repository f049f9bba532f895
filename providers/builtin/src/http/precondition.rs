//! Adds `If-None-Match: *` to a create that uses PUT, so that the server refuses to overwrite an
//! existing object. The provider also reads the URL before the create, but that read may wrongly
//! return 404.

use super::exchange::ApiResponse;
use super::fields::differences;
use super::ownership::conflict;
use super::spec::{HttpSpec, RequestSpec};
use super::{HttpProvider, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::request::Applied;

/// The status with which a server rejects `If-None-Match: *` for an existing object.
pub(super) const PRECONDITION_FAILED: u16 = 412;

impl HttpSpec {
    /// Returns whether `create` needs `If-None-Match: *` to avoid overwriting an existing object.
    /// The header is not added if the template sets `adopt`, or sets `If-Match` or `If-None-Match`
    /// itself.
    pub(super) fn needs_precondition(&self, create: &RequestSpec) -> bool {
        let mut names = self.headers.iter().chain(&create.headers);
        let has_own = names.any(|(name, _)| {
            name.eq_ignore_ascii_case("if-none-match") || name.eq_ignore_ascii_case("if-match")
        });
        !self.adopt && !has_own && self.overwrite_finder(create).is_some()
    }

    /// Adds `If-None-Match: *` to a create request that needs the precondition.
    pub(super) fn with_precondition(&self, mut create: RequestSpec) -> RequestSpec {
        if self.needs_precondition(&create) {
            let header = ("If-None-Match".to_owned(), "*".to_owned());
            create.headers.push(header);
        }
        create
    }
}

impl HttpProvider {
    /// Handles status 412 in response to a create, which means that the object already exists.
    ///
    /// An earlier attempt of this create may have produced the object. The create therefore
    /// succeeds if the object has this instance's ownership tag and the declared values.
    pub(super) async fn after_failed_precondition(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        create: &RequestSpec,
    ) -> Result<Applied, Failure> {
        let found = match spec.overwrite_finder(create) {
            Some(finder) => self.search(ctx, spec, &finder).await,
            None => Ok(Vec::new()),
        };
        let existing = match found {
            Ok(mut found) => found.pop(),
            Err(failure) if failure.class == FailureClass::Permanent => None,
            Err(failure) => return Err(without_effect(failure)),
        };
        let Some(existing) = existing else {
            return Ok(conflict(spec.url_id()));
        };
        let desired = spec.desired();
        let differs = desired.is_some_and(|it| !differences(it, &existing.object, &[]).is_empty());
        if existing.ours != Some(true) || differs {
            return Ok(conflict(existing.id));
        }
        let response = ApiResponse::from_object(&existing.object);
        self.created_object(spec.clone(), &response)
            .map(Applied::Done)
    }
}
