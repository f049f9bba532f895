//! Target platforms, using Terraform's names.

use std::fmt;

/// An operating system and CPU architecture, displayed as `linux_amd64`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Platform {
    /// The operating system as Go names it, such as `linux`.
    pub os: String,
    /// The architecture as Go names it, such as `amd64`.
    pub arch: String,
}

impl Platform {
    /// Returns the platform of the current process.
    pub fn current() -> Self {
        let os = match std::env::consts::OS {
            "macos" => "darwin",
            other => other,
        };
        let arch = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            "x86" => "386",
            other => other,
        };
        Self {
            os: os.to_owned(),
            arch: arch.to_owned(),
        }
    }

    /// Parses `OS_ARCH`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (os, arch) = text.split_once('_')?;
        let is_word =
            |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric());
        (is_word(os) && is_word(arch)).then(|| Self {
            os: os.to_owned(),
            arch: arch.to_owned(),
        })
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.os, self.arch)
    }
}
