//! Determines whether an object found on the server belongs to the calling instance.
//!
//! The instance owns an object if the search request or the object's fields contain the ownership
//! tag (the instance id or idempotency key). It owns an untagged object only if that object did not
//! exist before the create.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::fields::{check_tags, differences, present_fields};
use super::spec::{HttpSpec, Placeholders, RequestSpec};
use super::{HttpProvider, without_effect};
use crate::instance_record::InstanceRecords;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};
use anneal_provider_core::request::{Applied, Values};

/// Stores a `PendingCreate` per instance on the host until the outcome of the create is known.
const RECORDS: InstanceRecords = InstanceRecords { kind: "http" };

/// The statuses with which a server says that a URL does not support a method.
const UNSUPPORTED_METHOD: [u16; 2] = [405, 501];

/// Saved on the host before a create request is sent. If the response is lost, this data is needed
/// to find the new object or to resend the request.
#[derive(Debug, Default, Serialize, Deserialize)]
struct PendingCreate {
    /// The ids that a search returned just before the create request was sent. The create cannot
    /// have produced these objects. `None` if no search was made.
    ids: Option<Vec<String>>,
    /// The idempotency key and fencing token of the first create attempt.
    ///
    /// Set only if the request body contains the `{token}` placeholder. Each retry gets a new
    /// token, but must send the same body, so retries use this token instead.
    first: Option<(String, u64)>,
}

/// An object returned by a search, with the evidence about its owner.
pub(super) struct Candidate {
    pub(super) id: String,
    /// Whether the object's ownership tag names this instance. `None` if the object has no tag.
    pub(super) ours: Option<bool>,
    /// Like `ours`, but accepts the idempotency key of any create of this instance, not only the
    /// key of the current call.
    pub(super) of_any_attempt: Option<bool>,
    /// Whether the object's ownership tag names any instance of this cluster.
    pub(super) of_this_cluster: bool,
    /// Whether the object's ownership tag names a cluster from which this cluster was restored.
    pub(super) of_predecessor: bool,
    /// Whether the object has at least one declared field and no field differs from the
    /// declaration.
    pub(super) as_declared: bool,
    /// Whether the list that contains the object continues on another page.
    pub(super) has_next_page: bool,
    /// The object as the server returned it.
    pub(super) object: Value,
}

/// An HTTP request that searches for the resource's object, for example after the response to a
/// create was lost.
pub(super) struct Finder {
    pub(super) action: RequestSpec,
    /// Whether the response may be a list of objects. True for a `find` request, and false for a
    /// read of a known URL.
    pub(super) lists: bool,
    /// Whether the request contains `{instance}` or `{key}`, and thus asks the server only for
    /// objects that belong to this resource instance.
    pub(super) by_tag: bool,
}

pub(super) fn contains_tag_placeholder(text: &str) -> bool {
    text.contains("{instance}") || text.contains("{key}")
}

/// Returns a key for the URL that `create` writes to, if the request is a PUT to a fixed URL.
pub(super) fn put_address(properties: &Values) -> Option<String> {
    let create = properties.get("create")?;
    let is_put = create.get("method")?.as_str()?.eq_ignore_ascii_case("PUT");
    let text = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        expression => expression.to_string(),
    };
    let address = text(properties.get("url")?) + &text(&create["path"]);
    (is_put && !contains_tag_placeholder(&address) && !address.contains("{id}")).then_some(address)
}

impl HttpSpec {
    /// Returns an HTTP request that can locate the object if the response to its create was lost.
    /// Prefers the template's `find` request. Returns `None` if no configured request is suitable.
    pub(super) fn finder(&self) -> Option<Finder> {
        if let Some(find) = &self.find {
            let headers = self.headers.iter().chain(&find.headers);
            let mut texts = headers.map(|(_, value)| value).chain([&find.path]);
            let body = find.body.as_ref().map(Value::to_string);
            return Some(Finder {
                action: find.clone(),
                lists: true,
                by_tag: texts.any(|text| contains_tag_placeholder(text))
                    || body.is_some_and(|it| contains_tag_placeholder(&it)),
            });
        }
        let read = self.read.as_ref().filter(|read| !read.needs_id())?;
        Some(Finder::at(read.clone()))
    }

    /// If `create` could overwrite an existing object, returns a request to read that object. Only
    /// a PUT to a fixed path can overwrite an object.
    pub(super) fn overwrite_finder(&self, create: &RequestSpec) -> Option<Finder> {
        if create.method != "PUT" || contains_tag_placeholder(&create.path) || create.needs_id() {
            return None;
        }
        let read = self.read.as_ref().filter(|read| read.path == create.path);
        let get_request = || RequestSpec {
            method: "GET".to_owned(),
            body: None,
            expected: Vec::new(),
            ..create.clone()
        };
        Some(Finder::at(read.cloned().unwrap_or_else(get_request)))
    }

