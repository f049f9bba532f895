//! Whose is an object that is found? It is ours if it carries our mark: the instance id or the idempotency key, in the
//! request that finds it or in its own fields. Without a mark it is ours only if it was not there before the create.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::HttpProvider;
use super::fields::{differences, marks, told_fields};
use super::told::{Action, Names, Told};
use crate::call::CallContext;
use crate::failure::{Failure, FailureClass, Verdict};
use crate::instance_record::InstanceRecords;
use crate::request::Applied;

/// Objects that were there before a create whose own carries no mark. Kept until it is known what became of that.
const RECORDS: InstanceRecords = InstanceRecords { kind: "http" };

/// What is known of a create while nobody knows what became of it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Before {
    /// The ids of what was found before it; none if that was not looked for.
    ids: Option<Vec<String>>,
    /// The key and the fencing token with which it was sent first, if its body has the token.
    first: Option<(String, u64)>,
}

/// An object that was found.
pub(super) struct Seen {
    pub(super) id: String,
    /// Whether its fields say that it is this instance's. None if they do not tell.
    pub(super) ours: Option<bool>,
    /// Its fields say that some instance of this cluster has made it.
    pub(super) of_this_cluster: bool,
    /// The object's ownership tag names a cluster from which this cluster was restored.
    pub(super) of_predecessor: bool,
    /// It shows what was declared, and no field of that is another.
    pub(super) as_declared: bool,
    /// The object as the server returned it.
    pub(super) object: Value,
}

/// A request that finds the object of a lost create.
pub(super) struct Finder {
    pub(super) action: Action,
    /// The request is `find`, whose answer may be a list; else it looks at a place that is known.
    pub(super) lists: bool,
    /// The request asks for our mark, so that whatever it finds is ours.
    pub(super) by_mark: bool,
}

pub(super) fn names_us(text: &str) -> bool {
    text.contains("{instance}") || text.contains("{key}")
}

impl Told {
    /// How the object of a lost create is found, if it can be.
    pub(super) fn finder(&self) -> Option<Finder> {
        if let Some(find) = &self.find {
            let headers = self.headers.iter().chain(&find.headers);
            let mut texts = headers.map(|(_, value)| value).chain([&find.path]);
            let body = find.body.as_ref().map(Value::to_string);
            return Some(Finder {
                action: find.clone(),
                lists: true,
                by_mark: texts.any(|text| names_us(text)) || body.is_some_and(|it| names_us(&it)),
            });
        }
        let read = self.read.as_ref().filter(|read| !read.needs_id())?;
        Some(Finder::at(read.clone()))
    }

    /// How to look at what `create` would take the place of: a PUT sets what is at its path, whatever that was.
    pub(super) fn replaced_by(&self, create: &Action) -> Option<Finder> {
        if create.method != "PUT" || names_us(&create.path) || create.needs_id() {
            return None;
        }
        let read = self.read.as_ref().filter(|read| read.path == create.path);
        let look = || Action {
            method: "GET".to_owned(),
            body: None,
            expected: Vec::new(),
            ..create.clone()
        };
        Some(Finder::at(read.cloned().unwrap_or_else(look)))
    }

    pub(super) fn seen(&self, ctx: &CallContext, id: String, object: &Value) -> Seen {
        let own = self.create.as_ref().and_then(|create| create.body.as_ref());
        let names = Names { ctx, id: None };
        let body = own.or(self.body.as_ref());
        let is_ours = |mark: &str, there: &str| there == names.in_text(mark);
        let of_this_cluster = |_: &str, there: &str| ctx.is_of_this_cluster(there);
        let of_predecessor = |_: &str, there: &str| ctx.is_of_predecessor(there);
        let desired = self.desired();
        Seen {
            id,
            ours: body.and_then(|body| marks(body, object, is_ours)),
            of_this_cluster: body.and_then(|body| marks(body, object, of_this_cluster))
                == Some(true),
            of_predecessor: body.and_then(|body| marks(body, object, of_predecessor)) == Some(true),
            object: object.clone(),
            as_declared: desired.is_some_and(|desired| {
                !told_fields(desired, object).is_empty()
                    && differences(desired, object, &[]).is_empty()
            }),
        }
    }
}

impl Finder {
    fn at(action: Action) -> Self {
        Self {
            by_mark: names_us(&action.path),
            lists: false,
            action,
        }
    }
}

