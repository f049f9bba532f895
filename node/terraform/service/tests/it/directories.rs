//! Where a configuration is planned, and what happens to its files.

use std::fs::{self, File};
use std::time::SystemTime;

use anneal_planner::{HOME_PLACEMENT, SubmitError};
use anneal_policy::Policy;
use anneal_proto::conflict::Conflict;
use anneal_proto::v1;
use anneal_tf_service::WorkingDirectories;

use crate::project::{CLUSTER, Project, actions, assert_invalid, assert_stale, text};

const SOURCE: &str = r#"resource "terraform_data" "a" {}"#;

/// A provisioner makes the stack keep its files on the host.
const PINNED: &str = r#"resource "terraform_data" "a" {
  provisioner "local-exec" { command = "true" }
}"#;

/// Returns a project whose upload of `script` and `obsolete` is installed in `apply/`.
fn installed() -> Project {
    let mut project = Project::new(PINNED);
    project.write("script", "old");
    project.write("obsolete", "");
    project.converge();
    // The next plan installs the upload of the committed revision.
    project.preview().unwrap();
    project
}

fn read(project: &Project, path: &str) -> Option<String> {
    fs::read_to_string(project.storage(path)).ok()
}

fn needs_cleanup(project: &Project) -> bool {
    let directories = WorkingDirectories::new(project.host_directory.path(), CLUSTER);
    !directories.scan(|_, _| true).unwrap().is_empty()
}

#[test]
fn path_that_leaves_the_upload_is_refused_before_anything_is_written() {
    let edits: [fn(&mut Project); 7] = [
        |project| project.write("../escaped", ""),
        |project| project.write("a/../../escaped", ""),
        |project| {
            let absolute = project.host_directory.path().join("escaped");
            project.write(absolute.to_str().unwrap(), "");
        },
        |project| project.write("main.tf/inner", ""),
        |project| project.configuration.root = "../other".to_owned(),
        |project| project.configuration.cwd = "./../other".to_owned(),
        |project| {
            project
                .configuration
                .inventory
                .get_or_insert_default()
                .parents = "..".to_owned()
        },
    ];
    for (case, edit) in edits.into_iter().enumerate() {
        let mut project = Project::new(SOURCE);
        edit(&mut project);
        let outcome = project.preview();
        assert!(
            matches!(outcome, Err(SubmitError::Argument(_))),
            "{case}: {outcome:?}"
        );
        assert_eq!(
            fs::read_dir(&project.host_directory).unwrap().count(),
            0,
            "{case}"
        );
    }
}

