//! The systems that programs are built for, as Terraform names them.

use std::fmt;

/// An operating system and an architecture, written `linux_amd64`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Platform {
    /// As Go calls it, `linux`.
    pub os: String,
    /// As Go calls it, `amd64`.
    pub arch: String,
}

impl Platform {
    /// The one that this process runs on.
    pub fn this() -> Self {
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

    /// Reads `OS_ARCH`.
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
