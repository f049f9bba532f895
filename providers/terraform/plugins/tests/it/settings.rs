//! Tests for locating providers through Terraform's CLI configuration.

use std::fs;

use crate::host::{Host, current_platform, packed, put, put_packed, select_box};

/// Selects `acme/box` and returns the contents of its fake executable, which identify the source
/// directory.
async fn found(host: &Host, settings: &str) -> Option<String> {
    let places = host.with_cli_config(settings).unwrap();
    let chosen = select_box(&places, "", None).await.ok()?;
    let program = anneal_terraform::install::executable(&places, &chosen).await;
    Some(fs::read_to_string(program.unwrap()).unwrap())
}

#[tokio::test]
async fn directories_are_searched_in_order() {
    let host = Host::new();
    let home = host.path("home");
    let data = host.path("data");
    let cache = host.path("cache");
    let folders = [
        host.path("host/providers"),
        cache.clone(),
        home.join(".terraform.d/plugins"),
        data.join("opentofu/plugins"),
        data.join("terraform/plugins"),
    ];
    for (number, folder) in folders.iter().enumerate() {
        put(
            folder,
            "acme/box",
            "1.0.0",
            &current_platform(),
            &number.to_string(),
        );
    }
    let text = |path: &std::path::Path| path.to_str().unwrap().to_owned();
    let (home, data, cache) = (text(&home), text(&data), text(&cache));
    let places = host
        .with_environment(&[
            ("HOME", home.as_str()),
            ("XDG_DATA_HOME", data.as_str()),
            ("TF_PLUGIN_CACHE_DIR", cache.as_str()),
        ])
        .unwrap();
    for (number, folder) in folders.iter().enumerate() {
        let chosen = select_box(&places, "", None).await.unwrap();
        let program = anneal_terraform::install::executable(&places, &chosen).await;
        assert_eq!(
            fs::read_to_string(program.unwrap()).unwrap(),
            number.to_string()
        );
        fs::remove_dir_all(folder).unwrap();
    }
}

#[tokio::test]
async fn config_files_in_home_directory_are_read() {
    let host = Host::new();
    put(
        &host.path("cache"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "cached",
    );
    fs::create_dir_all(host.path("home/.terraform.d")).unwrap();
    let home = host.path("home").to_str().unwrap().to_owned();
    let config = "plugin_cache_dir = \"${HOME}/../cache\"\n";
    for (file, text) in [
        (".terraformrc", config),
        (".terraform.d/more.tfrc", config),
        (
            ".terraform.d/more.tfrc.json",
            r#"{"plugin_cache_dir": "$HOME/../cache"}"#,
        ),
    ] {
        let file = host.path("home").join(file);
        fs::write(&file, text).unwrap();
        let places = host.with_environment(&[("HOME", &home)]).unwrap();
        let chosen = select_box(&places, "", None).await.unwrap();
        assert_eq!(chosen.version.to_string(), "1.0.0");
        fs::remove_file(file).unwrap();
    }
}

#[test]
fn default_config_files_have_opentofus_precedence() {
    let host = Host::new();
    let (home, xdg) = (host.path("home"), host.path("xdg"));
    let variables = [
        ("HOME", home.to_str().unwrap()),
        ("XDG_CONFIG_HOME", xdg.to_str().unwrap()),
    ];
    // Each file hides the files before it. A syntax error reveals which file is read.
    for files in [
        &["xdg/opentofu/tofurc", "home/.terraformrc", "home/.tofurc"][..],
        &["xdg/opentofu/a.tfrc", "home/.terraform.d/a.tfrc"],
    ] {
        for name in files {
            let file = host.path(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "{").unwrap();
            let message = host.with_environment(&variables).unwrap_err().to_string();
            assert!(message.contains(name), "{message}");
        }
        fs::write(host.path(files[files.len() - 1]), "").unwrap();
        host.with_environment(&variables).unwrap();
    }
}

#[tokio::test]
async fn installation_method_honours_include_and_exclude() {
    let host = Host::new();
    put_packed(
        &host.path("one"),
        "1.0.0",
        &current_platform(),
        &packed("1.0.0", "one"),
    );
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
fn invalid_setting_reports_line_number() {
    let host = Host::new();
    for (settings, line, part) in [
        ("plugin_cache_dir = 3", 1, "must be a string"),
        (
            "provider_installation {\n mirror {}\n}",
            2,
            "filesystem_mirror",
        ),
        (
            "provider_installation {\n filesystem_mirror {}\n}",
            2,
            "requires `path`",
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
            "NAMESPACE/TYPE or HOST/NAMESPACE/TYPE",
        ),
        (
            "provider_installation {}\nprovider_installation {}",
            2,
            "only one",
        ),
        ("provider_installation = 1", 1, "a block"),
        ("\nprovider_installation {", 2, "missing"),
    ] {
        let message = host.with_cli_config(settings).unwrap_err().to_string();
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
    assert_eq!(host.with_cli_config("").unwrap().warning(), None);
    for variable in ["TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG"] {
        let places = host.with_environment(&[(variable, "/nowhere/x")]).unwrap();
        let warning = places.warning().unwrap();
        assert!(
            warning.contains(&format!("{variable} is set to /nowhere/x")),
            "{warning}"
        );
    }
}
