//! Tests the credentials files and Terraform CLI configuration that are read on the host.

use std::fs;

use anneal_test_harness::Anneal;

use super::fixture::{MultiHostFixture, install};

#[test]
fn up_uses_a_renewed_credentials_file() {
    let key = tempfile::NamedTempFile::new().unwrap();
    let fixture = MultiHostFixture::new(
        1,
        &[("REHEARSAL_CREDENTIALS", key.path().to_str().unwrap())],
    );
    for value in [1, 2] {
        fs::write(key.path(), format!("key-{value}")).unwrap();
        let properties = format!("{{ name: it, value: {value} }}");
        fixture.declare(
            "stack",
            &format!("  it: {{ type: rehearsal_thing, properties: {properties} }}\n"),
        );
        fixture.anneal().ok(&["up", "stack.yaml"]);
    }
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 1));
}

#[test]
fn missing_cli_config_file_only_warns() {
    let dir = tempfile::tempdir().unwrap();
    install(&dir.path().join("cache"), "1.0.0");
    let template = "heat_template_version: 2021-04-16
providers: { rehearsal: { source: anneal/rehearsal } }
resources: { it: { type: rehearsal_thing, properties: { name: it } } }
";
    fs::write(dir.path().join("stack.yaml"), template).unwrap();
    let variables = [
        ("TF_CLI_CONFIG_FILE", "missing.tfrc"),
        ("TF_PLUGIN_CACHE_DIR", "cache"),
        ("ANNEAL_HOST_DIR", "host"),
    ];
    let variables = variables
        .map(|(name, path)| (name.to_owned(), dir.path().join(path).display().to_string()));
    let anneal = Anneal::in_dir(dir.path()).with_variables(variables.to_vec());
    for command in [
        &["validate", "stack.yaml"][..],
        &["provider", "list", "--installed"],
    ] {
        let stderr = anneal.ok(command).err;
        assert_eq!(
            stderr.matches("warning: TF_CLI_CONFIG_FILE").count(),
            1,
            "{stderr}"
        );
    }
}
