//! The files that functions such as `file` and `fileexists` can see.

use std::fs;
use std::os::unix::fs::symlink;

use anneal_tf_functions::{FileError, Host as _};
use anneal_tf_plan_io::files::{LocalHost, Phase};

use crate::project::Project;

fn confined_host(project: &Project) -> LocalHost {
    LocalHost::new(&project.root, Phase::Plan).with_access(project.confined())
}

#[test]
fn forbidden_file_is_an_error_whether_or_not_it_exists() {
    let project = Project::new();
    project.write("inside", "text");
    project.write("../outside", "secret");
    symlink("../outside", project.root.join("link")).unwrap();
    let absolute = project.host.join("outside");
    fs::write(&absolute, "secret").unwrap();
    let host = confined_host(&project);

    assert_eq!(host.read_file("inside"), Ok(Some(b"text".to_vec())));
    assert_eq!(host.read_file("missing"), Ok(None));
    for path in [
        "../outside",
        "../missing",
        "link",
        absolute.to_str().unwrap(),
    ] {
        for error in [host.read_file(path).err(), host.file_kind(path).err()] {
            let Some(FileError::Unavailable(reason)) = error else {
                panic!("{path}: {error:?}");
            };
            assert!(reason.contains("host-access"), "{path}: {reason}");
        }
    }
}

#[test]
fn unresolvable_link_is_an_error_but_a_dangling_link_is_absent() {
    let project = Project::new();
    symlink("loop", project.root.join("loop")).unwrap();
    symlink("missing", project.root.join("dangling")).unwrap();
    let host = LocalHost::new(&project.root, Phase::Plan);
    assert!(matches!(
        host.file_kind("loop"),
        Err(FileError::Unavailable(_))
    ));
    assert_eq!(host.file_kind("dangling"), Ok(None));
}

#[test]
fn reported_directory_does_not_redirect_reads() {
    let project = Project::new();
    project.write("name", "plan");
    project.write("../apply/name", "apply");
    let apply = project.root.with_file_name("apply").display().to_string();
    let host = LocalHost::new(&project.root, Phase::Plan).with_reported_directory(&apply);
    assert_eq!(host.working_directory(), Ok(apply));
    assert_eq!(host.read_file("name"), Ok(Some(b"plan".to_vec())));
}
