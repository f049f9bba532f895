//! Members get whole provider packages from each other.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;

const PROGRAM: &str = "terraform-provider-rehearsal";
const VERSION_DIR: &str = "registry.opentofu.org/hashicorp/rehearsal/1.0.0";

/// Returns the only entry of `dir`.
fn only_entry(dir: &Path) -> PathBuf {
    fs::read_dir(dir).unwrap().next().unwrap().unwrap().path()
}

#[test]
fn every_member_plans_with_a_lock_file_and_the_package_of_one_member() {
    let project = Project::new(r#"resource "rehearsal_thing" "a" { name = "a" }"#).with_provider();
    let package = only_entry(&project.path(&format!("../mirror/{VERSION_DIR}")));
    fs::write(package.join("LICENSE.txt"), "free").unwrap();
    project.ok(&["init"]);
    assert!(project.read(".terraform.lock.hcl").contains("h1:"));

    // Only the first host has the package. The second has the copy that release 0.4.0 would have
    // made, and the third has nothing.
    let installed: [PathBuf; MEMBERS] = std::array::from_fn(|member| {
        let version = project.path(&format!("../host-{member}/providers/{VERSION_DIR}"));
        version.join(package.file_name().unwrap())
    });
    let incomplete = installed[1].join(format!("{PROGRAM}_v1.0.0"));
    fs::create_dir_all(&installed[1]).unwrap();
    fs::hard_link(package.join(PROGRAM), &incomplete).unwrap();
    fs::create_dir_all(installed[0].parent().unwrap()).unwrap();
    fs::rename(&package, &installed[0]).unwrap();

    let cluster = Cluster::start(project);
    // A drained member neither plans nor applies.
    for (member, dir) in installed.iter().enumerate().rev() {
        let others = (0..MEMBERS).filter(|other| *other != member);
        let others = Vec::from_iter(others.map(|other| cluster.members[other].address()));
        let anneal = cluster.anneal();
        for other in &others {
            anneal.ok(&["cluster", "drain", other]);
        }
        anneal.ok(&["apply", "--yes", "--stack", &format!("on-{member}")]);
        assert_eq!(fs::read_to_string(dir.join("LICENSE.txt")).unwrap(), "free");
        for other in &others {
            anneal.ok(&["cluster", "undrain", other]);
        }
        cluster.project.write(
            "main.tf",
            &format!(r#"resource "rehearsal_thing" "a" {{ name = "after-{member}" }}"#),
        );
    }
    assert_eq!(cluster.project.cloud.names().len(), MEMBERS);
    assert!(incomplete.is_file());
}
