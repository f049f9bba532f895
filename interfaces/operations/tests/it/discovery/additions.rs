//! The directories that have no stack.

use anneal_client::v1::publishing::Mode;
use anneal_tf_backend::State;
use serde_json::json;

use super::*;

fn importing() -> Options {
    let mut options = below(".");
    options.change.state.import_state = Some(None);
    options
}

fn starting_empty() -> Options {
    let mut options = below(".");
    options.change.state.start_empty = true;
    options
}

fn state_with_object() -> String {
    let resources = [json!({"mode": "managed", "instances": [{"attributes": {"id": "a"}}]})];
    json!({"version": 4, "lineage": "a", "serial": 1, "resources": resources}).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn state_file_makes_a_root_without_a_backend_block() {
    let project = repository(&[]);
    for directory in ["destroyed", "module", "plain", "staged"] {
        project.write(&format!("{directory}/main.tf"), MAIN);
    }
    let empty = json!({"version": 4, "resources": []});
    project.write("destroyed/terraform.tfstate", empty.to_string());
    project.write("plain/terraform.tfstate", state_with_object());
    let staged = "staged/terraform.tfstate.d/dev/terraform.tfstate";
    project.write(staged, state_with_object());
    let listed = ["plain: NotSwitched", "staged: NotSwitched"];
    assert_eq!(lines(&project.discover().await), listed);
    let found = project.discover_with(&starting_empty()).await.unwrap();
    assert_eq!(lines(&found), listed);
    let found = project.discover_with(&importing()).await.unwrap();
    assert_eq!(lines(&found)[0], "plain@default default/-");
}

#[tokio::test(flavor = "multi_thread")]
async fn start_empty_reaches_only_new_roots_whose_remote_backend_is_empty() {
    let mut project = repository(&["done", "new"]);
    project.switch(&["done"]).await;
    project.write("plain/main.tf", MAIN);
    project.write(ROOTS_FILE, "[[roots]]\npath = 'plain'");
    let starting = |found: &Discovery| {
        let roots = found.roots.iter().filter(|it| it.change.state.start_empty);
        Vec::from_iter(roots.map(|it| it.id.directory.clone()))
    };
    let found = project.discover_with(&starting_empty()).await.unwrap();
    assert_eq!(found.roots.len(), 3);
    assert_eq!(starting(&found), ["new"]);

    project.backend.0 = Err("access denied".to_owned());
    let found = project.discover_with(&starting_empty()).await.unwrap();
    assert!(starting(&found).is_empty());
    assert_problem(&found.roots[1], "access denied");

    let state = State::parse(state_with_object().into_bytes()).unwrap();
    project.backend.0 = Ok((Some(state), None));
    let found = project.discover_with(&starting_empty()).await.unwrap();
    assert!(starting(&found).is_empty());
    assert!(lines(&found).contains(&"new: NotSwitched".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn opting_out_of_publishing_during_an_import_spares_existing_stacks() {
    let mut project = repository(&["done", "new"]);
    project.switch(&["done"]).await;
    let mut options = importing();
    options.change.state.publish_state = Some(Mode::Off);
    let found = project.discover_with(&options).await.unwrap();
    assert_eq!(found.roots[0].change.state.publish_state, None);
    assert_eq!(found.roots[1].change.state.publish_state, Some(Mode::Off));

    options.change.state.import_state = None;
    let found = project.discover_with(&options).await.unwrap();
    assert_eq!(found.roots[0].change.state.publish_state, Some(Mode::Off));
}

#[tokio::test(flavor = "multi_thread")]
async fn import_covers_the_backends_that_have_no_stack_anywhere() {
    let mut project = repository(&["done", "new", "theirs", "twin"]);
    project.write("modules/a/main.tf", MAIN);
    project.write("partial/main.tf", with_backend(""));
    project.write("twin2/main.tf", with_key("twin"));
    project.switch(&["done"]).await;
    project.namespace = Some("team");
    project.apply_root("theirs", "prod", no_argument()).await;
    project.namespace = None;

    let found = project.discover_with(&importing()).await.unwrap();
    assert_eq!(
        lines(&found),
        [
            "done@default default/done",
            "new@default default/-",
            "partial@default default/- fails",
            "twin@default default/- fails",
            "twin2@default default/- fails",
        ]
    );
    assert_eq!(found.roots[0].change.state.import_state, None);
    assert_eq!(found.roots[1].change.state.import_state, Some(None));
    assert_problem(&found.roots[2], "incomplete");
    assert_problem(&found.roots[3], "same backend as twin2");
    assert_contains(
        &project.terminal.take_notices(),
        "in namespace team are left out",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn added_root_is_new_unless_terraform_may_own_it() {
    let mut project = repository(&["db"]);
    project.apply_root("db", "dev", no_argument()).await;
    project.write(
        ROOTS_FILE,
        "[[roots]]\npath = 'db'\nworkspaces = ['dev', 'prod']",
    );
    let dev = "db@dev default/db-dev";
    let new = "db@prod default/-";
    assert_eq!(lines(&project.discover().await), [dev, new]);

    let state = State::parse(state_with_object().into_bytes()).unwrap();
    project.backend.0 = Ok((Some(state), None));
    assert_eq!(lines(&project.discover().await), [dev, "db: NotSwitched"]);
    assert_eq!(
        lines(&project.discover_with(&importing()).await.unwrap()),
        [dev, new]
    );

    project.backend.0 = Err("access denied".to_owned());
    let found = project.discover().await;
    assert_problem(
        &found.roots[1],
        "Terraform may own its objects: access denied",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_a_roots_namespace_creates_no_second_stack() {
    let mut project = repository(&[]);
    project.write("app/main.tf", MAIN);
    project.write(ROOTS_FILE, "[[roots]]\npath = 'app'\nnamespace = 'new'");
    assert_eq!(lines(&project.discover().await), ["app@default new/-"]);

    project.namespace = Some("old");
    project.switch(&["app"]).await;
    for namespace in [Some("old"), None] {
        project.namespace = namespace;
        let found = project.discover().await;
        assert_eq!(found.roots.len(), 1);
        assert_problem(&found.roots[0], "its stack app is in namespace old");
    }
}
