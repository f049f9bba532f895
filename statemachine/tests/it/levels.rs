//! Tests how commands and events are reduced to what an earlier feature level supports.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    Blob, Change, ChangeStack, Command, CommandKind, Definition, Difference, Policy,
    ReplacementPolicy, SetResource, TypeTraits,
};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::RequestId;
use anneal_statemachine::message::{Message, stored::StoredMessage};

fn create(replacement: ReplacementPolicy, replace_only: bool) -> CommandKind {
    let definition = Definition {
        digest: Digest::default(),
        type_name: "T".into(),
        body: Default::default(),
        references: Vec::new(),
        depends_on: Vec::new(),
        policy: Policy {
            replacement,
            ..Policy::default()
        },
        traits: TypeTraits {
            replace_only,
            ..TypeTraits::default()
        },
    };
    let fragment = Blob {
        digest: Digest::default(),
        bytes: Default::default(),
    };
    let set = SetResource {
        name: "a".into(),
        definition: Some(definition),
        fragment,
        parameters_used: Vec::new(),
    };
    let difference = Difference {
        set: vec![set],
        ..Difference::default()
    };
    CommandKind::ChangeStack(ChangeStack {
        request: RequestId([0; 16]),
        namespace: "default".into(),
        name: "s".into(),
        author: None,
        change: Change::Create { difference },
        credentials: None,
    })
}

#[test]
fn replace_only_trait_is_cleared_at_level_0() {
    let replace_only = |value| create(ReplacementPolicy::ByType, value);
    assert_eq!(replace_only(true).at_level(1), replace_only(true));
    assert_eq!(replace_only(true).at_level(0), replace_only(false));
}

#[test]
fn create_first_policy_is_downgraded_at_level_0() {
    let chosen = create(ReplacementPolicy::CreateFirst, false);
    assert_eq!(chosen.clone().at_level(1), chosen);
    assert_eq!(chosen.at_level(0), create(ReplacementPolicy::ByType, false));
    let other = create(ReplacementPolicy::DeleteFirst, false);
    assert_eq!(other.clone().at_level(0), other);
}

#[test]
fn events_store_a_code_from_level_3_and_a_sentence_before() {
    let message = Message::Revised {
        revision: 1,
        author: None,
    };
    for (level, stored) in [
        (2, StoredMessage::Sentence("revision 1".into())),
        (3, StoredMessage::Coded(message.clone())),
    ] {
        let mut machine = StateMachine::new();
        let stamp = Default::default();
        let mut apply = |index, kind| machine.apply(index, Command { stamp, kind });
        apply(1, CommandKind::FeatureLevel { level });
        let events = apply(2, create(ReplacementPolicy::ByType, false)).events;
        assert_eq!(events[0].message, stored);
        assert_eq!(events[0].message(), message);
    }
}