    /// Returns whether `create` writes to another fixed URL than the create of `previous` did, and
    /// later requests follow. The object there is a different one, and may have another owner.
    pub(super) fn has_other_address(&self, previous: &Self) -> bool {
        let [before, after] = [previous, self].map(|spec| {
            let create = spec.create.as_ref();
            let create = create.filter(|create| spec.overwrite_finder(create).is_some())?;
            let mut later = [&spec.read, &spec.delete, &spec.update]
                .into_iter()
                .flatten();
            Some((&create.path, &later.next().unwrap_or(create).path))
        });
        (before.zip(after))
            .is_some_and(|(before, after)| before.0 != after.0 && before.1 != after.1)
    }

    pub(super) fn candidate(&self, ctx: &CallContext, id: String, object: &Value) -> Candidate {
        let own = self.create.as_ref().and_then(|create| create.body.as_ref());
        let placeholders = Placeholders { ctx, id: None };
        let body = own.or(self.body.as_ref()).or(self.partial_body.as_ref());
        let is_ours =
            |placeholder: &str, actual: &str| actual == placeholders.expand_text(placeholder);
        let key_prefix = format!("{}-create-", ctx.instance_id);
        let of_any_attempt = |placeholder: &str, actual: &str| {
            is_ours(placeholder, actual)
                || (placeholder == "{key}" && actual.starts_with(&key_prefix))
        };
        let of_this_cluster = |_: &str, actual: &str| ctx.is_of_this_cluster(actual);
        let of_predecessor = |_: &str, actual: &str| ctx.is_of_predecessor(actual);
        let desired = self.desired();
        Candidate {
            id,
            ours: body.and_then(|body| check_tags(body, object, is_ours)),
            of_any_attempt: body.and_then(|body| check_tags(body, object, of_any_attempt)),
            of_this_cluster: body.and_then(|body| check_tags(body, object, of_this_cluster))
                == Some(true),
            of_predecessor: body.and_then(|body| check_tags(body, object, of_predecessor))
                == Some(true),
            has_next_page: false,
            object: object.clone(),
            as_declared: desired.is_some_and(|desired| {
                !present_fields(desired, object).is_empty()
                    && differences(desired, object, &[]).is_empty()
            }),
        }
    }
}

impl Finder {
    fn at(action: RequestSpec) -> Self {
        Self {
            by_tag: contains_tag_placeholder(&action.path),
            lists: false,
            action,
        }
    }
}

impl HttpProvider {
    /// Searches for existing objects before a create and records their ids. Returns a conflict if
    /// the create would overwrite an object that this instance does not own.
    pub(super) async fn check_before_create(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        create: &RequestSpec,
    ) -> Result<Option<Applied>, Failure> {
        let replaced = spec.overwrite_finder(create);
        let replaces = replaced.is_some();
        let finder = replaced.or_else(|| spec.finder());
        let Some(finder) = finder.filter(|finder| !finder.by_tag && !spec.adopt) else {
            return Ok(None);
        };
        let mut found = match self.search_before_create(ctx, spec, &finder).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(None),
            Err(failure) if failure.class == FailureClass::Aborted => return Err(failure),
            Err(_) if spec.read_needs_create && !finder.lists => return Ok(None),
            Err(failure) if !finder.lists => return Err(unknown_existence(failure)),
            // No result of `find` stops a create. Without the list, a lost create needs an operator.
            Err(failure) if failure.class == FailureClass::Permanent => return Ok(None),
            Err(failure) => return Err(failure),
        };
        found.retain(|candidate| candidate.ours != Some(true));
        if let Some(existing) = found.first().filter(|_| replaces) {
            return Ok(Some(conflict(existing.id.clone())));
        }
        let pending = RECORDS.load::<PendingCreate>(ctx)?.unwrap_or_default();
        let ids = Some(found.into_iter().map(|candidate| candidate.id).collect());
        let pending = PendingCreate { ids, ..pending };
        RECORDS.save(ctx, &pending).map(|()| None)
    }

    /// Returns the objects that exist before a create. Returns `None` if the template declares no
    /// request for the URL, and the server says that the URL can never be read.
    async fn search_before_create(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        finder: &Finder,
    ) -> Result<Option<Vec<Candidate>>, Failure> {
        if finder.lists || spec.read.as_ref() == Some(&finder.action) {
            return self.search(ctx, spec, finder).await.map(Some);
        }
        let sent = self.send(ctx, spec, &finder.action, None).await;
        let response = sent.map_err(without_effect)?;
        if UNSUPPORTED_METHOD.contains(&response.status) {
            return Ok(None);
        }
        let found = spec.candidates_in(ctx, finder, &response)?;
        Ok(Some(found.unwrap_or_default()))
    }
}

