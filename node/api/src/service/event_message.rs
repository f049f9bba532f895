//! Converts events to protocol messages.

use std::collections::HashMap;

use anneal_changes::submission::is_by_cluster;
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_provider_core::shown_id;
use anneal_statemachine::StateMachine;
use anneal_statemachine::event::{Event, EventKind};
use anneal_statemachine::id::{StackId, Text};
use anneal_statemachine::message::Message;
use anneal_statemachine::row::{RevisionRow, RowKey, RowValue};
use anneal_store::replica::Rows;

use super::coded::coded;
use super::external_reference;
use super::resource::is_secret_id;
use super::stack::action_status_str;

/// Maps stack ids to their namespace and name, so that events can be labelled even after the stack
/// is deleted.
#[derive(Default)]
pub(crate) struct StackNames(HashMap<StackId, (Text, Text)>);

impl StackNames {
    /// Reads the current names of the given stacks.
    pub(crate) fn read_current(
        state: &StateMachine,
        ids: impl IntoIterator<Item = StackId>,
    ) -> Self {
        let names = |id| {
            let row = state.stack(id)?.row;
            Some((id, (row.namespace.clone(), row.name.clone())))
        };
        Self(ids.into_iter().filter_map(names).collect())
    }

    /// Returns the namespace and name of a stack, if known.
    pub(crate) fn get(&self, id: StackId) -> Option<&(Text, Text)> {
        self.0.get(&id)
    }

    /// Records a stack's namespace and name, unless they are already known.
    pub(crate) fn record(&mut self, id: StackId, names: &(Text, Text)) {
        self.0.entry(id).or_insert_with(|| names.clone());
    }

    pub(crate) fn merge(&mut self, others: Self) {
        self.0.extend(others.0);
    }
}

/// Converts an event to its protocol message. Revision details are read from the revision's row.
///
/// # Errors
///
/// Returns an error if a row cannot be read.
pub(crate) fn event_to_proto(
    event: &Event,
    (namespace, stack): &(Text, Text),
    rows: &Rows<'_>,
) -> std::io::Result<v1::Event> {
    let resource = event.resource.as_ref();
    let revision_info = revision_row(event, rows)?;
    let by = revision_info
        .as_ref()
        .and_then(|revision_info| revision_info.author.as_deref());
    let back_to = revision_info
        .as_ref()
        .and_then(|revision_info| revision_info.rollback_to);
    let action = event.action;
    let (kind, message) = if external_reference::is_reference_creation(event, rows)? {
        (external_reference::KIND, Message::ExternalObjectFound)
    } else {
        (event.kind.word(), event.message())
    };
    let v1::CodedMessage {
        code,
        arguments,
        text,
    } = coded(&message);
    Ok(v1::Event {
        index: event.index,
        sequence: event.ordinal,
        time_ms: event.wall_ms,
        namespace: namespace.to_string(),
        stack: stack.to_string(),
        resource: resource
            .map(|(_, name)| name.to_string())
            .unwrap_or_default(),
        kind: kind.to_owned(),
        text,
        code,
        arguments,
        stack_id: event.stack.map_or(0, |id| id.0),
        revision: event.revision.0,
        back_to: back_to.map_or(0, |revision| revision.0),
        goes_on: back_to.is_none() && by.is_some_and(is_by_cluster),
        action: action.map_or("", |(action, _)| action.as_str()).to_owned(),
        action_status: action
            .map_or("", |(_, end)| action_status_str(end))
            .to_owned(),
        physical_id: String::new(),
        instance: event.instance.map_or(0, |id| id.0),
        begun_index: event.action_start.map_or(0, |begun| begun.index),
        begun_ms: event.action_start.map_or(0, |begun| begun.wall_ms),
        nests: false,
    })
}

/// Returns the physical id recorded in the event, falling back to the instance's current physical
/// id.
///
/// If `is_hiding` is set, secret ids are masked. The id of a deleted instance is masked too,
/// because there is no longer a record of whether it was secret.
pub(super) fn physical_id(
    event: &Event,
    rows: &Rows<'_>,
    is_hiding: bool,
) -> std::io::Result<String> {
    let Some(instance) = event.instance else {
        return Ok(String::new());
    };
    let row = if event.physical_id.is_none() || is_hiding {
        rows.get(&RowKey::Instance(instance))?
    } else {
        None
    };
    let current_id = match &row {
        Some(RowValue::Instance(row)) => row.physical_id.as_ref(),
        _ => None,
    };
    let Some(id) = event.physical_id.as_ref().or(current_id) else {
        return Ok(String::new());
    };
    Ok(
        if is_hiding && (row.is_none() || is_secret_id(rows, instance, id)?) {
            MASK.to_owned()
        } else {
            shown_id(id).to_owned()
        },
    )
}

/// Returns the revision row for an event that announces a new revision.
fn revision_row(event: &Event, rows: &Rows<'_>) -> std::io::Result<Option<Box<RevisionRow>>> {
    let (Some(stack), EventKind::Revised) = (event.stack, event.kind) else {
        return Ok(None);
    };
    Ok(match rows.get(&RowKey::Revision(stack, event.revision))? {
        Some(RowValue::Revision(row)) => Some(row),
        _ => None,
    })
}
