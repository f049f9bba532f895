use std::fs;

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::cloud::service::Service;

const CLOUDS: &str = "
shared: &shared
  auth_url: https://{region_name}.example/v3
  username: ann
  project_id: p1
clouds:
  main:
    auth: {<<: *shared, username: bob, domain_name: Users}
    endpoint-type: internal
    volumev3_endpoint_override: https://cinder.example
    regions:
      - north
      - {name: south, values: {interface: admin}}
  other:
    profile: vendor
    auth: {user_id: u1, tenant_name: web, password: other}
";

/// Writes sample OpenStack configuration files to a temporary directory. Returns the directory, and
/// an `Environment` that uses those files and `variables`.
fn engine(variables: &[(&str, &str)]) -> (TempDir, Environment) {
    let directory = TempDir::new().expect("a directory");
    let vendor = "public-clouds: {vendor: {auth: {auth_url: 'https://vendor'}, regions: [west]}}";
    for (name, source) in [
        ("clouds.yaml", CLOUDS),
        ("secure.yml", "clouds: {main: {auth: {password: 0123}}}"),
        ("clouds-public.yaml", vendor),
        ("elsewhere", "clouds: {far: {auth: {username: cy}}}"),
        ("broken", "clouds: {far: {password: 'hunter2}}"),
    ] {
        fs::write(directory.path().join(name), source).expect("the file can be written");
    }
    let root = directory.path().to_string_lossy();
    let variable = |(name, value): &(&str, &str)| ((*name).into(), value.replace("DIR", &root));
    let environment = Environment {
        variables: variables.iter().map(variable).collect(),
        directories: vec![directory.path().to_owned()],
        sandbox: anneal_provider_core::Sandbox::default(),
    };
    (directory, environment)
}

/// Resolves the provider configuration `given` to login settings. `variables` are the engine's
/// environment variables.
///
/// The cloud named `main` in `clouds.yaml`, if available, supplies the trustee's credentials for
/// Keystone trusts.
fn resolved(given: &Value, variables: &[(&str, &str)]) -> Result<Settings, String> {
    let (_directory, environment) = engine(variables);
    let trustee = CloudEntry::load(Some("main"), &environment).ok();
    resolve(given, trustee.as_ref(), &environment).map_err(|failure| failure.message)
}

/// Asserts that each setting in `expected` resolves to the listed value. Null means that the
/// setting must be unset.
#[track_caller]
fn assert_resolves(given: &Value, variables: &[(&str, &str)], expected: &Value) {
    let settings = resolved(given, variables).expect("the configuration is valid");
    for (key, value) in expected.as_object().expect("a map") {
        assert_eq!(settings.get(key), value.as_str(), "{key}");
    }
}

#[track_caller]
fn rejection(given: &Value, variables: &[(&str, &str)]) -> String {
    let settings = resolved(given, variables);
    settings.err().expect("the configuration is rejected")
}

#[test]
fn entry_is_merged_with_secure_file_and_first_region() {
    let expected = json!({
        "auth_url": "https://north.example/v3", "username": "bob", "password": "0123",
        "user_domain_name": "Users", "project_domain_name": "Users", "user_domain_id": null,
        "interface": "internal", "region_name": "north",
    });
    let named = json!({ "cloud": "main" });
    assert_resolves(&named, &[], &expected);
    assert_resolves(&Value::Null, &[("OS_CLOUD", "main")], &expected);
    assert_resolves(&json!({}), &[("OS_CLOUD", "main")], &expected);
    let settings = resolved(&named, &[]).expect("the configuration is valid");
    let url = settings.of_service(Service::Volume, "endpoint_override");
    assert_eq!(url, Some("https://cinder.example"));
}

#[test]
fn profile_and_deprecated_keys_are_expanded() {
    let expected = json!({
        "auth_url": "https://vendor", "region_name": "west", "user_id": "u1",
        "project_name": "web", "project_domain_id": "default",
    });
    assert_resolves(&json!({ "cloud": "other" }), &[], &expected);
}

