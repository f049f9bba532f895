//! Heat's own clients against a real member. They come from PyPI, into a virtual environment below the target directory, once.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_tests::{Cluster, python};

fn own(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("heat")
        .join(name)
}

#[test]
fn the_openstack_client_works_as_with_heat() {
    let packages = fs::read_to_string(own("requirements.txt")).expect("a list of packages");
    let python = match python("heat-client", &packages) {
        Ok(python) => python,
        Err(why) => return println!("skipped: Heat's clients can't be installed here: {why}"),
    };
    let cluster = Cluster::start(1, &[]);
    let url = format!("http://{}/v1/default", cluster.members[0].address());
    let ended = Command::new(python)
        .arg(own("commands.py"))
        .arg(url)
        .output();
    let ended = ended.expect("it runs");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(
        ended.status.success(),
        "{said}{}",
        String::from_utf8_lossy(&ended.stderr)
    );
}
