//! Tests the order and the textual form of roles, grants and request ids.

use anneal_statemachine::access::{Grant, Role};
use anneal_statemachine::id::RequestId;

#[test]
fn roles_are_ordered_and_round_trip_through_names() {
    assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
    assert!(Role::ALL.is_sorted());
    for role in Role::ALL {
        assert_eq!(Role::from_name(role.as_str()), Some(role));
    }
    assert_eq!(Role::from_name("Admin"), None);
}

#[test]
fn grant_displays_role_and_namespace() {
    let role = Role::Operator;
    let everywhere = Grant {
        role,
        namespace: None,
    };
    let web = Grant {
        role,
        namespace: Some("web".into()),
    };
    assert_eq!(everywhere.to_string(), "operator");
    assert_eq!(web.to_string(), "operator/web");
}

#[test]
fn request_ids_expose_and_sort_by_creation_time() {
    let early = RequestId([
        0x01, 0x8b, 0xcf, 0xe5, 0x68, 0, 0x70, 0xff, 0, 0, 0, 0, 0, 0, 0, 9,
    ]);
    let late = RequestId([
        0x01, 0x8b, 0xcf, 0xe5, 0x68, 1, 0x70, 0, 0, 0, 0, 0, 0, 0, 0, 1,
    ]);
    assert_eq!(early.wall_ms(), 0x018b_cfe5_6800);
    assert!(early < late);
    assert_eq!(early.to_string(), "018bcfe5-6800-70ff-0000-000000000009");
}
