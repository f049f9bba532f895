//! Tests that `destroy` honours protection, and that its advice works.

use super::project::{Project, SHOP, assert_contains};

#[test]
fn destroy_honours_protection_that_is_not_applied_yet() {
    let project = Project::deployed(SHOP);
    project.write_template(
        "shop.yaml",
        &SHOP.replace("  data:\n", "  data:\n    protect: true\n"),
    );
    for arguments in [
        "destroy shop.yaml --yes",
        "destroy --stack shop -f shop.yaml --yes",
        "plan shop.yaml --destroy",
    ] {
        let expected = [
            "resource data has `protect: true` in shop.yaml",
            "first remove",
        ];
        assert_contains(&project.run(arguments, 1).stderr, &expected);
    }
    let retained = SHOP.replace("  data:\n", "  data:\n    deletion_policy: retain\n");
    project.write_template("shop.yaml", &retained);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["has `deletion_policy: retain`"]);
    project.write("shop.yaml", "resources: [");
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["cannot check shop.yaml", "--stack NAME"]);
    assert!(project.has("data"));

    // `protect` does not block the deletion if the protected resource was never created.
    let unborn = "  later: { type: OS::Heat::None, protect: true }\n";
    project.write_template("shop.yaml", &format!("{SHOP}{unborn}"));
    project.run("destroy shop.yaml --yes", 0);
    assert!(!project.has("data"));
}

#[test]
fn destroy_honours_protection_in_a_nested_template() {
    let project = Project::new("\nresources: { inner: { type: inner.yaml } }");
    project.write_template("inner.yaml", SHOP);
    project.run("up shop.yaml", 0);
    let protected = SHOP.replace("  data:\n", "  data:\n    protect: true\n");
    project.write_template("inner.yaml", &protected);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(
        &result.stderr,
        &["inner/data has `protect: true` in inner.yaml"],
    );
}

#[test]
fn advice_for_a_protected_stack_lifts_the_protection() {
    let project = Project::new(SHOP);
    project.run("up shop.yaml --protect", 0);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(
        &result.stderr,
        &["`anneal apply --stack NAME --protect=false`"],
    );
    let applied = project.run("apply --stack shop --protect=false --drift report --yes", 0);
    let options = [
        "option protect: true → false",
        "option drift: heal → report",
    ];
    assert_contains(&applied.stdout, &options);
    project.run("destroy shop.yaml --yes", 0);
}
