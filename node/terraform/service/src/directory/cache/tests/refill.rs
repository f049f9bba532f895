//! Uses a directory that release 0.5.0 has trimmed.

use super::*;
use crate::directory::storage::TRIMMED;

const UPLOAD: [(&str, &str); 3] = [("deleted", "1"), ("lib/note", "1"), ("run.sh", "1")];
const WHOLE: [&str; 3] = ["key=secret", "lib/note=1", "run.sh=edited"];

/// Returns a cluster whose host `a` lacks `lib/`. An action has changed the other files.
fn trimmed() -> Cluster {
    let cluster = Cluster::new();
    cluster.apply("a", &UPLOAD);
    fs::remove_file(cluster.path("a", "deleted")).unwrap();
    cluster.generate("a", "key", "secret");
    cluster.generate("a", "run.sh", "edited");
    fs::remove_dir_all(cluster.path("a", "lib")).unwrap();
    fs::write(cluster.storage("a").path(TRIMMED), "").unwrap();
    cluster
}

#[test]
fn files_come_back_for_good_before_any_use_and_in_the_background() {
    let uses: [fn(&Cluster); 4] = [
        |cluster| cluster.update("a"),
        |cluster| drop(cluster.capture("a", u64::MAX)),
        |cluster| cluster.apply("a", &UPLOAD[1..]),
        |cluster| {
            cluster.on("a", |cache| {
                cache.refill_in_background(&cluster.log.borrow())
            })
        },
    ];
    for (case, use_directory) in uses.into_iter().enumerate() {
        let cluster = trimmed();
        use_directory(&cluster);
        assert!(!cluster.storage("a").path(TRIMMED).exists(), "{case}");
        assert_eq!(cluster.files("a"), WHOLE, "{case}");
        assert_eq!(cluster.files("b"), WHOLE, "{case}");
    }
}

#[test]
fn files_that_a_power_loss_has_emptied_are_restored_again() {
    let cluster = trimmed();
    fs::create_dir(cluster.path("a", "lib")).unwrap();
    fs::write(cluster.path("a", "lib/note"), "").unwrap();
    fs::write(
        cluster.storage("a").path(TRIMMED),
        "restored in another boot",
    )
    .unwrap();
    assert_eq!(cluster.files("a"), WHOLE);
}

#[test]
fn next_apply_replaces_lost_files_and_keeps_the_generated_ones() {
    let cluster = trimmed();
    cluster.memory.files.lock().unwrap().clear();
    cluster.on("a", |cache| {
        cache.refill_in_background(&cluster.log.borrow())
    });
    let updated = cluster.on("a", |cache| Ok(cache.update(&cluster.log.borrow())));
    assert_eq!(updated.unwrap_err().kind(), io::ErrorKind::NotFound);
    cluster.apply("a", &UPLOAD[1..]);
    assert_eq!(cluster.files("a"), WHOLE);
}
