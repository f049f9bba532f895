//! Tells a proxy's maintenance or login page from a service's own answer in HTML.
//!
//! The page alone does not show who sent it. A read is safe to repeat, so a page in place of JSON
//! fails the read. A write may have had an effect, so a read of the object decides its outcome.

use super::HttpProvider;
use super::exchange::ApiResponse;
use super::spec::{HttpSpec, RequestSpec};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};

pub(super) const ACCEPT_HTML_HINT: &str =
    "if the service itself answers in HTML, list `text/html` in the header `Accept`";

impl HttpSpec {
    fn accepts(&self, action: &RequestSpec, format: &str) -> bool {
        let mut headers = self.headers.iter().chain(&action.headers);
        headers.any(|(name, value)| name.eq_ignore_ascii_case("accept") && value.contains(format))
    }

    /// Returns whether `response` is HTML that `action` did not ask for.
    fn is_page(&self, action: &RequestSpec, response: &ApiResponse) -> bool {
        response.is_html && !self.accepts(action, "html")
    }

    /// A proxy's page has status 200 or 202, whereas a server that says 201 has seen the request.
    pub(super) fn is_doubtful_success(&self, action: &RequestSpec, response: &ApiResponse) -> bool {
        matches!(response.status, 200 | 202) && self.is_page(action, response)
    }

    /// Returns whether the template or an earlier response shows that the service speaks JSON.
    fn expects_json(&self, action: &RequestSpec) -> bool {
        self.needs_id()
            || self.has_returned_json
            || (self.create.is_some() && self.desired().is_some() && !self.has_returned_markup)
            || self.find.is_some()
            || !self.attributes.is_empty()
            || self.accepts(action, "json")
    }
}

pub(super) fn page_failure(action: &RequestSpec, response: &ApiResponse) -> Failure {
    let message = format!(
        "{} request returned an HTML page instead of JSON, such as a maintenance or login page; \
         {ACCEPT_HTML_HINT}",
        action.method
    );
    Failure::unknown_outcome(FailureClass::Transient, message).after(response.retry_after)
}

/// Converts the failure of a read that was meant to confirm a write.
pub(super) fn unconfirmed(failure: Failure) -> Failure {
    Failure {
        verdict: FailureEffect::Unknown,
        ..failure
    }
}

impl HttpProvider {
    /// Sends a `read` or `find` request.
    pub(super) async fn send(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        action: &RequestSpec,
        id: Option<&str>,
    ) -> Result<ApiResponse, Failure> {
        let response = self.send_unchecked(ctx, spec, action, id).await?;
        if spec.expects_json(action) && spec.is_doubtful_success(action, &response) {
            return Err(page_failure(action, &response));
        }
        Ok(response)
    }

    /// Sends a `create`, `update` or `delete` request. If a page comes back, `shows_no_effect`
    /// receives the response to `read`.
    pub(super) async fn send_write(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        action: &RequestSpec,
        id: Option<&str>,
        shows_no_effect: impl FnOnce(&ApiResponse) -> bool + Send,
    ) -> Result<ApiResponse, Failure> {
        let response = self.send_unchecked(ctx, spec, action, id).await?;
        if !action.expects(response.status) || !spec.is_doubtful_success(action, &response) {
            return Ok(response);
        }
        if id.is_none() && spec.needs_id() {
            return Err(page_failure(action, &response));
        }
        if let Some(read) = &spec.read {
            let found = self.send(ctx, spec, read, id).await.map_err(unconfirmed)?;
            let failure = found.failure("read");
            if !read.expects(found.status) && failure.class != FailureClass::Permanent {
                return Err(unconfirmed(failure));
            }
            // After status 202, the effect may come later.
            if response.status == 200 && shows_no_effect(&found) {
                return Err(page_failure(action, &response));
            }
        } else if spec.has_returned_json && spec.find.is_none() {
            // The service has answered in JSON so far, and no request can confirm the write.
            return Err(page_failure(action, &response));
        }
        ctx.remark(&format!(
            "{} request returned an HTML page, which could be a proxy's; {ACCEPT_HTML_HINT}",
            action.method
        ));
        Ok(response)
    }
}
