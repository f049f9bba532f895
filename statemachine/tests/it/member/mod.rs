//! Test fixtures: a state machine paired with its persisted rows, and a builder for resources.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    Blob, Command, CommandKind, Definition, Policy, Reference, SetResource, Stamp, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use anneal_statemachine::level::NEWEST;
use anneal_statemachine::outcome::Applied;
use anneal_statemachine::row::{RowKey, RowValue};
use std::collections::BTreeMap;

pub(crate) struct Member {
    pub(crate) machine: StateMachine,
    pub(crate) rows: BTreeMap<RowKey, RowValue>,
    index: u64,
}

impl Member {
    /// Returns a member of a new cluster, which has the newest feature level.
    pub(crate) fn new() -> Member {
        Member::at_level(NEWEST)
    }

    pub(crate) fn at_level(level: u32) -> Member {
        let mut member = Member {
            machine: StateMachine::new(),
            rows: BTreeMap::new(),
            index: 0,
        };
        member.apply(CommandKind::FeatureLevel { level });
        member
    }

    pub(crate) fn apply(&mut self, kind: CommandKind) -> Applied {
        self.index += 1;
        let command = Command {
            stamp: Stamp::default(),
            kind,
        };
        let applied = self.machine.apply(self.index, command);
        for change in applied.rows.clone() {
            match change.value {
                Some(value) => self.rows.insert(change.key, value),
                None => self.rows.remove(&change.key),
            };
        }
        applied
    }

    /// Simulates a restart by loading a new state machine from the rows.
    pub(crate) fn restarted(&self) -> Member {
        Member {
            machine: StateMachine::load(self.rows.clone()).expect("the rows should load"),
            rows: self.rows.clone(),
            index: self.index,
        }
    }
}

/// Builds a resource of type `thing`, optionally with a reference to another resource.
pub(crate) fn test_resource(name: &str, dependency: Option<&str>) -> SetResource {
    let body = format!("{name} upon {dependency:?}");
    let reference = |resource: &str| Reference {
        resource: resource.into(),
        attribute: None,
    };
    SetResource {
        name: name.into(),
        definition: Some(Definition {
            digest: definition_digest("thing", body.as_bytes()),
            type_name: "thing".into(),
            body: body.clone().into(),
            references: dependency.map(reference).into_iter().collect(),
            depends_on: Vec::new(),
            policy: Policy::default(),
            traits: TypeTraits {
                can_probe: true,
                ..TypeTraits::default()
            },
        }),
        fragment: Blob {
            digest: blob_digest(body.as_bytes()),
            bytes: body.into(),
        },
        parameters_used: Vec::new(),
    }
}
