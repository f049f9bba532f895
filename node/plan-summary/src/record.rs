//! Decides whether a reviewed plan is stale.
//!
//! An apply plans again, and compares the [`Record`] of the new plan with the reviewed plan. The
//! client of a Terraform configuration returns the whole record. Earlier changes keep running
//! between the preview and the apply, so a resource that had pending work may then need only a part
//! of its reviewed action. The client of a template returns only the plan id, so its record leaves
//! pending work out and must match exactly.

use std::collections::BTreeMap;

use prost::Message;

/// Version of `Record`. Increment when the format or the meaning of a field changes. A plan
/// recorded with another version is stale.
const VERSION: u32 = 1;

/// Length of a plan id, in hexadecimal digits. 128 bits make accidental collisions negligible.
const ID_DIGITS: usize = 32;

/// The stored stack against which a plan is computed.
#[derive(Clone, Copy, Debug)]
pub enum Base {
    Existing {
        stack: u64,
        revision: u64,
    },
    /// The stack does not exist. `predecessor` is the id of the last deleted stack with its name.
    New {
        predecessor: Option<u64>,
    },
}

/// The facts that must still hold when a plan is applied. Saved plans contain its encoding.
///
/// A planner may append its own message to the encoding. Tags 4 to 6, 8, 9, 12 and all from 20 are
/// reserved for that message.
#[derive(Clone, PartialEq, Message)]
pub struct Record {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    stack_id: u64,
    #[prost(uint64, tag = "3")]
    revision: u64,
    /// The digest of the user's inputs. For a template, the digest also covers the planned actions,
    /// and is in hexadecimal.
    #[prost(bytes = "vec", tag = "7")]
    pub inputs: Vec<u8>,
    /// The planned actions, by resource name.
    #[prost(btree_map = "string, message", tag = "10")]
    pub changes: BTreeMap<String, RecordedChange>,
    /// The sorted names of the resources with pending or running actions.
    #[prost(string, repeated, tag = "11")]
    pub unfinished: Vec<String>,
    /// The predecessor of a new stack, or zero. `None` in the records of earlier releases.
    #[prost(uint64, optional, tag = "13")]
    predecessor: Option<u64>,
}

/// A planned action in a [`Record`].
#[derive(Clone, PartialEq, Message)]
pub struct RecordedChange {
    #[prost(string, tag = "1")]
    pub action: String,
    #[prost(uint64, optional, tag = "2")]
    pub instance: Option<u64>,
    /// The attributes whose planned value was partly or entirely unknown until the apply.
    #[prost(string, repeated, tag = "3")]
    pub unknown: Vec<String>,
    /// Digest of the changed attributes, excluding those listed in `unknown`.
    #[prost(bytes = "vec", tag = "4")]
    pub digest: Vec<u8>,
    /// Whether the plan found the object missing. `None` in the records of earlier releases.
    #[prost(bool, optional, tag = "5")]
    pub is_missing: Option<bool>,
    /// Digest of the values that the action overwrites or deletes. Empty in the records of earlier
    /// releases.
    #[prost(bytes = "vec", tag = "6")]
    pub prior: Vec<u8>,
}

/// The part of the reviewed plan that the client returns.
#[derive(Clone, Copy)]
pub enum Reviewed<'a> {
    Id(&'a str),
    Record(&'a Record),
}

/// The reason why a reviewed plan cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stale {
    #[error("the current plan is {now}")]
    OtherId { reviewed: String, now: String },
    #[error("the saved plan data is corrupt or belongs to another plan")]
    Corrupt,
    #[error("another version of Anneal created the plan")]
    OtherVersion,
    #[error("the stack has changed since the plan was created")]
    StackChanged,
    #[error("the stack was created and then deleted or abandoned after the plan was created")]
    StackWasCreated,
    #[error("the configuration, its variables or its options have changed")]
    InputsChanged,
    #[error("{0} now needs a different change than the plan shows")]
    ActionChanged(String),
}

/// Returns the plan id for an encoded record.
pub fn id_of(encoded: &[u8]) -> String {
    blake3::hash(encoded).to_hex()[..ID_DIGITS].to_owned()
}

/// Returns whether a stack at `revision` is still as it was at `base`, apart from its stored source.
/// `idle_revisions` counts the latest revisions that have changed nothing else.
pub fn has_only_idled(base: u64, revision: u64, idle_revisions: u64) -> bool {
    (revision.checked_sub(base)).is_some_and(|newer| newer <= idle_revisions)
}

impl Record {
    /// Starts the record of a plan for `base`.
    pub fn new(base: Base) -> Self {
        let (stack_id, revision, predecessor) = match base {
            Base::Existing { stack, revision } => (stack, revision, None),
            Base::New { predecessor } => (0, 0, predecessor),
        };
        Self {
            version: VERSION,
            stack_id,
            revision,
            predecessor: predecessor.or(Some(0)),
            ..Self::default()
        }
    }

    /// Takes the base revision of `reviewed`, if the stack has had only idle revisions since.
    pub fn skip_idle_revisions(&mut self, reviewed: &Self, idle_revisions: u64) {
        if has_only_idled(reviewed.revision, self.revision, idle_revisions) {
            self.revision = reviewed.revision;
        }
    }

    /// Decodes the record that a client has returned for the plan `plan_id`.
    ///
    /// # Errors
    ///
    /// Returns an error if `encoded` is not that plan's record.
    pub fn returned(encoded: &[u8], plan_id: &str) -> Result<Self, Stale> {
        let record = Self::decode(encoded).ok();
        (record.filter(|_| id_of(encoded) == plan_id)).ok_or(Stale::Corrupt)
    }

