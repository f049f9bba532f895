//! Sample commands for the golden tests. The samples cover the choice of `heal` at feature level 6.

use anneal_statemachine::{
    command::{Change, CommandKind, Difference, Settings, StackOptions},
    id::{RequestId, Revision},
};

use super::commands::change;
use super::settings;

pub(super) fn commands() -> Vec<(&'static str, CommandKind)> {
    let for_stack = change(Change::Update {
        base: Revision(4),
        difference: Difference {
            options: Some(StackOptions {
                recreates_missing: true,
                ..StackOptions::default()
            }),
            ..Difference::default()
        },
    });
    let for_heat_api = CommandKind::ClusterSettings {
        request: RequestId([7; 16]),
        settings: Settings {
            heat_recreates_missing: true,
            ..settings()
        },
    };
    vec![
        ("choose_heal", CommandKind::ChangeStack(for_stack)),
        ("choose_heal_for_heat_api", for_heat_api),
    ]
}