#[test]
fn variables_override_only_the_cloud_that_they_select() {
    let variables = [
        ("OS_CLOUD", "main"),
        ("OS_REGION_NAME", "south"),
        ("OS_PASSWORD", "typed"),
    ];
    let south = json!({ "region_name": "south", "interface": "admin", "password": "typed" });
    assert_resolves(&Value::Null, &variables, &south);
    assert_resolves(&json!({ "cloud": "main" }), &variables, &south);
    let untouched = json!({ "region_name": "west", "password": "other" });
    assert_resolves(&json!({ "cloud": "other" }), &variables, &untouched);
    let inline = json!({ "auth": { "username": "cy" } });
    assert_resolves(&inline, &variables, &json!({ "password": null }));

    let unknown = [("OS_CLOUD", "main"), ("OS_REGION_NAME", "east")];
    assert!(rejection(&Value::Null, &unknown).contains("north, south"));
}

#[test]
fn template_overrides_entry_and_variables() {
    let given = json!({ "cloud": "main", "region_name": "east", "auth": { "project_name": "db" } });
    let variables = [("OS_CLOUD", "main"), ("OS_REGION_NAME", "south")];
    let expected = json!({
        "region_name": "east", "interface": "internal", "project_name": "db", "project_id": null,
    });
    assert_resolves(&given, &variables, &expected);
}

#[test]
fn openrc_variables_need_no_file() {
    let variables = [
        ("OS_AUTH_URL", "https://openrc"),
        ("OS_ENDPOINT_TYPE", "adminURL"),
        ("OS_INTERFACE", "internal"),
        ("OS_NETWORK_ENDPOINT_OVERRIDE", "https://neutron"),
        ("OS_PROJECT_ID", ""),
    ];
    let expected = json!({
        "auth_url": "https://openrc", "interface": "internal", "project_id": null,
        "network_endpoint_override": "https://neutron", "username": null,
    });
    assert_resolves(&Value::Null, &variables, &expected);
}

#[test]
fn variables_select_other_files() {
    let far = json!({ "cloud": "far" });
    for variable in ["CONFIG_FILE", "SECURE_FILE", "CONFIG_PATH"] {
        let name = format!("OS_CLIENT_{variable}");
        let variables = [(name.as_str(), "DIR/elsewhere")];
        assert_resolves(&far, &variables, &json!({ "username": "cy" }));
    }
    let replaced = [("OS_CLIENT_CONFIG_FILE", "DIR/elsewhere")];
    assert!(rejection(&json!({ "cloud": "other" }), &replaced).contains("not configured"));
    let message = rejection(&far, &[("OS_CLIENT_CONFIG_FILE", "DIR/broken")]);
    assert!(
        message.contains("broken") && message.contains("line 1"),
        "{message}"
    );
    assert!(!message.contains("hunter2"), "{message}");
}

#[test]
fn keystone_user_chooses_only_the_region_of_a_trust() {
    let given = json!({
        "delegated": { "trust": "t1" },
        "region_name": "attacker.test/",
        "auth_url": "https://attacker.test",
        "network_endpoint_override": "https://attacker.test",
        "project_id": "p2", "trust_id": "t2", "insecure": true, "cert": "/etc/member.pem",
    });
    let expected = json!({
        "auth_url": "https://north.example/v3", "region_name": "attacker.test/", "trust_id": "t1",
        "network_endpoint_override": null, "project_id": null, "insecure": null, "cert": null,
    });
    assert_resolves(&given, &[], &expected);
    assert!(rejection(&json!({ "delegated": {} }), &[]).contains("no Keystone trust"));
}

#[test]
fn keystone_user_cannot_use_the_engines_clouds_files_or_variables() {
    let variables = [("OS_CLOUD", "main"), ("OS_PASSWORD", "typed")];
    let with = |mut given: Value| {
        given["delegated"] = json!({ "trust": "t1" });
        given
    };
    for (key, value) in [
        ("cloud", "main"),
        ("cacert", "/etc/member.pem"),
        ("cert", "~/member.pem"),
        ("key", "member.key"),
    ] {
        let region = json!({ "name": "north", "values": { key: value } });
        let mut places = vec![
            json!({ "auth": {}, key: value }),
            json!({ "auth": { key: value } }),
        ];
        places.extend((key != "cloud").then(|| json!({ "auth": {}, "regions": [region] })));
        for given in places {
            let message = rejection(&with(given), &variables);
            assert!(message.starts_with("Keystone users cannot"), "{message}");
        }
    }
    let pem = "-----BEGIN CERTIFICATE-----";
    let own = json!({ "auth": { "username": "cy" }, "profile": "vendor", "cacert": pem });
    let expected = json!({ "cacert": pem, "password": null, "auth_url": null });
    assert_resolves(&with(own), &variables, &expected);
}
