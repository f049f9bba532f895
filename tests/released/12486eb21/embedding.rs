//! Uses the settings that an embedded member of `12486eb21` added to those of `0912fdda`. The test
//! is that this file compiles. Never edit it to fix a compile error; fix the library.

use std::time::Duration;

use anneal_node::Config;

/// Sets every new field.
pub(crate) fn configure(config: &mut Config) {
    config.plugins_survive = true;
    config.takeover_after = Duration::from_secs(60);
}
