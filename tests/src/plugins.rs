//! Where members find the provider of Terraform that tests bring, and no other.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use tempfile::TempDir;

use crate::Variables;

/// A folder as Terraform lays it out, and the host directory of those who use it. Dropping it removes both, and whatever was started
/// from them ends soon after.
#[derive(Debug)]
pub struct Plugins {
    dir: TempDir,
}

impl Plugins {
    /// With this program as `anneal/rehearsal` 1.0.0.
    ///
    /// # Errors
    /// When it can't be written.
    pub fn with(program: &Path) -> io::Result<Self> {
        let dir = TempDir::with_prefix("anneal-plugins-")?;
        let platform = match std::env::consts::ARCH {
            "aarch64" => "linux_arm64",
            _ => "linux_amd64",
        };
        let versions = dir.path().join("registry.terraform.io/anneal/rehearsal");
        let place = versions.join("1.0.0").join(platform);
        fs::create_dir_all(&place)?;
        symlink(program, place.join("terraform-provider-rehearsal_v1.0.0"))?;
        // Nothing is looked for anywhere else, on no server either.
        let settings = format!(
            "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
            dir.path().display()
        );
        fs::write(dir.path().join("terraformrc"), settings)?;
        Ok(Self { dir })
    }

    /// Whether the provider carries out a call: the file of one begins with `k` until it has the answer.
    pub fn is_busy(&self) -> bool {
        let calls = fs::read_dir(self.dir.path().join("host/terraform/calls"));
        let mut calls = calls.into_iter().flatten().flatten();
        calls.any(|call| fs::read(call.path()).is_ok_and(|kept| kept.starts_with(b"k")))
    }

    /// By which members and commands find it.
    pub fn variables(&self) -> Variables {
        let variable = |name: &str, path: &str| {
            let path = self.dir.path().join(path);
            (name.to_owned(), path.display().to_string())
        };
        vec![
            variable("TF_CLI_CONFIG_FILE", "terraformrc"),
            variable("ANNEAL_HOST_DIR", "host"),
        ]
    }
}