/// Converts the `failure` of the read that precedes a create. The result is retried, which repeats
/// only the read. Even a refusal may end, for example once a new permission has propagated.
fn unknown_existence(failure: Failure) -> Failure {
    let class = match failure.class {
        FailureClass::Permanent => FailureClass::Transient,
        class => class,
    };
    without_effect(Failure { class, ..failure }).with_advice(
        "`create` was not sent, because the object may exist. If the URL can be read only after \
         `create`, set `read_needs_create: true`",
    )
}

/// Returns the conflict to report instead of overwriting an existing object.
pub(super) fn conflict(physical_id: String) -> Applied {
    let message = "the object already exists and was not created by this resource, so it was \
                   left unchanged. Remove the object, or set `adopt: true` to overwrite it (it \
                   will then be deleted with the resource)";
    Applied::Conflict {
        physical_id,
        message: message.to_owned(),
    }
}

/// Filters the search results `found` down to the objects that belong to this instance, after an
/// interrupted create. Returns `None` if the owner of any object cannot be determined, or if the
/// instance's object may be on another page.
pub(super) fn filter_owned(
    ctx: &CallContext,
    spec: &HttpSpec,
    finder: &Finder,
    found: Vec<Candidate>,
) -> Result<Option<Vec<Candidate>>, Failure> {
    let pending = RECORDS.load::<PendingCreate>(ctx)?;
    let is_owned = |candidate: &Candidate| {
        if spec.adopt {
            return Some(true);
        }
        if finder.by_tag {
            // Another tag means that the service has ignored the filter, or has rewritten the tag.
            return (candidate.of_any_attempt != Some(false)).then_some(true);
        }
        candidate.ours.or_else(|| {
            let is_new = !pending.as_ref()?.ids.as_ref()?.contains(&candidate.id);
            // Someone else may have created a similar object meanwhile.
            let differs = |desired| !differences(desired, &candidate.object, &[]).is_empty();
            let is_doubtful = is_new && finder.lists && spec.desired().is_some_and(differs);
            (!is_doubtful).then_some(is_new)
        })
    };
    let is_partial = found.iter().any(|candidate| candidate.has_next_page);
    let mut ours = Vec::new();
    for candidate in found {
        match is_owned(&candidate) {
            Some(true) => ours.push(candidate),
            Some(false) => {}
            None => return Ok(None),
        }
    }
    Ok(Some(ours).filter(|ours| !(is_partial && ours.is_empty())))
}

/// Returns the create request with `{token}` in its body replaced by the first attempt's fencing
/// token. Each retry has a new token, but must send the same body, because servers reject a
/// different body under the same idempotency key.
pub(super) fn with_original_token(
    ctx: &CallContext,
    spec: &HttpSpec,
    create: &RequestSpec,
) -> Result<RequestSpec, Failure> {
    if spec.idempotency_header.is_none() || !spec.body_varies(create) {
        return Ok(create.clone());
    }
    let pending = RECORDS.load::<PendingCreate>(ctx)?.unwrap_or_default();
    let first = pending.first.clone();
    let first = first.filter(|(key, _)| *key == ctx.idempotency_key);
    let fencing_token = match first {
        Some((_, token)) => token,
        None => {
            let first = Some((ctx.idempotency_key.clone(), ctx.fencing_token));
            RECORDS.save(ctx, &PendingCreate { first, ..pending })?;
            ctx.fencing_token
        }
    };
    let original_ctx = CallContext {
        fencing_token,
        ..ctx.clone()
    };
    let placeholders = Placeholders {
        ctx: &original_ctx,
        id: None,
    };
    let body = create.body.as_ref().or(spec.body.as_ref());
    Ok(RequestSpec {
        body: body.map(|body| placeholders.expand_body(body)),
        ..create.clone()
    })
}

/// Cleans up the record that was saved on this host before a create request. If `result` leaves the
/// outcome unknown, the record is kept, because recovery needs it.
pub(super) fn clear_pending_create<T>(ctx: &CallContext, result: &Result<T, Failure>) {
    let effect = result.as_ref().err().map(|failure| &failure.verdict);
    if effect == Some(&FailureEffect::Unknown) {
        return;
    }
    let Ok(pending) = RECORDS.load::<PendingCreate>(ctx) else {
        // Skip the cleanup if the `PendingCreate` record is unreadable. The next call that needs
        // the record reports the error.
        return;
    };
    match pending.and_then(|pending| pending.first) {
        // The create failed and may be retried with the same idempotency key. A server may remember
        // that key and reject a different body. The body contains the fencing token, so keep the
        // first attempt's token for the retry.
        Some(first) if effect.is_some() => {
            let pending = PendingCreate {
                ids: None,
                first: Some(first),
            };
            // Ignore a write error. Without the saved token, the retry sends a different body. At
            // worst, the server rejects that body and the retry reports the error.
            let _ = RECORDS.save(ctx, &pending);
        }
        _ => RECORDS.remove(ctx),
    }
}
