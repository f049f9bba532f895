//! The resources of one level: a stack's own, or those of a nested template or group. What stands for others is among them, also where
//! it is nothing by itself.

use anneal_planner::submit::{Refused, Stored as _, read_fragment};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, ResourceId, StackId, Text},
    message::Message,
    row::{LastAction, ReportedDrift},
    view::Phase,
};
use anneal_store::replica::Rows;
use tonic::Status;

use super::{
    Api,
    coded::{coded, resource_reason, set_failure},
    resource::{Detail, Seen, see, words_about},
    token::{self, ResourcePage},
    whole::of_others,
};
use crate::status::{refused, storage};

/// Resources read under one lock.
const AT_ONCE: usize = 50;
/// Resources below one that are looked at to say how it is.
const LOOKED_AT: usize = 1000;
/// After every name that begins with what stands before it.
const LAST: char = '\u{10ffff}';

/// What there is under one name of a level.
struct Found {
    name: Text,
    /// After this come the next ones.
    last: Text,
    /// Its own row, if it has one that is listed.
    seen: Option<Seen>,
    /// What the template says of it.
    fragment: Option<Digest>,
    /// Those below it; `None`: there are none.
    below: Option<Below>,
    /// It came with the newest revision, as did all below it.
    is_new: bool,
    /// What was last done to the stack.
    action: Option<LastAction>,
}

/// The resources below one, as far as a look at the first ones tells.
struct Below {
    /// How they are together.
    phase: Phase,
    /// The first that has failed, with its current instance.
    failed: Option<(Text, ResourceId, Option<InstanceId>)>,
    are_new: bool,
    /// Every managed object is marked unhealthy, as after a mark on the enclosing resource.
    are_marked: bool,
    /// At least one object is marked unhealthy.
    has_mark: bool,
    /// When the first of their objects was made, and the last one changed. Seconds; 0: there are none.
    made_s: u32,
    updated_s: u32,
}

impl Api {
    /// A page of what is directly below `path`, which is empty or ends with `/`.
    pub(super) fn level(
        &self,
        stack: StackId,
        path: &str,
        message: &v1::ListResourcesRequest,
        detail: Detail,
    ) -> Result<v1::ListResourcesReply, Status> {
        let mut after = token::read::<1>(&message.page_token)?.map(|[after]| Text::from(after));
        let mut page = ResourcePage::new(message.page_size);
        loop {
            // Only the rows of the same moment tell which ids are secret.
            after = self.replica.read_then(
                |state| some(state, stack, path, after.as_ref(), detail),
                |found, rows| {
                    let mut last = None;
                    for found in found {
                        let last = last.insert(found.last.clone());
                        if let Some(resource) = self.shown(found, rows, detail)?
                            && !page.has_room_after(resource, last)
                        {
                            return Ok(None);
                        }
                    }
                    Ok::<_, Status>(last)
                },
            )?;
            if after.is_none() {
                return Ok(page.reply);
            }
        }
    }

    /// `None`: it is not there, since its condition is false.
    fn shown(
        &self,
        found: Found,
        rows: &Rows<'_>,
        detail: Detail,
    ) -> Result<Option<v1::Resource>, Status> {
        let is_of_others = |resource: &v1::Resource| resource.r#type == NESTED;
        let phase = found.below.as_ref().map_or(Phase::Settled, |it| it.phase);
        let mut resource = match found.seen {
            Some(seen) => {
                let complete = seen.complete(&self.replica, rows, &self.registry, detail);
                complete.map_err(storage)?
            }
            None => v1::Resource {
                name: found.name.to_string(),
                phase: phase.word().to_owned(),
                ..Default::default()
            },
        };
        if let (Some(fragment), true) = (found.fragment, detail.edges) {
            self.describe(fragment, &mut resource).map_err(refused)?;
        }
        if !resource.r#type.is_empty() && !is_of_others(&resource) {
            return Ok(Some(resource));
        }
        if let Some(fragment) = found.fragment {
            let fragment = self.replica.blob(fragment).map_err(refused)?;
            let fragment = read_fragment(&fragment).map_err(refused)?;
            resource.r#type = said(&fragment.text, "type");
            resource.nests = fragment.nests;
        }
        resource.nests |= found.below.is_some();
        let (action, status) = of_others(found.action, phase, found.is_new);
        (resource.last_action, resource.last_action_status) = (action.into(), status.into());
        if let Some(below) = &found.below {
            resource.created_ms = u64::from(below.made_s) * 1000;
            resource.updated_ms = u64::from(below.updated_s) * 1000;
            if below.has_mark && below.are_marked {
                (resource.last_action, resource.last_action_status) =
                    ("check".into(), "failed".into());
                resource.reason_details = vec![coded(&Message::ReplacementDeferred)];
                resource.reason = resource_reason(&resource.reason_details);
            }
        }
        if let Some((name, id, current)) = found.below.and_then(|below| below.failed) {
            let words = words_about(rows, id, current).map_err(storage)?;
            resource.failed = name.to_string();
            set_failure(&mut resource, words.as_ref());
        }
        Ok(Some(resource).filter(|resource| resource.nests))
    }

    /// Adds what the template says of a resource.
    pub(super) fn describe(
        &self,
        fragment: Digest,
        resource: &mut v1::Resource,
    ) -> Result<(), Refused> {
        let fragment = read_fragment(&self.replica.blob(fragment)?)?;
        resource.description = said(&fragment.text, "description");
        resource.declared_type = said(&fragment.text, "type");
        Ok(())
    }
}