    /// Returns the id of a plan whose client does not keep the record. Unless the stack has a
    /// predecessor, this is the digest of the inputs, as in the saved plans of earlier releases.
    pub fn id(&self) -> String {
        if self.predecessor > Some(0) {
            return id_of(&self.encode_to_vec());
        }
        String::from_utf8_lossy(&self.inputs).into_owned()
    }

    /// Checks the part of the record that is known before planning: the stack and the inputs.
    ///
    /// # Errors
    ///
    /// Returns the first difference from `reviewed`.
    pub fn check_inputs(&self, reviewed: &Self) -> Result<(), Stale> {
        if reviewed.version != self.version {
            Err(Stale::OtherVersion)
        } else if (reviewed.stack_id, reviewed.revision) != (self.stack_id, self.revision) {
            Err(Stale::StackChanged)
        } else if reviewed.predecessor.is_some() && reviewed.predecessor < self.predecessor {
            // The objects of an abandoned stack still exist, so the plan would duplicate them.
            Err(Stale::StackWasCreated)
        } else if reviewed.inputs != self.inputs {
            Err(Stale::InputsChanged)
        } else {
            Ok(())
        }
    }

    /// Checks that applying this plan does nothing that the `reviewed` plan did not show.
    ///
    /// # Errors
    ///
    /// Returns the first difference that makes the reviewed plan stale.
    pub fn check(&self, reviewed: Reviewed<'_>) -> Result<(), Stale> {
        let reviewed = match reviewed {
            Reviewed::Record(reviewed) => reviewed,
            Reviewed::Id(id) if id == self.id() => return Ok(()),
            Reviewed::Id(id) => {
                let (reviewed, now) = (id.to_owned(), self.id());
                return Err(Stale::OtherId { reviewed, now });
            }
        };
        self.check_inputs(reviewed)?;
        let mut names = self.changes.keys().chain(reviewed.changes.keys());
        let changed = names.find(|name| !reviewed.allows(name, self.changes.get(*name)));
        changed.map_or(Ok(()), |name| Err(Stale::ActionChanged(name.clone())))
    }

    /// Returns whether this reviewed plan covers `now`, the action that resource `name` needs now.
    fn allows(&self, name: &String, now: Option<&RecordedChange>) -> bool {
        let reviewed = self.changes.get(name);
        let is_same_action = now.zip(reviewed).is_some_and(|(now, reviewed)| {
            now.action == reviewed.action && now.instance == reviewed.instance
        });
        if now.is_some_and(RecordedChange::is_destructive) && !is_same_action {
            return false;
        }
        // "Not found" may be false, and would turn a deletion into a leak or add a second object.
        let was_present = reviewed.is_none_or(|it| it.is_missing == Some(false));
        if was_present && now.is_some_and(|it| it.is_missing == Some(true)) {
            return false;
        }
        if self.unfinished.binary_search(name).is_ok() {
            return now.is_none_or(|now| reviewed.is_some_and(|it| it.includes(now)));
        }
        let Some(reviewed) = reviewed else {
            return false;
        };
        // Values that were "known after apply" in the preview may be known now, because earlier
        // actions have since finished. A replacement may then turn into an update, or a change may
        // disappear. Accept both outcomes.
        let may_shrink = !self.unfinished.is_empty() && !reviewed.unknown.is_empty();
        match now {
            Some(now) if is_same_action => {
                now.digest == reviewed.digest
                    && (reviewed.prior.is_empty() || now.prior == reviewed.prior)
            }
            Some(now) => may_shrink && now.action == "update" && reviewed.action == "replace",
            None => may_shrink,
        }
    }
}

impl RecordedChange {
    /// Returns whether `rest` can be what remains of this action after earlier work has finished.
    fn includes(&self, rest: &Self) -> bool {
        self.action == rest.action
            || matches!(
                (&*self.action, &*rest.action),
                ("replace", "create" | "update") | ("import", "update")
            )
    }

    fn is_destructive(&self) -> bool {
        matches!(&*self.action, "replace" | "delete" | "forget")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the record of a plan for an unfinished resource. `action` ends in `?` if the object
    /// is missing.
    fn record(action: &str) -> Record {
        let mut record = Record::new(Base::New { predecessor: None });
        let change = RecordedChange {
            action: action.trim_end_matches('?').to_owned(),
            instance: Some(1),
            is_missing: Some(action.ends_with('?')),
            ..RecordedChange::default()
        };
        record
            .changes
            .extend((!action.is_empty()).then(|| ("db".to_owned(), change)));
        record.unfinished.push("db".to_owned());
        record
    }

    #[test]
    fn unfinished_resource_may_need_less_than_was_reviewed_but_never_more() {
        let holds = |reviewed, now| {
            record(now)
                .check(Reviewed::Record(&record(reviewed)))
                .is_ok()
        };
        for (reviewed, now) in [
            ("create", ""),
            ("replace", "create"),
            ("create?", "create?"),
        ] {
            assert!(holds(reviewed, now), "{reviewed} to {now}");
        }
        for (reviewed, now) in [
            ("", "update"),
            ("create", "update"),
            ("update", "create"),
            ("update", "replace"),
            ("create", "create?"),
            ("delete", "delete?"),
        ] {
            assert!(!holds(reviewed, now), "{reviewed} to {now}");
        }
    }
}
