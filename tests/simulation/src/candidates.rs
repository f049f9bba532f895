//! Lists the actions that could be assigned to engines. The list is computed from the simulation's
//! reference model, not by the state machine under test.

use anneal_statemachine::command::AssignWork;
use anneal_statemachine::id::Text;

use crate::reference::{Obstacle, ReferenceModel};

/// An action that the simulated leader could assign to an engine, unless `obstacle` blocks the
/// action.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub work: AssignWork,
    /// The reason why the work is blocked, or `None` if the work may start.
    pub obstacle: Option<Obstacle>,
    pub type_name: Text,
    /// The host on which the work must run, if any.
    pub host: Option<Text>,
}

/// Lists every action that could be assigned to an engine. Blocked actions are included, with their
/// `obstacle` set.
pub fn candidates(model: &ReferenceModel) -> Vec<Candidate> {
    let mut all = Vec::new();
    for id in model.resources.keys() {
        let Some((definition, _)) = model.target_definition(*id) else {
            continue;
        };
        let obstacle = model
            .apply_obstacle(*id)
            .or_else(|| model.hosts_differ(*id).then_some(Obstacle::HostsDiffer));
        all.push(Candidate {
            work: AssignWork::Apply {
                resource: *id,
                definition,
            },
            obstacle,
            type_name: model
                .definition(definition)
                .expect("the desired definition should exist")
                .type_name
                .clone(),
            host: model.host_for(*id),
        });
    }
    for (id, row) in &model.instances {
        let type_name = model
            .definition(row.definition)
            .expect("the instance's definition should exist")
            .type_name
            .clone();
        let host = row.host.clone().filter(|_| row.traits.host_bound);
        let host = model.pinned_host(*id).or(host);
        let base = Candidate {
            work: AssignWork::Probe { instance: *id },
            obstacle: None,
            type_name,
            host,
        };
        all.push(Candidate {
            obstacle: model.probe_obstacle(*id),
            ..base.clone()
        });
        let work = AssignWork::Delete { instance: *id };
        all.push(Candidate {
            work,
            obstacle: model.delete_obstacle(*id),
            ..base
        });
    }
    all
}
