//! Replacing a member loses nothing that an open review needs.

use super::*;

#[test]
fn review_with_an_ignored_file_outlives_the_member_that_received_it() {
    let project = Project::new("");
    let log = project.path("../log");
    project.write(
        "main.tf",
        &format!(
            r#"resource "terraform_data" "a" {{
                 provisioner "local-exec" {{ command = "cd dist && cat app > {}" }}
               }}"#,
            log.display()
        ),
    );
    project.write(".git/HEAD", "");
    project.write(".gitignore", "dist\n");
    project.write("dist/app", "ignored-content");
    let mut project = project.served();
    let token = ["token", "create", "reviewer", "--role", "operator"];
    let token = project.anneal().json(&token).unwrap();
    let requested = project.ok(&["plan", "--request-review"]).out;
    assert!(requested.contains("Git ignores: dist"), "{requested}");
    let reviews = project.anneal().json(&["review", "list"]).unwrap();
    let review = reviews[0]["id"].as_str().unwrap();

    let first = project.member.take().unwrap();
    let mut variables = project.variables();
    let host_directory = project.path("../host-2").display().to_string();
    variables.push(("ANNEAL_HOST_DIR".into(), host_directory));
    let launch = Launch {
        variables,
        join: vec![first.address().to_owned()],
        ..Launch::new(project.path("../member-2"))
    };
    let mut second = MemberProcess::start(launch.with_flags(&["--host-id", "host-2", "--learner"]));
    second.wait_until_serving();
    // The fault needs a learner that has already fetched the review in the background.
    eventually("the learner has stored files", TEST_TIMEOUT, || {
        let files = std::fs::read_dir(second.data_dir().join("files/plain"));
        let mut files = files.map_err(|error| error.to_string())?;
        files.next().map(drop).ok_or_else(|| "no file".to_owned())
    });
    let endpoints = format!("{},{}", first.address(), second.address());
    let both = Anneal::against(&endpoints, &project.path(""));
    both.ok(&["cluster", "promote", "2"]);
    both.ok(&["cluster", "replace", "1", "--by", "2"]);
    first.discard();
    project.member = Some(second);

    let token = token["token"].as_str().unwrap().to_owned();
    let reviewer = (project.anneal()).with_variables(vec![("ANNEAL_TOKEN".into(), token)]);
    reviewer.ok(&["review", "approve", review, "--yes"]);
    project.ok(&["review", "apply", review]);
    assert_eq!(project.read("../log"), "ignored-content");
}
