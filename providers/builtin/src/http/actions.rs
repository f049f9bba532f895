//! Creates, updates and deletes objects over HTTP.

use std::time::SystemTime;

use super::exchange::{ApiResponse, exchange};
use super::fields::apply_change;
use super::ownership::{clear_pending_create, with_original_token};
use super::pages::{page_failure, unconfirmed};
use super::precondition::PRECONDITION_FAILED;
use super::spec::{HttpSpec, Placeholders, RequestSpec};
use super::{HttpProvider, drifted_fields, last_body, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::http_client::HttpClients;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::request::{Applied, Prior};
use anneal_provider_core::schema::OnChange;

/// Returns the effect of changing property `name`, or `None` if the remote object is unaffected.
fn on_change(name: &str, spec: &HttpSpec) -> Option<OnChange> {
    match name {
        "url" => Some(OnChange::Replace),
        "create" | "body" if spec.create.is_none() => None,
        "create" | "body" if spec.update.is_none() => Some(OnChange::Replace),
        "create" | "body" | "update" => Some(OnChange::InPlace),
        _ => None,
    }
}

/// The status with which an API refuses a name that is already in use.
const NAME_CONFLICT: u16 = 409;

/// Starts the message about a refused update that clears fields.
const CLEARING_UPDATE: &str =
    "removed fields are sent as null, unless you set `clear_removed_fields: false`; the update";

impl HttpProvider {
    pub(super) async fn send_unchecked(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        action: &RequestSpec,
        id: Option<&str>,
    ) -> Result<ApiResponse, Failure> {
        if action.needs_id() {
            // Reject ids that would make the URL address a different object. An empty id or `.`
            // would address the whole collection, and `..` would address its parent.
            let id = id.filter(|id| !["", ".", ".."].contains(id));
            id.ok_or_else(|| Failure::refused("the id of the object is not known"))?;
        }
        let placeholders = Placeholders { ctx, id };
        let is_change = matches!(action.method.as_str(), "POST" | "PUT" | "PATCH");
        let body = action
            .body
            .as_ref()
            .or(spec.body.as_ref().filter(|_| is_change));
        let clients = HttpClients::with_ca(spec.ca_file.as_deref())?;
        exchange(
            clients.for_url(&spec.url),
            spec,
            action,
            &placeholders,
            body,
        )
        .await
    }

    pub(super) async fn create(
        &self,
        ctx: &CallContext,
        spec: HttpSpec,
    ) -> Result<Applied, Failure> {
        let Some(action) = &spec.create else {
            let action = spec
                .read
                .as_ref()
                .expect("a spec without `create` has `read`");
            let response = self
                .send(ctx, &spec, action, None)
                .await
                .map_err(without_effect)?;
            if !action.expects(response.status) {
                return Err(without_effect(Failure {
                    class: FailureClass::Transient,
                    ..response.failure("read")
                }));
            }
            return Ok(Applied::Done(spec.to_object(
                spec.url_id(),
                Some(&response),
                None,
            )));
        };
        // Validate the JSON pointers to the id before sending the create. With an invalid pointer,
        // the object would be created but its id could not be read from the response.
        spec.validate_id_pointers()?;
        if let Some(applied) = self.check_before_create(ctx, &spec, action).await? {
            return Ok(applied);
        }
        let mut sent = self.send_create(ctx, &spec, action).await;
        clear_pending_create(ctx, &sent);
        if let Ok(Applied::Done(object)) = &mut sent {
            ctx.report_physical_id(&object.physical_id);
            self.sync_server_fields(ctx, object, None).await;
        }
        sent
    }

    async fn send_create(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        create: &RequestSpec,
    ) -> Result<Applied, Failure> {
        let request = spec.with_precondition(with_original_token(ctx, spec, create)?);
        let response = self
            .send_write(ctx, spec, &request, None, ApiResponse::is_not_found)
            .await?;
        if create.expects(response.status) {
            let mut object = self.created_object(spec.clone(), &response)?;
            if let Some(read) = spec.read.as_ref().filter(|_| response.status == 202) {
                ctx.report_physical_id(&object.physical_id);
                let found = self.send(ctx, spec, read, Some(&object.physical_id)).await;
                if !found.is_ok_and(|found| read.expects(found.status)) {
                    let pending = HttpSpec {
                        accepted_at: Some(SystemTime::now()),
                        ..spec.clone()
                    };
                    object = self.created_object(pending, &response)?;
                }
            }
            return Ok(Applied::Done(object));
        }
        if response.status == PRECONDITION_FAILED && spec.needs_precondition(create) {
            return self.after_failed_precondition(ctx, spec, create).await;
        }
        let failure = response.failure("create");
        if response.status == NAME_CONFLICT && failure.retry_after.is_none() {
            // The response does not identify the object that has the name.
            let (physical_id, message) = (String::new(), failure.message);
            return Ok(Applied::Conflict {
                physical_id,
                message,
            });
        }
        Err(failure)
    }

    pub(super) async fn update(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        spec: HttpSpec,
    ) -> Result<Applied, Failure> {
        let previous = HttpSpec::from_prior(prior);
        let changed = match previous
            .as_ref()
            .and_then(|previous| previous.made_of.as_ref())
            .zip(spec.made_of.as_ref())
        {
            Some((previous, now)) => previous.changed_to(&self.schemas[0], now),
            None => Vec::new(),
        };
        let is_moved = (previous.as_ref()).is_some_and(|previous| spec.has_other_address(previous));
        let effect = |path: &PropertyPath| match path.top().unwrap_or_default() {
            "create" if is_moved => Some(OnChange::Replace),
            name => on_change(name, &spec),
        };
        let because: Vec<PropertyPath> = changed
            .iter()
            .filter(|path| effect(path) == Some(OnChange::Replace))
            .cloned()
            .collect();
        let id = spec.id_or_url(prior.physical_id);
        if let Some(previous) = previous.as_ref().filter(|_| !because.is_empty())
            && (is_moved || !self.has_change(ctx, (previous, &spec), &id).await?)
        {
            return Ok(Applied::NeedsReplace { because });
        }
        if let Some(previous) = &previous {
            self.confirm_collection(ctx, (previous, &spec), prior)
                .await?;
        }
        let skip_request = !changed.is_empty() && changed.iter().all(|path| effect(path).is_none());
        if let Some(action) = spec
            .update
            .as_ref()
            .filter(|_| spec.create.is_some() && !skip_request)
        {
            self.confirm_owner(ctx, &spec, prior).await?;
            // A service may normalize the new values, so only the old values prove a lost update.
            let is_unchanged = |found: &ApiResponse| {
                let matches = |spec: &HttpSpec| drifted_fields(spec, found).is_empty();
                !matches(&spec) && previous.as_ref().is_some_and(matches)
            };
            let request = spec.clearing_removed_fields(action, previous.as_ref());
            let response = self
                .send_write(ctx, &spec, &request, Some(&id), is_unchanged)
                .await
                .map_err(|failure| spec.unless_repeatable(action, failure))?;
            return match () {
                () if response.is_not_found() => {
                    self.confirm_missing(ctx, &spec, &id).await?;
                    Ok(Applied::Gone)
                }
                () if !action.expects(response.status) => {
                    let is_clearing =
                        request.body.is_some() && request.body.as_ref() != spec.desired();
                    let operation = if is_clearing {
                        CLEARING_UPDATE
                    } else {
                        "update"
                    };
                    Err(spec.unless_repeatable(action, response.failure(operation)))
                }
                () => {
                    let mut attributes = prior.attributes.cloned().unwrap_or_default();
                    if let Some(returned) = attributes.get_mut("body")
                        && let Some(before) = previous.as_ref().and_then(HttpSpec::desired)
                        && let Some(after) = spec.desired()
                    {
                        apply_change(returned, before, after);
                    }
                    let spec = spec.with_observed_fields(&response);
                    let mut object = spec.to_object(id, Some(&response), Some(&attributes));
                    // After status 202, a read says nothing about the update.
                    let previous = previous.as_ref().filter(|_| response.status != 202);
                    self.sync_server_fields(ctx, &mut object, previous).await;
                    Ok(Applied::Done(object))
                }
            };
        }
        // The remote object needs no change. Read the object anyway, because the `attributes`
        // property may now select different values from the response.
        let spec = HttpSpec {
            seen_fields: previous
                .map(|previous| previous.seen_fields)
                .unwrap_or_default(),
            ..spec
        };
        let Some(action) = &spec.read else {
            return Ok(Applied::Done(spec.to_object(id, None, prior.attributes)));
        };
        let response = self
            .send(ctx, &spec, action, Some(&id))
            .await
            .map_err(without_effect)?;
        spec.check_owner(ctx, prior, &response.json())?;
        match () {
            () if response.is_not_found() && !action.expects(response.status) => {
                self.confirm_missing(ctx, &spec, &id).await?;
                Ok(Applied::Gone)
            }
            () if !action.expects(response.status) => Err(without_effect(response.failure("read"))),
            () if spec.create.is_some() && !drifted_fields(&spec, &response).is_empty() => {
                // The object has drifted and cannot be updated in place.
                let because = drifted_fields(&spec, &response)
                    .into_iter()
                    .map(|difference| difference.path)
                    .collect();
                Ok(Applied::NeedsReplace { because })
            }
            () => Ok(Applied::Done(spec.into_read_object(
                id,
                &response,
                prior.attributes,
            ))),
        }
    }

    pub(super) async fn delete(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
    ) -> Result<Applied, Failure> {
        let spec = HttpSpec::from_prior(prior).ok_or_else(|| {
            Failure::refused(
                "cannot delete the object: no URL or `delete` request is stored for this resource",
            )
        })?;
        let spec = spec.succeeding(prior);
        let Some(action) = spec.delete.as_ref().filter(|_| spec.create.is_some()) else {
            return Ok(Applied::Deleted);
        };
        self.confirm_owner(ctx, &spec, prior).await?;
        let id = spec.id_or_url(prior.physical_id);
        let mut remains = None;
        let note_object = |found: &ApiResponse| {
            remains = Some(found.json()).filter(|object| found.status == 200 && object.is_object());
            false
        };
        let response = self
            .send_write(ctx, &spec, action, prior.physical_id, note_object)
            .await
            .map_err(|failure| spec.unless_repeatable(action, failure))?;
        if let Some(object) = remains {
            self.confirm_soft_delete(ctx, &spec, &id, prior, &object)
                .await
                .map_err(|failure| failure.after(response.retry_after))?;
        }
        if response.is_not_found() {
            self.after_delete_not_found(ctx, (&spec, action), &id, &response)
                .await
        } else if action.expects(response.status) {
            if spec.read.is_none()
                && spec.is_doubtful_success(action, &response)
                && self
                    .may_still_exist(ctx, &spec, &id)
                    .await
                    .map_err(unconfirmed)?
                && response.status == 200
            {
                return Err(page_failure(action, &response));
            }
            // A service may confirm a deletion in plain text, but does not answer a read of a JSON
            // object with the same text, unless that text is its usual answer.
            if let Some(read) = spec.read.as_ref().filter(|_| spec.desired().is_some())
                && !response.text.trim().is_empty()
                && *last_body(prior) != response.text
                && response.parsed("delete").is_err()
                && let Ok(second) = self.send(ctx, &spec, read, prior.physical_id).await
                && (second.status, &second.text) == (response.status, &response.text)
            {
                let message =
                    "delete and read requests returned the same text, such as a maintenance page";
                return Err(Failure::unknown_outcome(FailureClass::Transient, message));
            }
            Ok(Applied::Deleted)
        } else {
            Err(spec.unless_repeatable(action, response.failure("delete")))
        }
    }
}
