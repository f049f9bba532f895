//! Uses the settings that an embedded member of `0912fdda` added to those of `9944062c`. The test
//! is that this file compiles. Never edit it to fix a compile error; fix the library.

use anneal_node::{Config, dispatch::StackGate};

/// Sets every new field.
pub(crate) fn configure(config: &mut Config) {
    config.initial_members = vec!["127.0.0.1:7400".to_owned()];
    config.stack_gate = Some(StackGate::default().with_scans(false).with_engine(true));
    config.settings.heat_reports_drift = true;
}