impl HttpProvider {
    /// Looks before a create. An answer says that it must not be sent: it would take the place of another's object.
    pub(super) async fn look_before(
        &self,
        ctx: &CallContext,
        told: &Told,
        create: &Action,
    ) -> Result<Option<Applied>, Failure> {
        let replaced = told.replaced_by(create);
        let replaces = replaced.is_some();
        let finder = replaced.or_else(|| told.finder());
        let Some(finder) = finder.filter(|finder| !finder.by_mark && !told.adopt) else {
            return Ok(None);
        };
        let mut found = match self.found_by(ctx, told, &finder).await {
            Ok(found) => found,
            // The server says neither yes nor no, and will not.
            Err(failure) if failure.class == FailureClass::Permanent => return Ok(None),
            Err(failure) => return Err(failure),
        };
        found.retain(|seen| seen.ours != Some(true));
        if let Some(there) = found.first().filter(|_| replaces) {
            let message = "an object is there already, and this resource has not made it: nothing was done. Remove it, \
                           or say `adopt: true` to put this one in its place (that is then deleted with the resource)";
            return Ok(Some(Applied::Conflict {
                physical_id: there.id.clone(),
                message: message.to_owned(),
            }));
        }
        let before = RECORDS.recall::<Before>(ctx)?.unwrap_or_default();
        let ids = Some(found.into_iter().map(|seen| seen.id).collect());
        let before = Before { ids, ..before };
        RECORDS.remember(ctx, &before).map(|()| None)
    }
}

/// Those of the objects found after a lost create that are ours. None: nobody knows.
pub(super) fn ours_among(
    ctx: &CallContext,
    told: &Told,
    finder: &Finder,
    found: Vec<Seen>,
) -> Result<Option<Vec<Seen>>, Failure> {
    let before = RECORDS.recall::<Before>(ctx)?;
    let whose = |seen: &Seen| {
        let is_new = || Some(!before.as_ref()?.ids.as_ref()?.contains(&seen.id));
        let certain = (finder.by_mark || told.adopt).then_some(true);
        certain.or(seen.ours).or_else(is_new)
    };
    let mut ours = Vec::new();
    for seen in found {
        match whose(&seen) {
            Some(true) => ours.push(seen),
            Some(false) => {}
            None => return Ok(None),
        }
    }
    Ok(Some(ours))
}

/// The create as it was first sent under its key. Servers refuse another payload under the same key, so a `{token}` in the body
/// stays what it was.
pub(super) fn as_first_sent(
    ctx: &CallContext,
    told: &Told,
    create: &Action,
) -> Result<Action, Failure> {
    if told.idempotency_header.is_none() || !told.body_varies(create) {
        return Ok(create.clone());
    }
    let before = RECORDS.recall::<Before>(ctx)?.unwrap_or_default();
    let first = before.first.clone();
    let first = first.filter(|(key, _)| *key == ctx.idempotency_key);
    let fencing_token = match first {
        Some((_, token)) => token,
        None => {
            let first = Some((ctx.idempotency_key.clone(), ctx.fencing_token));
            RECORDS.remember(ctx, &Before { first, ..before })?;
            ctx.fencing_token
        }
    };
    let then = CallContext {
        fencing_token,
        ..ctx.clone()
    };
    let names = Names {
        ctx: &then,
        id: None,
    };
    let body = create.body.as_ref().or(told.body.as_ref());
    Ok(Action {
        body: body.map(|body| names.in_body(body)),
        ..create.clone()
    })
}

/// Once it is known what became of the create, it matters no more what was there before.
pub(super) fn settled<T>(ctx: &CallContext, ended: &Result<T, Failure>) {
    let verdict = ended.as_ref().err().map(|failure| &failure.verdict);
    if verdict == Some(&Verdict::Unknown) {
        return;
    }
    let Ok(before) = RECORDS.recall::<Before>(ctx) else {
        // Whoever needs it next says that it can't be read.
        return;
    };
    match before.and_then(|before| before.first) {
        // A server may remember a key with which it has refused something.
        Some(first) if verdict.is_some() => {
            let before = Before {
                ids: None,
                first: Some(first),
            };
            // If it can't be written, the next attempt may be refused for its payload, and says so.
            let _ = RECORDS.remember(ctx, &before);
        }
        _ => RECORDS.forget(ctx),
    }
}
