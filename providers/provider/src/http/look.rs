//! Finding an object after a create that was lost: by its tag, at its place, or by the create itself, sent again
//! to a server that knows the key.
//!
//! Never says that nothing is there unless the server does: what cannot be found out is for a person to say.

use serde_json::Value;

use super::exchange::Answer;
use super::told::{Action, Told};
use super::whose::{Finder, Seen, as_first_sent, ours_among};
use super::{HttpProvider, without_effect};
use crate::call::CallContext;
use crate::failure::Failure;
use crate::request::{ActionKind, Found, Made};

/// What became of a lost create.
pub(super) enum Lost {
    /// Nothing.
    Absent,
    /// An object with this id.
    Known(String),
    /// What the create was answered with, now that it was sent again.
    Made(Box<Found>),
}

impl HttpProvider {
    /// Finds what a lost call has made. `lost` is what it was to do, if that is known.
    pub(super) async fn find(
        &self,
        ctx: &CallContext,
        told: &Told,
        lost: Option<ActionKind>,
    ) -> Result<Lost, Failure> {
        let Some(create) = &told.create else {
            return Ok(Lost::Known(told.place()));
        };
        let finder = told.finder();
        if let Some(finder) = &finder {
            let found = self.found_by(ctx, told, finder).await?;
            if let Some(mut ours) = ours_among(ctx, told, finder, found)? {
                return match ours.len() {
                    0 => Ok(Lost::Absent),
                    1 => Ok(Lost::Known(ours.remove(0).id)),
                    // Perhaps the server has not heeded the tag: none of them may be taken for ours, or deleted.
                    many => {
                        let message = format!("`find` gave {many} objects, not one at most");
                        Err(Failure::cannot_tell(message))
                    }
                };
            }
        }
        let by_key = told.idempotency_header.is_some() && lost == Some(ActionKind::Create);
        // A PUT that is sent again would take the place of what nobody knows.
        if by_key && (finder.is_none() || create.method != "PUT") {
            return self.create_again(ctx, told, create).await;
        }
        Err(Failure::cannot_tell(match finder {
            None => "without `find` or `idempotency_header` a lost create is not found",
            Some(_) => {
                "an object is there, and nobody knows whether the create that was lost has made it: say whether it is \
                 this resource's (`anneal resource resolve`)"
            }
        }))
    }

    /// Everything that a look finds.
    pub(super) async fn found_by(
        &self,
        ctx: &CallContext,
        told: &Told,
        finder: &Finder,
    ) -> Result<Vec<Seen>, Failure> {
        let action = &finder.action;
        if finder.lists {
            told.leads_to_its_id()
                .map_err(|failure| Failure::cannot_tell(failure.message))?;
        }
        let sent = self.send(ctx, told, action, None).await;
        let answer = sent.map_err(without_effect)?;
        if answer.says_absent() && !action.expects(answer.status) {
            return Ok(Vec::new());
        }
        if !action.expects(answer.status) {
            return Err(without_effect(answer.failure("find")));
        }
        // An object at its place is there whatever it looks like; a list must be one.
        let answered = match finder.lists {
            true => answer.parsed("find")?,
            false => answer.json(),
        };
        let items = match answered.pointer(&told.find_items) {
            _ if !finder.lists => std::slice::from_ref(&answered),
            None | Some(Value::Null) => &[][..],
            Some(Value::Array(items)) => items,
            Some(one) => std::slice::from_ref(one),
        };
        let seen = |object: &Value| {
            let id = told.id_in(object);
            let id = id.or_else(|| (!told.needs_id()).then(|| told.place()));
            let id = id.ok_or_else(|| {
                let message = format!("`find` gave an object without an id at {}", told.id);
                Failure::cannot_tell(message)
            })?;
            Ok(told.seen(ctx, id, object))
        };
        items.iter().map(seen).collect()
    }

    /// The key makes sure that both requests together have one effect, and its answer tells of it.
    async fn create_again(
        &self,
        ctx: &CallContext,
        told: &Told,
        create: &Action,
    ) -> Result<Lost, Failure> {
        let create = as_first_sent(ctx, told, create)?;
        let answer = self.send(ctx, told, &create, None).await?;
        if !create.expects(answer.status) {
            return match answer.status {
                // There is not even the place where it would be.
                404 | 410 => Ok(Lost::Absent),
                // It may have refused the first one too. Or it has made the object, and says this of a key that was used, or of a
                // name that is taken.
                400 | 422 => Err(Failure::cannot_tell(format!(
                    "{}\nThat may be so because the first one has made the object: say whether it is there (`anneal resource \
                     resolve`)",
                    answer.failure("the create, sent again,")
                ))),
                _ => Err(answer.failure("create")),
            };
        }
        let made = self.made_by(told.clone(), &answer)?;
        Ok(Lost::Made(Box::new(Found {
            made,
            as_aimed: true,
            differences: Vec::new(),
        })))
    }

    /// What a create was answered with.
    pub(super) fn made_by(&self, told: Told, answer: &Answer) -> Result<Made, Failure> {
        let id = told.id_in(&answer.json());
        let Some(id) = id.or_else(|| (!told.needs_id()).then(|| told.place())) else {
            let message = format!("create was answered without an id at {}", told.id);
            return Err(Failure::no_verdict(
                crate::failure::FailureClass::Permanent,
                message,
            ));
        };
        let told = told.having_seen(answer);
        Ok(told.made(id, Some(answer), None))
    }
}
