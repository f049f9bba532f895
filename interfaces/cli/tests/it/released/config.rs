//! Tests that the configuration keys of the latest release are still accepted, both in files and as
//! environment variables.

use std::fs;

use serde_json::Value;

use super::recording;
use crate::program::{CliOutput, command};

/// Prefixes of the groups of keys that must be set together.
const GROUPS: [&str; 2] = ["tls-", "backup-"];

/// Runs `anneal config check` and returns the source that it reports for `key`.
fn source_of(key: &str, file: &str, variable: Option<(String, &str)>) -> Result<String, String> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("anneal.toml");
    fs::write(&path, file).expect("a configuration file");
    let mut check = command();
    check.args(["config", "check", "-o", "json"]).arg(path);
    let result = CliOutput::from(check.envs(variable).output().expect("the binary starts"));
    // Ignore the exit code, because the command also validates any files that the values refer to.
    let listed: Vec<Value> = serde_json::from_str(&result.stdout).map_err(|_| result.stderr)?;
    let entry = listed.iter().find(|entry| entry["key"] == key);
    let source = entry.and_then(|entry| entry["source"].as_str());
    source.map(str::to_owned).ok_or("not listed".to_owned())
}

#[test]
fn every_released_configuration_key_is_accepted_in_a_file_and_as_a_variable() {
    let text = recording("config.toml");
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let settings: Vec<(&str, &str)> = lines.filter_map(|it| it.split_once(" = ")).collect();
    assert!(settings.len() > 30, "too few keys: {settings:?}");
    for &(key, value) in &settings {
        let group = GROUPS.iter().find(|prefix| key.starts_with(**prefix));
        let is_needed = |other: &str| {
            [key, "data-dir"].contains(&other) || group.is_some_and(|it| other.starts_with(it))
        };
        let needed = settings.iter().filter(|(other, _)| is_needed(other));
        let file: String = needed
            .map(|(key, value)| format!("{key} = {value}\n"))
            .collect();
        assert_eq!(source_of(key, &file, None).as_deref(), Ok("file"), "{key}");
        if !value.starts_with(['[', '{']) {
            let name = format!("ANNEAL_{}", key.replace('-', "_").to_uppercase());
            let source = source_of(key, &file, Some((name, value.trim_matches('"'))));
            assert_eq!(source.as_deref(), Ok("environment"), "{key}");
        }
    }
}
