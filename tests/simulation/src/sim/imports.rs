//! People who have resources take over objects that somebody else has made. It must not know what comes of it.

use anneal_statemachine::command::{CommandKind, Existing, Import};
use anneal_statemachine::id::{ResourceId, Subject};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::Observed;

use crate::dice::Dice;
use crate::engines::kind_of;
use crate::laws::{Broken, broken};
use crate::reference::Reference;
use crate::sim::Sim;
use crate::world::Content;

impl Sim {
    /// An object is there, and a resource without one is to have it; now and then it is not there at all.
    pub fn import_something(&mut self, dice: &mut Dice) -> Result<(), Broken> {
        let now = self.reference();
        let open: Vec<ResourceId> = now
            .resources
            .keys()
            .filter(|id| now.wanted(**id) && may_lack_object(&now, **id))
            .copied()
            .collect();
        let Some(id) = dice.pick(&open).copied() else {
            return Ok(());
        };
        let row = now.resources[&id];
        let (stack, resource) = (row.stack, row.name.clone());
        let goal = now.goal(id).and_then(|(digest, _)| now.definition(digest));
        let definition = goal.expect("it is wanted");
        let kind = kind_of(&self.world, &definition.type_name);
        let powers = self.world.kinds[kind].clone();
        let blueprint = self.users.newest(stack, &now);
        let name = blueprint.get(&*resource).and_then(|it| it.name.clone());
        let hosts: Vec<String> = self.engines.iter().map(|it| it.host.clone()).collect();
        let host = dice.pick(&hosts).cloned().filter(|_| powers.host_bound);
        let content = Content {
            plain: dice.below(1_000),
            own: dice.below(6),
            shape: dice.below(3),
            name: name.filter(|_| powers.names),
        };
        let placed = match dice.percent(90) && !powers.derived {
            true => self.world.place(kind, host, content),
            false => Some("nothing".to_owned()),
        };
        let Some(physical_id) = placed else {
            return Ok(());
        };
        let request = self.next_request();
        self.coverage.note("an import is asked for");
        let object = Existing {
            physical_id: physical_id.into(),
            ..Existing::default()
        };
        let items = vec![Import { resource, object }];
        self.propose(CommandKind::Import {
            request,
            stack,
            items,
        })?;
        Ok(())
    }

    /// What can't be taken over is made after all. True if anything was done.
    pub fn give_up_imports(&mut self) -> Result<bool, Broken> {
        let now = self.reference();
        let failed = |id: &ResourceId| {
            let trouble = now.trouble(Subject::Resource(*id));
            trouble.is_some_and(|trouble| trouble.failed)
        };
        let given_up: Vec<_> = now
            .resources
            .iter()
            .filter(|(id, row)| row.import.is_some() && failed(id) && !has_object(&now, **id))
            .map(|(_, row)| (row.stack, row.name.clone()))
            .collect();
        let any = !given_up.is_empty();
        for (stack, resource) in given_up {
            let request = self.next_request();
            let kind = CommandKind::Resolve {
                request,
                stack,
                resource,
                instance: None,
                physical_id: None,
            };
            if let Outcome::Rejected(reason) = self.propose(kind)? {
                return broken("a person's word is taken", reason.to_string());
            }
        }
        Ok(any)
    }
}

/// Whoever has to say what there is, because nobody can look, must not be wrong.
fn may_lack_object(now: &Reference<'_>, id: ResourceId) -> bool {
    let in_doubt = now.current.get(&id).is_some_and(|current| {
        now.instances[current].observed == Observed::Unknown && !now.waits_for_person(*current)
    });
    in_doubt || !has_object(now, id)
}

fn has_object(now: &Reference<'_>, id: ResourceId) -> bool {
    let current = now.current.get(&id);
    current.is_some_and(|current| now.instances[current].observed != Observed::Absent)
}