#[test]
fn file_outside_the_upload_is_not_reported_as_absent() {
    let project = Project::new(r#"output "a" { value = try(fileexists("../other"), false) }"#);
    assert_invalid(project.preview(), "was not uploaded");
}

#[test]
fn local_directory_needs_the_consent_of_the_member_and_the_policy() {
    let local = tempfile::tempdir().unwrap();
    fs::write(local.path().join("main.tf"), SOURCE).unwrap();
    let mut project = Project::new("");
    project.configuration.local_directory = local.path().display().to_string();
    assert!(matches!(project.preview(), Err(SubmitError::Argument(_))));

    project.allows_local_directory = true;
    assert_eq!(actions(&project.preview().unwrap()), ["create a"]);

    let rules = v1::NamespacePolicy {
        deny_host_access: true,
        ..Default::default()
    };
    project.policy = Policy::new("default", rules);
    assert!(matches!(project.preview(), Err(SubmitError::Policy(_))));
}

#[test]
fn only_a_committed_apply_changes_the_files_of_actions() {
    let mut project = installed();
    fs::write(project.storage("apply/generated"), "kept").unwrap();
    project.write("script", "new");
    fs::write(project.storage("apply/obsolete"), "only copy").unwrap();
    project.files.remove("obsolete");
    project.apply(&project.preview().unwrap()).unwrap();
    project.preview().unwrap();
    assert_eq!(read(&project, "apply/script").unwrap(), "old");

    project.converge();
    project.preview().unwrap();
    assert_eq!(read(&project, "apply/script").unwrap(), "new");
    assert_eq!(read(&project, "apply/generated").unwrap(), "kept");
    assert_eq!(read(&project, "apply/obsolete"), None);
    assert_eq!(read(&project, "retained/1/obsolete").unwrap(), "only copy");
    assert_eq!(read(&project, "retained/1/script"), None);
}

#[test]
fn new_stack_keeps_the_files_that_an_earlier_stack_of_its_name_left() {
    let mut project = installed();
    fs::write(project.storage("apply/generated"), "only copy").unwrap();
    project.stack = None;
    project.converge();
    project.stack().id = 2;
    project.preview().unwrap();
    assert_eq!(read(&project, "apply/generated"), None);
    assert_eq!(read(&project, "apply/script").unwrap(), "old");
    assert_eq!(read(&project, "retained/1/generated").unwrap(), "only copy");
}

#[test]
fn lost_working_directory_must_be_reviewed() {
    let project = installed();
    let reviewed = project.preview().unwrap();
    assert!(!reviewed.summary.has_changes);
    fs::remove_dir_all(project.storage("apply")).unwrap();
    project.stored_files.clear();
    assert_stale(project.apply(&reviewed), "working directory was lost");

    let plan = project.preview().unwrap();
    assert!(plan.summary.has_changes && text(&plan).contains("no reachable member has"));
    assert_eq!(plan.new_host.as_deref(), Some(HOME_PLACEMENT));
}

#[test]
fn cleanup_considers_a_live_stack_only_after_its_destroy_is_applied() {
    let mut project = installed();
    let lock = File::open(project.storage("lock")).unwrap();
    project.configuration.destroy = true;
    let reviewed = project.preview().unwrap();
    lock.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(!needs_cleanup(&project));
    project.apply(&reviewed).unwrap();
    assert!(needs_cleanup(&project));
}

#[test]
fn cleanup_considers_expired_previews_and_staged_uploads() {
    let project = Project::new(PINNED);
    let reviewed = project.preview().unwrap();
    assert!(!needs_cleanup(&project));
    let lock = File::open(project.storage("lock")).unwrap();
    lock.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(needs_cleanup(&project));

    project.preview().unwrap();
    assert!(!needs_cleanup(&project));
    project.apply(&reviewed).unwrap();
    assert!(needs_cleanup(&project));
}

#[test]
fn cleanup_spares_the_files_of_a_destroy_provisioner() {
    let source = PINNED.replace(
        r#"command = "true""#,
        "\ncommand = \"true\"\nwhen = destroy\n",
    );
    for writes_backup in [false, true] {
        let mut project = Project::new(&source);
        project.converge();
        project.configuration.destroy = true;
        project.apply(&project.preview().unwrap()).unwrap();
        if writes_backup {
            fs::write(project.storage("apply/final.sql"), "rows").unwrap();
        }
        (project.stack, project.configuration.destroy) = (None, false);
        project.converge();
        project.stack().id = 2;
        project.preview().unwrap();
        assert_eq!(needs_cleanup(&project), !writes_backup);
    }
}

/// Returns the conflicts of a preview, which replaces the provisioner's resource if it `builds`.
fn conflicts(project: &mut Project, builds: bool) -> Vec<Conflict> {
    project.replace = Vec::from_iter(builds.then(|| "terraform_data.a".to_owned()));
    Conflict::among(&project.preview().unwrap().summary.warnings)
}

/// Returns a project whose build has left a file that has neither the name nor the content of a source.
fn built() -> Project {
    let project = installed();
    read(&project, "apply/script").unwrap();
    fs::create_dir(project.storage("apply/dist")).unwrap();
    fs::write(project.storage("apply/dist/bundle.js"), "compiled").unwrap();
    project
}

#[test]
fn build_stops_at_generated_files_that_predate_a_deletion_in_any_earlier_apply() {
    let mut project = built();
    project.write("script", "edited");
    project.converge();
    project.files.remove("script");
    assert_eq!(conflicts(&mut project, false), []);
    project.converge();
    let found = conflicts(&mut project, true);
    let fact = "deleted script, but the cluster keeps dist/bundle.js,";
    assert!(found[0].fact.contains(fact), "{found:?}");
    assert!(found[0].way_out.contains("--clean-workdir"), "{found:?}");

    project.write("script", "restored");
    assert_eq!(conflicts(&mut project, true), []);
}

#[test]
fn cleaning_or_keeping_the_generated_files_settles_a_deletion() {
    for cleans in [false, true] {
        let mut project = built();
        project.files.remove("script");
        if cleans {
            project.configuration.clean_workdir = true;
        } else {
            project.accepted_conflicts = vec!["orphaned_file".to_owned()];
        }
        assert_eq!(conflicts(&mut project, true), []);
        project.converge();

        project.configuration.clean_workdir = false;
        project.accepted_conflicts.clear();
        assert_eq!(conflicts(&mut project, true), []);
        assert_eq!(read(&project, "apply/dist/bundle.js").is_none(), cleans);
    }
}

#[test]
fn incremental_build_keeps_its_files_unless_a_source_is_deleted() {
    let mut project = built();
    project.write("script", "edited");
    project.write("added", "");
    project.write("other/main.tf", "");
    project.write("other/.terraform.lock.hcl", "");
    assert_eq!(conflicts(&mut project, true), []);
    project.converge();

    project.files.remove("other/main.tf");
    project.files.remove("other/.terraform.lock.hcl");
    assert_eq!(conflicts(&mut project, true), []);
    assert_eq!(read(&project, "plan/dist/bundle.js").unwrap(), "compiled");
}

#[test]
fn deleted_file_counts_only_if_a_plan_or_an_action_has_read_it() {
    for copy in [None, Some("plan"), Some("apply")] {
        let mut project = built();
        project.write("README.md", "text");
        project.converge();
        project.preview().unwrap();
        if let Some(copy) = copy {
            read(&project, &format!("{copy}/README.md")).unwrap();
        }
        project.write("script", "edited");
        project.converge();
        project.files.remove("README.md");
        let counts = copy.is_some() || !records_reads(&project);
        let found = conflicts(&mut project, true);
        assert_eq!(found.len(), usize::from(counts), "{copy:?}: {found:?}");
    }
}

/// Returns whether copying a file on the project's file system changes its access time.
fn records_reads(project: &Project) -> bool {
    let path = project.host_directory.path().join("probe");
    fs::write(&path, [1; 4096]).unwrap();
    let times = fs::FileTimes::new().set_accessed(SystemTime::UNIX_EPOCH);
    File::open(&path).unwrap().set_times(times).unwrap();
    fs::copy(&path, path.with_extension("copy")).unwrap();
    fs::metadata(path).unwrap().accessed().unwrap() != SystemTime::UNIX_EPOCH
}

#[test]
fn deletion_is_no_conflict_for_files_that_are_generated_afterwards() {
    let mut project = installed();
    project.files.remove("script");
    assert_eq!(conflicts(&mut project, true), []);
    project.converge();
    project.preview().unwrap();
    fs::write(project.storage("apply/bundle.js"), "compiled").unwrap();
    assert_eq!(conflicts(&mut project, true), []);
}
