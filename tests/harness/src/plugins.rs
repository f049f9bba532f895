//! A local plugin mirror that restricts members to the Terraform provider built for the tests.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use tempfile::TempDir;

use crate::Variables;

/// A temporary directory that holds a Terraform filesystem mirror and the members' host directory.
/// Both are removed on drop, and any plugins started from them exit shortly afterwards.
#[derive(Debug)]
pub struct Plugins {
    dir: TempDir,
}

impl Plugins {
    /// Creates a mirror that provides `program` as `anneal/rehearsal` 1.0.0.
    ///
    /// # Errors
    ///
    /// Returns an error if the files cannot be written.
    pub fn with(program: &Path) -> io::Result<Self> {
        let dir = TempDir::with_prefix("anneal-plugins-")?;
        let platform = match std::env::consts::ARCH {
            "aarch64" => "linux_arm64",
            _ => "linux_amd64",
        };
        let versions = dir.path().join("registry.terraform.io/anneal/rehearsal");
        let plugin_dir = versions.join("1.0.0").join(platform);
        fs::create_dir_all(&plugin_dir)?;
        symlink(
            program,
            plugin_dir.join("terraform-provider-rehearsal_v1.0.0"),
        )?;
        // Make the mirror the only installation method, so that no registry is contacted.
        let settings = format!(
            "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
            dir.path().display()
        );
        fs::write(dir.path().join("terraformrc"), settings)?;
        Ok(Self { dir })
    }

    /// Returns whether a Terraform provider call is in progress.
    ///
    /// Anneal keeps a file for each call under `terraform/calls` in the host directory. The file's
    /// first byte is `k` while the call is running, and changes when the response is stored.
    pub fn is_busy(&self) -> bool {
        let calls = fs::read_dir(self.dir.path().join("host/terraform/calls"));
        let mut calls = calls.into_iter().flatten().flatten();
        calls.any(|call| fs::read(call.path()).is_ok_and(|content| content.starts_with(b"k")))
    }

    /// Returns the environment variables that point members and the CLI at this mirror.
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
