//! Tests `anneal resource find`.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::Anneal;

use crate::lifecycle::thing;
use crate::remote_state::access::with_token;

const TEMPLATE: &str = r#"
heat_template_version: 2021-04-16
parameters:
  password: {type: string, hidden: true, default: correct-horse}
resources:
  public:
    type: Anneal::Command
    properties: {create: 'echo {\"id\": \"i-1\", \"arn\": \"arn:public\"}'}
  # Nothing marks this id as secret, so only a viewer's response masks it.
  copy:
    type: Anneal::Command
    properties: {create: 'echo {\"id\": \"copy-correct-horse\"}'}
  secret:
    type: Anneal::Command
    properties:
      create: 'echo {\"id\": \"id-$P\", \"arn\": \"arn:$P\"}'
      environment: {P: {get_param: password}}
"#;

/// Returns each match as `NAMESPACE/STACK NAME MATCHED`.
fn find(anneal: &Anneal, args: &[&str]) -> Vec<String> {
    let found = anneal
        .json(&[&["resource", "find"], args].concat())
        .unwrap();
    let found = found.as_array().unwrap().iter().map(|it| {
        let [namespace, stack, name, matched] =
            ["namespace", "stack", "name", "matched"].map(|field| it[field].as_str().unwrap());
        format!("{namespace}/{stack} {name} {matched}")
    });
    found.collect()
}

#[test]
fn configuration_is_searched_by_id_arn_and_type() {
    let source = thing("a", "") + &thing("b", "");
    let project = Project::new(&source).with_provider().served();
    project.write("../mode", "account=1");
    project.apply();
    // Only a read gives an object of the test provider its ARN.
    project.ok(&["apply", "--yes", "-refresh-only"]);
    let anneal = project.anneal();
    let shown = anneal.json(&["resource", "show", ROOT, "rehearsal_thing.a"]);
    let id = shown.unwrap()["physical_id"].as_str().unwrap().to_owned();
    let a = |matched| [format!("default/{ROOT} rehearsal_thing.a {matched}")];
    assert_eq!(find(&anneal, &[&id]), a("id"));
    assert_eq!(
        find(&anneal, &[&format!("arn:aws:rehearsal::1:{id}")]),
        a("arn")
    );
    assert_eq!(find(&anneal, &["rehearsal_thing"]).len(), 2);
    assert!(find(&anneal, &["rehearsal"]).is_empty());

    let limited = project.ok(&["resource", "find", "rehearsal_thing", "--limit", "1"]);
    let directory = project.path("").canonicalize().unwrap();
    assert!(
        limited.out.contains(directory.to_str().unwrap()),
        "{limited:?}"
    );
    assert!(!limited.out.contains("rehearsal_thing.b"), "{limited:?}");
    assert!(limited.err.contains("More than 1"), "{limited:?}");
}

#[test]
fn search_continues_over_several_batches() {
    let project = Project::new("resource \"terraform_data\" \"a\" { count = 2100 }").served();
    project.apply();
    let anneal = project.anneal();
    // Resources are ordered by name, so this one comes late.
    let shown = anneal.json(&["resource", "show", ROOT, "terraform_data.a[999]"]);
    let id = shown.unwrap()["physical_id"].as_str().unwrap().to_owned();
    assert_eq!(find(&anneal, &[&id]).len(), 1);
}

#[test]
fn search_covers_only_what_the_caller_may_see() {
    let project = Project::new("").served();
    project.write("../web.yaml", TEMPLATE);
    for namespace in ["default", "other"] {
        project.ok(&[
            "apply",
            "--yes",
            "../web.yaml",
            "--stack",
            "web",
            "--namespace",
            namespace,
        ]);
    }
    let admin = project.anneal();
    let both = ["default/web public id", "other/web public id"];
    assert_eq!(find(&admin, &["i-1"]), both);
    assert_eq!(find(&admin, &["i-1", "--namespace", "default"]), both[..1]);
    assert_eq!(find(&admin, &["copy-correct-horse"]).len(), 2);

    let viewer = with_token(&project, "--role viewer --namespace default");
    assert_eq!(find(&viewer, &["i-1"]), both[..1]);
    assert_eq!(find(&viewer, &["arn:public"]), ["default/web public arn"]);
    let denied = viewer.run(&["resource", "find", "i-1", "--namespace", "other"]);
    assert!(denied.err.contains("viewer role"), "{denied:?}");
    assert!(find(&viewer, &["copy-correct-horse"]).is_empty());
    let by_type = viewer.ok(&["resource", "find", "Anneal::Command"]);
    assert!(by_type.out.contains("copy") && !by_type.out.contains("horse"));
    for anneal in [admin, viewer] {
        for guess in ["id-correct-horse", "arn:correct-horse"] {
            assert!(find(&anneal, &[guess]).is_empty(), "{guess}");
        }
    }
}
