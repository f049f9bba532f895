//! The version of the language, and constraints on versions.

pub use anneal_tf_value::version::VersionConstraints;
use semver::Version;

/// The version of OpenTofu whose language is implemented. A module's constraints on OpenTofu's
/// version must allow it.
pub const LANGUAGE_VERSION: Version = Version::new(1, 12, 6);
