//! Enumerates all pending work according to the reference model.

use anneal_statemachine::command::AssignWork;
use anneal_statemachine::id::Text;

use crate::reference::{Obstacle, Reference};

/// A piece of work, and what is in its way.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The work.
    pub work: AssignWork,
    /// What is in its way; nothing if it may start.
    pub obstacle: Option<Obstacle>,
    /// Its type.
    pub type_name: Text,
    /// Where it must be done.
    pub host: Option<Text>,
}

/// All work that there is, ready or not.
pub fn candidates(now: &Reference) -> Vec<Candidate> {
    let mut all = Vec::new();
    for id in now.resources.keys() {
        let Some((definition, _)) = now.goal(*id) else {
            continue;
        };
        let obstacle = now
            .make_obstacle(*id)
            .or_else(|| now.hosts_differ(*id).then_some(Obstacle::HostsDiffer));
        all.push(Candidate {
            work: AssignWork::Make {
                resource: *id,
                definition,
            },
            obstacle,
            type_name: now
                .definition(definition)
                .expect("it is desired")
                .type_name
                .clone(),
            host: now.host_for(*id),
        });
    }
    for (id, row) in &now.instances {
        let type_name = now
            .definition(row.definition)
            .expect("it was made from it")
            .type_name
            .clone();
        let host = row.host.clone().filter(|_| row.traits.host_bound);
        let host = now.told_on(*id).or(host);
        let base = Candidate {
            work: AssignWork::Look { instance: *id },
            obstacle: None,
            type_name,
            host,
        };
        all.push(Candidate {
            obstacle: now.look_obstacle(*id),
            ..base.clone()
        });
        let work = AssignWork::Delete { instance: *id };
        all.push(Candidate {
            work,
            obstacle: now.delete_obstacle(*id),
            ..base
        });
    }
    all
}
