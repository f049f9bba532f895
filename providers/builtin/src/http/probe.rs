//! Finds out whether a create request whose response was lost has created an object. Searches by
//! ownership tag or URL, or resends the request with the same idempotency key.
//!
//! An object is reported as absent only if the server confirms the absence. The operator must
//! decide inconclusive cases.

use serde_json::Value;

use super::exchange::ApiResponse;
use super::ownership::{Candidate, Finder, filter_owned, with_original_token};
use super::spec::{HttpSpec, RequestSpec};
use super::{HttpProvider, without_effect};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::request::{ActionKind, Found, ObjectState};

/// The result of checking whether an interrupted create request produced an object.
pub(super) enum LostCreateOutcome {
    /// The interrupted create request did not create an object.
    Absent,
    /// The object exists and has this id.
    Known(String),
    /// The create was resent and returned this object.
    Resent(Box<Found>),
}

impl HttpProvider {
    /// Searches for the resource's object when its id is unknown, because an earlier call was
    /// interrupted. `lost` is the action that the interrupted call was performing, if known.
    pub(super) async fn find(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        lost: Option<ActionKind>,
    ) -> Result<LostCreateOutcome, Failure> {
        let Some(create) = &spec.create else {
            return Ok(LostCreateOutcome::Known(spec.url_id()));
        };
        let finder = spec.finder();
        if let Some(finder) = &finder {
            let found = self.search(ctx, spec, finder).await?;
            if let Some(mut ours) = filter_owned(ctx, spec, finder, found)? {
                return match ours.len() {
                    0 => Ok(LostCreateOutcome::Absent),
                    1 => Ok(LostCreateOutcome::Known(ours.remove(0).id)),
                    // Several objects appear to be ours, but a create produces only one. The server
                    // may have ignored the search filter. Fail, because claiming or deleting any of
                    // these objects would be unsafe.
                    count => {
                        let message =
                            format!("`find` returned {count} objects; expected at most one");
                        Err(Failure::cannot_tell(message))
                    }
                };
            }
        }
        let by_key = spec.idempotency_header.is_some() && lost == Some(ActionKind::Create);
        // Learn the outcome by resending the create with the same idempotency key.
        //
        // A search with a clear result has already returned above. So if a search ran (`finder` is
        // set), it found an object with an unknown owner. Do not resend a PUT in that case, because
        // it could overwrite that object.
        if by_key && (finder.is_none() || create.method != "PUT") {
            return self.resend_create(ctx, spec, create).await;
        }
        Err(Failure::cannot_tell(match finder {
            None => {
                "cannot determine the outcome of the interrupted create: the resource has \
             neither `find` nor `idempotency_header`"
            }
            Some(_) => {
                "found an object or a partial list, but cannot determine whether the interrupted \
                 create produced an object; run `anneal resource resolve` to specify which object, \
                 if any, belongs to this resource"
            }
        }))
    }

    /// Sends the search request in `finder` and returns all objects in the response. Many services
    /// answer a search without a match with status 404.
    pub(super) async fn search(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        finder: &Finder,
    ) -> Result<Vec<Candidate>, Failure> {
        let found = self.try_search(ctx, spec, finder).await?;
        Ok(found.unwrap_or_default())
    }

    /// Like [`Self::search`], but returns `None` if the response has status 404 or 410.
    pub(super) async fn try_search(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        finder: &Finder,
    ) -> Result<Option<Vec<Candidate>>, Failure> {
        let action = &finder.action;
        if finder.lists {
            spec.validate_id_pointers()
                .map_err(|failure| Failure::cannot_tell(failure.message))?;
        }
        let sent = self.send(ctx, spec, action, None).await;
        spec.candidates_in(ctx, finder, &sent.map_err(without_effect)?)
    }

    /// Resends the create with the same idempotency key. The server applies the create at most
    /// once, and the response identifies the object.
    async fn resend_create(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        create: &RequestSpec,
    ) -> Result<LostCreateOutcome, Failure> {
        let create = spec.with_precondition(with_original_token(ctx, spec, create)?);
        let response = self
            .send_write(ctx, spec, &create, None, ApiResponse::is_not_found)
            .await?;
        if !create.expects(response.status) {
            return match response.status {
                // This rejection does not reveal the outcome of the first request. That request may
                // have been rejected too. Or it may have created the object, and the server now
                // objects to the reused idempotency key or the duplicate name. A 404 or 410 may
                // come from a proxy during an outage.
                400 | 404 | 410 | 412 | 422 => Err(Failure::cannot_tell(format!(
                    "{}\nThe first request may have created the object; run `anneal resource \
                     resolve` to specify whether it exists",
                    response.failure("repeated create")
                ))),
                _ => Err(response.failure("create")),
            };
        }
        let created = self.created_object(spec.clone(), &response)?;
        Ok(LostCreateOutcome::Resent(Box::new(Found {
            made: created,
            as_aimed: true,
            differences: Vec::new(),
        })))
    }

    /// Builds the object state from the response to a create.
    pub(super) fn created_object(
        &self,
        spec: HttpSpec,
        response: &ApiResponse,
    ) -> Result<ObjectState, Failure> {
        let id = spec.id_in(&response.json());
        let Some(id) = id.or_else(|| (!spec.needs_id()).then(|| spec.url_id())) else {
            let message = format!("the create response has no id at {}", spec.id);
            return Err(Failure::unknown_outcome(
                anneal_provider_core::failure::FailureClass::Permanent,
                message,
            ));
        };
        let spec = spec.with_observed_fields(response);
        Ok(spec.to_object(id, Some(response), None))
    }
}

impl HttpSpec {
    /// Returns the objects in the `response` to a search, or `None` after status 404 or 410.
    pub(super) fn candidates_in(
        &self,
        ctx: &CallContext,
        finder: &Finder,
        response: &ApiResponse,
    ) -> Result<Option<Vec<Candidate>>, Failure> {
        let action = &finder.action;
        if response.is_not_found() && (finder.lists || !action.expects(response.status)) {
            return Ok(None);
        }
        if !action.expects(response.status) {
            return Err(without_effect(response.failure(if finder.lists {
                "find"
            } else {
                "read"
            })));
        }
        // A `find` response must be valid JSON, because its body lists the objects. For a read of
        // the object's own URL, the status alone proves that the object exists, so accept any body.
        let body = if finder.lists {
            response.parsed("find")?
        } else {
            response.json()
        };
        let items = match body.pointer(&self.find_items) {
            _ if !finder.lists => std::slice::from_ref(&body),
            None => {
                return Err(Failure::cannot_tell(format!(
                    "the response to `find` has no value at {}, so it does not show whether the \
                     object exists; answer with `anneal stack resolve`, and correct `find.items`",
                    self.find_items
                )));
            }
            Some(Value::Null) => &[][..],
            Some(Value::Array(items)) => items,
            Some(item) => std::slice::from_ref(item),
        };
        let has_next_page = finder.lists && response.has_next_page();
        let to_candidate = |object: &Value| {
            let id = self.id_in(object);
            let id = id.or_else(|| (!self.needs_id()).then(|| self.url_id()));
            let id = id.ok_or_else(|| {
                let message = format!("`find` returned an object without an id at {}", self.id);
                Failure::cannot_tell(message)
            })?;
            Ok(Candidate {
                has_next_page,
                ..self.candidate(ctx, id, object)
            })
        };
        let found: Result<_, Failure> = items.iter().map(to_candidate).collect();
        found.map(Some)
    }
}