/// What the template says of a resource under a key.
fn said(text: &str, key: &str) -> String {
    let text: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    text[key].as_str().unwrap_or_default().to_owned()
}

/// The type of what stands for others that something refers to.
const NESTED: &str = "Anneal::Nested";

/// The next ones after a name of the level, in the order of names.
fn some(
    state: &StateMachine,
    stack: StackId,
    path: &str,
    after: Option<&Text>,
    detail: Detail,
) -> Vec<Found> {
    let mut found: Vec<Found> = Vec::new();
    let mut after = after
        .cloned()
        .or_else(|| (!path.is_empty()).then(|| path.into()));
    while found.len() < AT_ONCE {
        let there = state.resources_after(stack, after.as_ref()).next();
        let there = there.and_then(|id| Some(state.resource(id)?.name.clone()));
        let declared = state
            .declared_after(stack, after.as_ref())
            .find(|(_, desired)| desired.is_some())
            .map(|(name, _)| name.clone());
        let Some(name) = there.into_iter().chain(declared).min() else {
            break;
        };
        let Some(rest) = name.strip_prefix(path) else {
            break;
        };
        let (name, last) = match rest.split_once('/') {
            None => (name.clone(), name.clone()),
            Some(("", _)) => {
                // Inside there is one that only the cluster knows.
                after = Some(Text::from(format!("{path}/{LAST}")));
                continue;
            }
            Some((own, _)) => {
                let own = Text::from(format!("{path}{own}"));
                let last = Text::from(format!("{own}/{LAST}"));
                let is_known = state.resource_named(stack, &own).is_some()
                    || state.declared(stack, &own).is_some();
                if is_known {
                    // It came before.
                    after = Some(last);
                    continue;
                }
                (own, last)
            }
        };
        let id = state.resource_named(stack, &name);
        let below = below(state, stack, &name);
        found.push(Found {
            is_new: match &below {
                Some(below) => below.are_new,
                None => state.is_new(stack, &name),
            },
            action: state.last_action(stack),
            seen: id.and_then(|id| see(state, id, detail)),
            fragment: state.declared(stack, &name).map(|desired| desired.fragment),
            below,
            name,
            last: last.clone(),
        });
        after = Some(last);
    }
    found
}

fn below(state: &StateMachine, stack: StackId, name: &str) -> Option<Below> {
    let path = Text::from(format!("{name}/"));
    let resources = state.resources_after(stack, Some(&path)).take(LOOKED_AT);
    let resources = resources
        .filter_map(|id| state.resource(id))
        .take_while(|resource| resource.name.starts_with(&*path));
    let mut found: Option<Below> = None;
    for resource in resources {
        let Some(phase) = resource.phase else {
            continue;
        };
        let below = found.get_or_insert(Below {
            phase,
            failed: None,
            are_new: true,
            are_marked: true,
            has_mark: false,
            made_s: 0,
            updated_s: 0,
        });
        if rank(phase) > rank(below.phase) {
            below.phase = phase;
        }
        if phase == Phase::Failed && below.failed.is_none() {
            let current = resource.current.as_ref().map(|current| current.id);
            below.failed = Some((resource.name.clone(), resource.id, current));
        }
        below.are_new &= state.is_new(stack, resource.name);
        let row = resource.current.as_ref().map(|current| current.row);
        below.are_marked &= row.is_some_and(|row| {
            row.drift == Some(ReportedDrift::Marked) || row.traits.is_reference()
        });
        below.has_mark |= row.is_some_and(|row| row.drift == Some(ReportedDrift::Marked));
        if let Some(row) = row.filter(|row| row.made_s > 0) {
            below.made_s = match below.made_s {
                0 => row.made_s,
                made_s => made_s.min(row.made_s),
            };
            below.updated_s = below.updated_s.max(row.made_s).max(row.updated_s);
        }
    }
    // What outlives the time that its stack has is given up.
    if let Some(below) = found.as_mut().filter(|it| it.phase == Phase::InFlight)
        && state.is_timed_out(stack)
    {
        below.phase = Phase::Failed;
    }
    found
}

/// What says most of a whole.
fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Settled => 0,
        Phase::Unwanted => 1,
        Phase::Waiting => 2,
        Phase::Ready => 3,
        Phase::InFlight => 4,
        Phase::OnHold => 5,
        Phase::Failed => 6,
    }
}
