//! Terraform's own settings say where providers are.

use std::fs;

use crate::host::{Host, choice, here, packed, put, put_packed};

/// The program that is chosen is the text in it: it says where it came from.
async fn found(host: &Host, settings: &str) -> Option<String> {
    let places = host.told(settings).unwrap();
    let chosen = choice(&places, "", None).await.ok()?;
    let program = anneal_terraform::install::executable(&places, &chosen).await;
    Some(fs::read_to_string(program.unwrap()).unwrap())
}

#[tokio::test]
async fn folders_are_looked_at_in_their_order() {
    let host = Host::new();
    let home = host.path("home");
    let data = host.path("data");
    let cache = host.path("cache");
    let folders = [
        host.path("host/providers"),
        cache.clone(),
        home.join(".terraform.d/plugins"),
        data.join("terraform/plugins"),
    ];
    for (number, folder) in folders.iter().enumerate() {
        put(folder, "acme/box", "1.0.0", &here(), &number.to_string());
    }
    let text = |path: &std::path::Path| path.to_str().unwrap().to_owned();
    let (home, data, cache) = (text(&home), text(&data), text(&cache));
    let places = host
        .told_by(&[
            ("HOME", home.as_str()),
            ("XDG_DATA_HOME", data.as_str()),
            ("TF_PLUGIN_CACHE_DIR", cache.as_str()),
        ])
        .unwrap();
    for (number, folder) in folders.iter().enumerate() {
        let chosen = choice(&places, "", None).await.unwrap();
        let program = anneal_terraform::install::executable(&places, &chosen).await;
        assert_eq!(
            fs::read_to_string(program.unwrap()).unwrap(),
            number.to_string()
        );
        fs::remove_dir_all(folder).unwrap();
    }
}

#[tokio::test]
async fn the_files_of_a_home_are_read() {
    let host = Host::new();
    put(&host.path("cache"), "acme/box", "1.0.0", &here(), "cached");
    fs::create_dir_all(host.path("home/.terraform.d")).unwrap();
    let home = host.path("home").to_str().unwrap().to_owned();
    let said = "plugin_cache_dir = \"${HOME}/../cache\"\n";
    for (file, text) in [
        (".terraformrc", said),
        (".terraform.d/more.tfrc", said),
        (
            ".terraform.d/more.tfrc.json",
            r#"{"plugin_cache_dir": "$HOME/../cache"}"#,
        ),
    ] {
        let file = host.path("home").join(file);
        fs::write(&file, text).unwrap();
        let places = host.told_by(&[("HOME", &home)]).unwrap();
        let chosen = choice(&places, "", None).await.unwrap();
        assert_eq!(chosen.version.to_string(), "1.0.0");
        fs::remove_file(file).unwrap();
    }
}

#[tokio::test]
async fn an_installation_method_is_for_what_it_includes() {
    let host = Host::new();
    put_packed(&host.path("one"), "1.0.0", &here(), &packed("1.0.0", "one"));
    let folder = host.path("one").to_str().unwrap().to_owned();
    for (rest, is_found) in [
        ("", true),
        ("include = [\"acme/*\"]", true),
        ("include = [\"registry.terraform.io/acme/box\"]", true),
        ("include = [\"example.com/*/*\"]", false),
        ("exclude = [\"*/*\"]", false),
    ] {
        let settings = format!(
            "provider_installation {{\n  filesystem_mirror {{\n    path = \"{folder}\"\n    {rest}\n  }}\n}}"
        );
        let found = found(&host, &settings).await;
        assert_eq!(found.is_some(), is_found, "{rest}");
        let _ = fs::remove_dir_all(host.path("host"));
    }
}

#[test]
fn what_is_wrong_is_told_with_its_line() {
    let host = Host::new();
    for (settings, line, part) in [
        ("plugin_cache_dir = 3", 1, "has to be a text"),
        (
            "provider_installation {\n mirror {}\n}",
            2,
            "filesystem_mirror",
        ),
        (
            "provider_installation {\n filesystem_mirror {}\n}",
            2,
            "has no `path`",
        ),
        (
            "provider_installation {\n network_mirror {\n url = \"http://example.com/\"\n}\n}",
            3,
            "https://",
        ),
        (
            "provider_installation {\n direct {\n include = \"x\"\n}\n}",
            3,
            "a list",
        ),
        (
            "provider_installation {\n direct {\n include = [\"x\"]\n}\n}",
            3,
            "two nor three parts",
        ),
        ("provider_installation = 1", 1, "a block"),
        ("\nprovider_installation {", 2, "missing"),
    ] {
        let message = host.told(settings).unwrap_err().to_string();
        assert!(
            message.contains(&format!("settings.tfrc, line {line}: ")),
            "{message}"
        );
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn missing_cli_config_file_is_a_warning() {
    let host = Host::new();
    assert_eq!(host.told("").unwrap().warning(), None);
    for variable in ["TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG"] {
        let places = host.told_by(&[(variable, "/nowhere/x")]).unwrap();
        let warning = places.warning().unwrap();
        assert!(
            warning.contains(&format!("{variable} names /nowhere/x")),
            "{warning}"
        );
    }
}
