//! Terraform's providers are installed and listed on this machine, without a member and without any server.

use std::fs;
use std::path::Path;

use crate::program::{Ended, command};
use tempfile::TempDir;

/// A home in which nothing is said, and a folder of providers in it.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        // Nothing but this: the usual settings end with the registry.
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

    fn put(&self, version: &str, platform: &str) {
        let top = "folder/registry.terraform.io/acme/box";
        let dir = self.path().join(top).join(version).join(platform);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("terraform-provider-box"), version).unwrap();
    }

    fn anneal(&self, arguments: &[&str]) -> Ended {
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

fn here() -> String {
    anneal_terraform::install::Platform::this().to_string()
}

#[test]
fn what_is_installed_is_listed() {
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

    home.put("1.0.0", &here());
    home.put("2.0.0", &here());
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
    let program = Path::new(installed["program"].as_str().unwrap());
    assert_eq!(fs::read_to_string(program).unwrap(), "2.0.0");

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
fn what_cannot_be_installed_is_told_with_what_to_do() {
    let home = Home::new();
    home.put("5.1.0", "plan9_mips");
    for (arguments, code, part) in [
        (
            &["acme/box", "--from", "folder"][..],
            1,
            "there is 5.1.0 for plan9_mips only",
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
        let ended = home.anneal(&[&["install"], arguments].concat());
        assert_eq!(ended.code, code, "{ended:?}");
        assert!(ended.stderr.contains(part), "{ended:?}");
    }
}
