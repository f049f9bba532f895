//! Checks that every mutation patch still applies. A stale patch tests nothing and would go
//! unnoticed until the next mutation run.

use crate::{all, applies, workspace};

#[test]
fn every_mutant_patch_applies() {
    let root = workspace();
    let mutants = all(&root.join("tests/tools/mutants/patches")).expect("the mutants are read");
    let outdated: Vec<String> = mutants
        .iter()
        .filter_map(|mutant| {
            let error = applies(&root, &mutant.text).err()?;
            Some(format!(
                "tests/tools/mutants/patches/{}.patch: {error}",
                mutant.name
            ))
        })
        .collect();
    assert_eq!(outdated, Vec::<String>::new(), "regenerate these patches");
}
