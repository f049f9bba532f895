//! Shows which objects are deleted with an edited `delete` command.
//!
//! An engine takes the command from the resource's desired definition. A stack's deletion leaves no
//! definitions, so its plan carries those with an edit to the engine as planned results.

use std::collections::HashMap;

use crate::submission::{Compiler, ReceivedSubmission, StackReader as _, SubmitError};
use anneal_proto::v1;
use anneal_statemachine::{
    command::Definition,
    id::{InstanceId, Text},
    row::{ActionSet, InstanceRow},
};
use anneal_store::replica::Replica;
use bytes::Bytes;

use super::{effects::PlanEffects, planned_change::PlannedChange, planner::Planner};

const FOLLOWED: &str = "the object is deleted with the edited `delete` command";
const IGNORED: &str = "the object is deleted with the applied `delete` command, because the edited \
    one may name another object";

/// The definitions in which the template of a stack's deletion differs from the stack.
pub(super) type Edits = HashMap<Text, Definition>;

/// Compiles the template of a stack's deletion with the applied parameters. Returns `None` for any
/// other submission.
pub(super) fn compile(
    compiler: &Compiler,
    replica: &Replica,
    received: &ReceivedSubmission,
) -> Result<Option<Edits>, SubmitError> {
    if !received.edits_deletes() {
        return Ok(None);
    }
    let mut update = received.clone();
    update.header.set_verb(v1::Verb::Update);
    let set = compiler.prepare(&update, replica)?.difference.set;
    let definitions = set.into_iter().map(|it| Some((it.name, it.definition?)));
    Ok(Some(definitions.flatten().collect()))
}

impl Planner<'_> {
    /// Adds a reason to each change whose deletion an edit concerns. For a stack's deletion with
    /// `edits`, also returns those resources with the bodies of their definitions.
    pub(super) fn note_edited_deletes(
        &mut self,
        edits: Option<&Edits>,
        effects: &mut PlanEffects,
    ) -> Result<Vec<(Text, Bytes)>, SubmitError> {
        let mut planned = std::mem::take(&mut self.planned);
        let (mut noted, mut carried) = (Vec::new(), HashMap::new());
        let mut unproven = Vec::new();
        for (name, (change, type_name)) in &mut planned {
            let provider = self.registry().provider(type_name);
            if provider.is_none_or(|provider| provider.delete_editor().is_none()) {
                continue;
            }
            let (doomed, earlier) = self.doomed_instances(name, change);
            if doomed.iter().any(|(_, row)| row.consent.is_unproven) {
                unproven.push(name.clone());
            }
            if doomed.is_empty() {
                continue;
            }
            let declared = self.latest_definition(name, change, edits)?;
            let declared = declared.filter(|declared| declared.type_name == *type_name);
            let Some(body) = (declared.as_ref().map(|it| &it.body)).or(earlier.as_ref()) else {
                continue;
            };
            let follows_edit = self.follows_edit(type_name, body, declared.as_ref(), &doomed)?;
            // An ordinary replacement is expected to delete the old object in the old way.
            let is_notable = edits.is_some() || doomed.iter().any(|(_, row)| row.delete_begun);
            match follows_edit {
                Some(true) => change.add_reason(FOLLOWED),
                Some(false) if is_notable => change.add_reason(IGNORED),
                _ => {}
            }
            // The edit of an earlier, failed deletion must give way even to an unedited command.
            let is_carried = follows_edit == Some(true) || earlier.is_some();
            if edits.is_some() && (is_carried || follows_edit.is_some()) {
                noted.push((name.clone(), body.clone()));
                carried.extend(is_carried.then(|| (name.clone(), body.clone())));
            }
        }
        self.planned = planned;
        if !carried.is_empty() {
            carry_edits(carried, &unproven, effects);
        }
        Ok(noted)
    }

    /// Returns the instances that `change` deletes, and the body that an earlier deletion of the stack
    /// has left for them.
    fn doomed_instances(
        &self,
        name: &Text,
        change: &PlannedChange,
    ) -> (Vec<(InstanceId, InstanceRow)>, Option<Bytes>) {
        let deletes_current = matches!(change.action, "create" | "replace" | "delete");
        let found = self.replica().read(|state| {
            let id = state.resource_named(self.stack()?, self.stored_name(name))?;
            let resource = state.resource(id)?;
            let current = resource.current.filter(|_| deletes_current);
            let instances = (current.into_iter().chain(state.deposed(id)))
                .filter(|it| it.row.may_exist() && Some(it.id) != change.restored)
                .map(|it| (it.id, it.row.clone()));
            let earlier = resource
                .planned_result
                .filter(|_| resource.desired.is_none());
            Some((instances.collect(), earlier.cloned()))
        });
        found.unwrap_or_default()
    }

    fn latest_definition(
        &self,
        name: &Text,
        change: &PlannedChange,
        edits: Option<&Edits>,
    ) -> Result<Option<Definition>, SubmitError> {
        let edited = edits.and_then(|edits| edits.get(name));
        match edited.or_else(|| self.declared(name)) {
            Some(definition) => Ok(Some(definition.clone())),
            None if change.action == "delete" && edits.is_none() => Ok(None),
            None => self.desired_definition(name),
        }
    }

    /// Returns whether the deletion of any of `doomed` follows an edit in `body`, or `None` if no
    /// command is edited.
    fn follows_edit(
        &self,
        type_name: &str,
        body: &[u8],
        declared: Option<&Definition>,
        doomed: &[(InstanceId, InstanceRow)],
    ) -> Result<Option<bool>, SubmitError> {
        let provider = self.registry().provider(type_name);
        let editor = provider.as_ref().and_then(|it| it.delete_editor());
        let evaluated = self.evaluator.evaluate_partial(body, &self.values()).ok();
        let evaluated = evaluated.filter(|evaluated| evaluated.unknown.is_empty());
        let (Some(editor), Some(evaluated)) = (editor, evaluated) else {
            return Ok(None);
        };
        let mut follows_edit = None;
        for (id, row) in doomed {
            // An engine resolves only the references of the definition that it deletes.
            let known = self.replica().definition(row.definition)?.references;
            let mut references = declared.iter().flat_map(|it| &it.references);
            let is_resolved = references.all(|reference| known.contains(reference));
            let edited = editor.edit(&self.private(*id)?, row.tainted, &evaluated.properties);
            let follows = edited.and_then(|edited| edited.follows_edit);
            follows_edit = follows_edit.max(follows.map(|follows| follows && is_resolved));
        }
        Ok(follows_edit)
    }
}

/// Adds the edited `delete` commands in `carried` to the plan's items. `unproven` must be sorted.
fn carry_edits(mut carried: HashMap<Text, Bytes>, unproven: &[Text], effects: &mut PlanEffects) {
    effects.edits_deletes = true;
    for item in &mut effects.items {
        item.result = carried.remove(&item.name);
        // The deletion of the stack decides about such a leftover, and looks only at held ones.
        if unproven.binary_search(&item.name).is_ok() {
            item.actions = ActionSet::NONE;
        }
    }
}
