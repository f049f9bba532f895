//! Tests for installing and listing Terraform providers locally, without a member or a registry.

use std::fs;
use std::path::Path;

use crate::program::{CliOutput, command};
use tempfile::TempDir;

/// A temporary home directory with an empty Terraform CLI configuration and a local provider
/// mirror.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        // Keep the test away from the public Terraform registry. An empty `provider_installation`
        // block disables the default installation methods, which would fall back to that registry.
        fs::write(
            home.path().join("settings.tfrc"),
            "provider_installation {}",
        )
        .unwrap();
        home
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn add_to_mirror(&self, version: &str, platform: &str) {
        let provider_dir = "folder/registry.terraform.io/acme/box";
        let dir = self.path().join(provider_dir).join(version).join(platform);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("terraform-provider-box"), version).unwrap();
    }

    fn anneal(&self, arguments: &[&str]) -> CliOutput {
        let output = command()
            .current_dir(self.path())
            .env("HOME", self.path())
            .env("ANNEAL_HOST_DIR", self.path().join("host"))
            .env("TF_CLI_CONFIG_FILE", self.path().join("settings.tfrc"))
            .env_remove("TF_PLUGIN_CACHE_DIR")
            .args(["provider"])
            .args(arguments)
            .output();
        output.unwrap().into()
    }
}

fn current_platform() -> String {
    anneal_terraform::install::Platform::current().to_string()
}

#[test]
fn installed_providers_are_listed() {
    let home = Home::new();
    let none = home.anneal(&["list", "--installed"]);
    assert_eq!(none.code, 0, "{none:?}");
    assert!(
        none.stdout.contains("no providers are installed"),
        "{none:?}"
    );
    assert_eq!(
        home.anneal(&["list", "--installed", "-o", "json"])
            .stdout
            .trim(),
        "[]"
    );

    home.add_to_mirror("1.0.0", &current_platform());
    home.add_to_mirror("2.0.0", &current_platform());
    let installed = home.anneal(&["install", "acme/box@~> 1.0", "--from", "folder"]);
    assert_eq!(installed.code, 0, "{installed:?}");
    assert!(
        installed
            .stdout
            .starts_with("installed registry.terraform.io/acme/box 1.0.0: ")
    );
    let installed = home.anneal(&["install", "acme/box", "--from", "folder", "-o", "json"]);
    let installed: serde_json::Value = serde_json::from_str(&installed.stdout).unwrap();
    assert_eq!(installed["version"], "2.0.0");
    let binary = Path::new(installed["program"].as_str().unwrap());
    assert_eq!(fs::read_to_string(binary).unwrap(), "2.0.0");

    let listed = home.anneal(&["list", "--installed", "-o", "json"]);
    let listed: Vec<serde_json::Value> = serde_json::from_str(&listed.stdout).unwrap();
    assert_eq!(listed.len(), 2);
    assert_eq!(listed[1], installed);
    let listed = home.anneal(&["list", "--installed"]).stdout;
    assert!(
        listed.contains("registry.terraform.io/acme/box  1.0.0"),
        "{listed}"
    );
}

#[test]
fn failed_install_reports_cause_and_remedy() {
    let home = Home::new();
    home.add_to_mirror("5.1.0", "plan9_mips");
    for (arguments, code, expected) in [
        (
            &["acme/box", "--from", "folder"][..],
            1,
            "5.1.0 is available only for plan9_mips",
        ),
        (
            &["acme/bux", "--from", "folder"],
            1,
            "did you mean registry.terraform.io/acme/box?",
        ),
        (&["acme/box"], 1, "--from DIR|URL"),
        (
            &["acme/box", "--from", "http://example.com/"],
            2,
            "https://",
        ),
        (&["a/b/c/d"], 2, "more than three parts"),
        (&["aws@v5"], 2, "write 5"),
    ] {
        let result = home.anneal(&[&["install"], arguments].concat());
        assert_eq!(result.code, code, "{result:?}");
        assert!(result.stderr.contains(expected), "{result:?}");
    }
}
