//! Logging macros that give all events of a member a target that starts with `anneal_node`.
//!
//! Operators select events with filters such as `ANNEAL_LOG=anneal_node::dispatch=debug`, which
//! must not depend on how the code is divided into crates. The macros therefore replace the crate
//! name in the default target: an event in `anneal_runtime::dispatch` has the target
//! `anneal_node::dispatch`. A leading `target: "…"` argument overrides the target.
//!
//! The subcrates of `anneal-node` do not depend on `tracing`, so they cannot bypass the macros.

pub use tracing;

const ROOT: &[u8] = b"anneal_node";

/// Returns `module_path` without its crate name.
const fn within_crate(module_path: &str) -> &[u8] {
    let mut rest = module_path.as_bytes();
    while let [first, tail @ ..] = rest {
        if *first == b':' {
            break;
        }
        rest = tail;
    }
    rest
}

/// Returns the length in bytes of a module's log target, which is `module_path` with the crate name
/// replaced by `anneal_node`.
pub const fn target_len(module_path: &str) -> usize {
    ROOT.len() + within_crate(module_path).len()
}

/// Returns a module's log target: `module_path` with the crate name replaced by `anneal_node`. `N`
/// must be [`target_len`] of the same path.
pub const fn target_bytes<const N: usize>(module_path: &str) -> [u8; N] {
    let mut target = [0; N];
    let (root, rest) = target.split_at_mut(ROOT.len());
    root.copy_from_slice(ROOT);
    rest.copy_from_slice(within_crate(module_path));
    target
}

/// Converts the result of [`target_bytes`] to a string.
pub const fn target_str(bytes: &[u8]) -> &str {
    match str::from_utf8(bytes) {
        Ok(target) => target,
        Err(_) => panic!("a module path is UTF-8"),
    }
}

/// Expands to a constant log target: the calling module's path, with the crate name replaced by
/// `anneal_node`.
#[doc(hidden)]
#[macro_export]
macro_rules! target {
    () => {{
        const LEN: usize = $crate::log::target_len(module_path!());
        const TARGET: &str =
            $crate::log::target_str(&$crate::log::target_bytes::<LEN>(module_path!()));
        TARGET
    }};
}

#[doc(hidden)]
#[macro_export]
macro_rules! event {
    ($level:ident, target: $target:expr, $($event:tt)+) => {
        $crate::log::tracing::event!(target: $target, $crate::log::tracing::Level::$level, $($event)+)
    };
    ($level:ident, $($event:tt)+) => {
        $crate::event!($level, target: $crate::target!(), $($event)+)
    };
}

/// Logs like `tracing::debug!`, but replaces the crate name in the log target with `anneal_node`.
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { $crate::event!(DEBUG, $($event)+) };
}

/// Logs like `tracing::info!`, but replaces the crate name in the log target with `anneal_node`.
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { $crate::event!(INFO, $($event)+) };
}

/// Logs like `tracing::warn!`, but replaces the crate name in the log target with `anneal_node`.
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { $crate::event!(WARN, $($event)+) };
}

/// Logs like `tracing::error!`, but replaces the crate name in the log target with `anneal_node`.
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { $crate::event!(ERROR, $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_replaces_the_crate_name() {
        assert_eq!(crate::target!(), "anneal_node::log::tests");
    }

    #[test]
    fn target_of_a_crate_root_is_anneal_node() {
        const LEN: usize = target_len("anneal_store");
        assert_eq!(
            target_str(&target_bytes::<LEN>("anneal_store")),
            "anneal_node"
        );
    }
}
