//! Tests reading and writing `.terraform.lock.hcl`.

use anneal_tf_plan_io::providers::{LOCK_FILE, init};

use super::*;

fn lock_file(workspace: &Workspace) -> String {
    fs::read_to_string(workspace.path(LOCK_FILE)).unwrap()
}

/// Returns whether the lock file changed.
fn run_init(workspace: &Workspace, constraint: &str, upgrade: bool) -> bool {
    init(&requirements(constraint), &workspace.options(), upgrade)
        .unwrap()
        .lock_file_changed
}

#[test]
fn init_records_the_selection_and_keeps_it_until_an_upgrade() {
    let workspace = Workspace::new("5");
    let read_only = PluginOptions {
        read_only_lock_file: true,
        ..workspace.options()
    };
    assert!(init(&requirements(""), &read_only, false).is_err());
    workspace.plugins().provider_schema(&provider()).unwrap();
    assert!(!workspace.path(LOCK_FILE).exists());

    assert!(run_init(&workspace, ">=1,<3", false));
    let expected = "\n\nprovider \"registry.opentofu.org/anneal/rehearsal\" {\n  \
                    version     = \"1.0.0\"\n  constraints = \">= 1.0.0, < 3.0.0\"\n  \
                    hashes = [\n    \"h1:";
    assert!(
        lock_file(&workspace).contains(expected),
        "{}",
        lock_file(&workspace)
    );
    workspace.install("2.0.0", "");
    assert!(!run_init(&workspace, ">= 1, < 3", false));
    assert!(run_init(&workspace, ">= 1, < 3", true));
    assert!(lock_file(&workspace).contains("\"2.0.0\""));
}

#[test]
fn lock_file_from_terraform_keeps_its_header_registry_and_other_entries() {
    let workspace = Workspace::new("5");
    workspace.install("2.0.0", "");
    let installed = |host| workspace.path(&format!(".terraform/providers/registry.{host}"));
    fs::rename(installed("opentofu.org"), installed("terraform.io")).unwrap();
    let entry = |name| {
        format!("\nprovider \"registry.terraform.io/anneal/{name}\" {{\n  version = \"1.0.0\"\n")
    };
    let kept = format!("# Ours.\n{}", entry("rehearsal"));
    fs::write(
        workspace.path(LOCK_FILE),
        format!("{kept}}}\n{}}}\n", entry("unused")),
    )
    .unwrap();
    assert!(run_init(&workspace, "", false));
    let written = lock_file(&workspace);
    assert!(
        written.starts_with(&format!("{kept}  hashes = ["))
            && written.ends_with(&format!("{}}}\n", entry("unused"))),
        "{written}"
    );
    let report = init(&Requirements::new(), &workspace.options(), true).unwrap();
    assert!(!report.lock_file_changed);
    assert_eq!(lock_file(&workspace), written);
}

#[test]
fn modified_plugin_is_never_started() {
    let workspace = Workspace::new("5");
    run_init(&workspace, "", false);
    workspace.install("1.0.0", "touch started;");
    let plugins = workspace.plugins();
    plugins.start_all();
    let message = plugins.provider_schema(&provider()).unwrap_err();
    assert!(message.contains("matches none of the hashes"), "{message}");
    assert!(!workspace.path("started").exists());
}

#[test]
fn invalid_lock_file_is_reported_with_its_location() {
    let workspace = Workspace::new("5");
    for (text, line) in [
        ("provider {", 1),
        ("provider \"a/b\" {}", 1),
        ("provider \"../b\" {\nversion = \"1.0.0\"\n}", 1),
        ("provider \"a/b\" {\nversion = \"1\"\n}", 2),
        (
            "provider \"a/b\" {\nversion = \"1.0.0\"\nhashes = [1]\n}",
            3,
        ),
        ("provider \"a/b\" {\nversion = \"1.0.0\"\nhash = []\n}", 3),
        (
            "provider \"a/b\" { version = \"1.0.0\" }\nprovider \"a/b\" { version = \"2.0.0\" }",
            2,
        ),
    ] {
        fs::write(workspace.path(LOCK_FILE), text).unwrap();
        let errors = Plugins::new(&requirements(""), &workspace.options())
            .err()
            .expect(text);
        assert_eq!(
            errors[0].span.as_ref().unwrap().start().line,
            line,
            "{text}"
        );
    }
}
