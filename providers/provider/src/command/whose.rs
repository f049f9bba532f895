//! Whose is what `read` finds? Only what this instance is known to have made may be changed or deleted by it.
//!
//! `read` can't tell one maker from another, so it runs before `create` too: what is there afterwards is ours only if
//! nothing was there before. That is on record before `create` begins, for whoever has to find out later.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::act::physical_id_of;
use super::told::Told;
use super::{CommandProvider, RECORDS};
use crate::call::CallContext;
use crate::failure::{Failure, FailureClass};
use crate::host_lock::HostLock;
use crate::read_values::{digest, to_private};
use crate::request::{Applied, Prior, Values};
use crate::wait::ended;

/// How often it is asked whether another create of the same thing has ended.
const TICK: Duration = Duration::from_millis(50);

/// The answer of `read`.
pub(super) enum Sight {
    There(Values),
    Nothing,
    /// Its exit code means neither.
    Unclear(Failure),
}

/// The consequence of the look before a create.
pub(super) enum Beforehand {
    /// The create may run. Whether what is there afterwards is certain to be its work.
    Run { ours: bool },
    /// The create must not run: this is the answer.
    Ended(Applied),
    /// Something is there, and the resource is told to take it over.
    Adopt(Values),
}

/// The owner of something that is found after a create was lost.
pub(super) enum Whose {
    Ours,
    Others,
    NotKnown,
}

impl CommandProvider {
    /// Looks before a create.
    pub(super) async fn look_before(
        &self,
        ctx: &CallContext,
        told: &Told,
    ) -> Result<Beforehand, Failure> {
        if told.sight().is_none() {
            return Ok(Beforehand::Run { ours: false });
        }
        let printed = match self.see(ctx, told, Prior::default()).await {
            Ok(Sight::Nothing) => return Ok(Beforehand::Run { ours: true }),
            Ok(Sight::There(printed)) => printed,
            // Some tell only after the create that something is there; what they need is made by it.
            Ok(Sight::Unclear(_)) => return Ok(Beforehand::Run { ours: false }),
            Err(failure) if failure.class == FailureClass::Permanent => {
                return Ok(Beforehand::Run { ours: false });
            }
            Err(failure) => return Err(Failure::nothing_done(failure.class, failure.message)),
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        let begun = RECORDS.recall::<Told>(ctx)?;
        if let Some(begun) = begun.filter(|begun| begun.ours == Some(true)) {
            let message = "an earlier attempt has left it half-made: it is deleted first";
            let made = begun.made(id, printed);
            return Err(Failure::left_behind(FailureClass::Transient, made, message));
        }
        if told.adopt {
            return Ok(Beforehand::Adopt(printed));
        }
        let id = match last(ctx, told)? {
            Some(Last { physical_id: None }) => return Ok(Beforehand::Run { ours: false }),
            // The object that this one replaces: it has to go first.
            Some(Last {
                physical_id: Some(holder),
            }) => holder,
            None => id,
        };
        let message = "`read` finds it there already, and this resource has not made it: nothing was done. Remove it, \
                       or say `adopt: true` to take it over as it is (it is then deleted with the resource)";
        Ok(Beforehand::Ended(Applied::Conflict {
            physical_id: id,
            message: message.to_owned(),
        }))
    }
}

/// Keeps all others of this host from creating what the same `read` looks at. Two of them would both see nothing
/// before, and the one that fails would take the other's for its own.
pub(super) async fn alone(ctx: &CallContext, told: &Told) -> Result<Option<HostLock>, Failure> {
    let Some(read) = told.sight() else {
        return Ok(None);
    };
    let looks_at = to_private(&(read, &told.environment, &told.working_directory));
    let name = format!("look-{}", &digest(&looks_at)[..32]);
    let path = ctx.host_dir.join("locks").join(name);
    loop {
        ended(ctx)?;
        let taken = HostLock::try_take(&path).map_err(|error| {
            let message = format!("cannot lock {}: {error}", path.display());
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
        if taken.is_some() {
            return Ok(taken);
        }
        tokio::time::sleep(TICK).await;
    }
}

/// Of what is found after a create was lost.
pub(super) fn whose(ctx: &CallContext, told: &Told) -> Result<Whose, Failure> {
    let begun = RECORDS.recall::<Told>(ctx)?;
    Ok(match begun.map(|begun| begun.ours) {
        _ if told.adopt => Whose::Ours,
        // The first release took what it found after a lost create for its own.
        Some(None | Some(true)) => Whose::Ours,
        // Its command never began here.
        None if ctx.host_bound => Whose::Others,
        // An object that is never deleted can be taken for ours without harm.
        _ if told.delete.is_none() => Whose::Ours,
        None | Some(Some(false)) => Whose::NotKnown,
    })
}

/// Nothing is there after all: what appears from now on is not the work of the create that was lost.
pub(super) fn seen_absent(ctx: &CallContext) -> Result<(), Failure> {
    let begun = RECORDS.recall::<Told>(ctx)?;
    if let Some(mut begun) = begun.filter(|begun| begun.ours == Some(true)) {
        begun.ours = Some(false);
        // If it can't be written, the next look says the same again.
        let _ = RECORDS.remember(ctx, &begun);
    }
    Ok(())
}

/// The object that a resource last had where its `read` looks.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Last {
    /// None: it has been left there for good, without an instance.
    physical_id: Option<String>,
}

/// The name under which a host remembers that: it outlives the instance.
fn last_name(ctx: &CallContext, told: &Told) -> String {
    let cluster = ctx.instance_id.rsplit_once('-').map(|(cluster, _)| cluster);
    let of = (cluster, &*ctx.stack, &*ctx.resource, &told.read);
    format!("last {}", digest(&to_private(&of)))
}

fn last(ctx: &CallContext, told: &Told) -> Result<Option<Last>, Failure> {
    RECORDS.recall_as(ctx, &last_name(ctx, told))
}

/// An instance has it. Its successor, which finds it there, can say whose it is.
pub(super) fn has(ctx: &CallContext, told: &Told, physical_id: &str) {
    if told.sight().is_some() {
        let physical_id = Some(physical_id.to_owned());
        // If it can't be written, the next one finds a conflict, which says what to do.
        let _ = RECORDS.remember_as(ctx, &last_name(ctx, told), &Last { physical_id });
    }
}

/// Its instance is no more. Without `delete` the object stays, and the next one of the resource may have it.
pub(super) fn leaves(ctx: &CallContext, told: &Told, physical_id: Option<&str>) {
    let Ok(last) = last(ctx, told) else {
        // Whoever needs it next says that it can't be read.
        return;
    };
    let found = last.and_then(|last| last.physical_id);
    if told.sight().is_none() || (found.is_some() && found.as_deref() != physical_id) {
        // A successor has it already.
        return;
    }
    let name = last_name(ctx, told);
    if told.delete.is_some() {
        return RECORDS.forget_as(ctx, &name);
    }
    // As above.
    let _ = RECORDS.remember_as(ctx, &name, &Last { physical_id: None });
}
