//! Tests what the replay of an old log stores, where a story cannot show it.

use anneal_statemachine::command::{Change, ChangeStack, CommandKind, Consent, Difference};
use anneal_statemachine::id::RequestId;
use anneal_statemachine::message::{Message, stored::StoredMessage};

use crate::member::{Member, test_resource};

fn create() -> CommandKind {
    let difference = Difference {
        set: vec![test_resource("a", None)],
        ..Difference::new(Consent::Submission)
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
fn events_store_a_code_from_level_3_and_a_sentence_before() {
    let message = Message::Revised {
        revision: 1,
        author: None,
    };
    for (level, stored) in [
        (2, StoredMessage::Sentence("revision 1".into())),
        (3, StoredMessage::Coded(message.clone())),
    ] {
        let events = Member::at_level(level).apply(create()).events;
        assert_eq!(events[0].message, stored);
        assert_eq!(events[0].message(), message);
    }
}
