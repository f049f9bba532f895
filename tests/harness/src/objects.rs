//! Test objects that live outside Anneal. Each is a directory, managed by commands that record
//! every side effect in a journal.
//!
//! Tests use these records, not Anneal's own state, to detect duplicated, lost, leaked or
//! misordered objects.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// A directory that holds the test objects and their journal.
#[derive(Clone, Debug)]
pub struct Objects {
    dir: PathBuf,
}

impl Objects {
    /// Creates an empty object directory under `dir`.
    pub fn new_in(dir: &Path) -> Self {
        let dir = dir.join("objects");
        fs::create_dir_all(&dir).expect("failed to create the object directory");
        Self { dir }
    }

    /// Returns a template of `layers` × `width` objects, each referencing an object in the previous
    /// layer. Each create sleeps for `seconds` before and after its side effect.
    pub fn template(&self, layers: usize, width: usize, seconds: f64) -> String {
        let mut text = String::from("heat_template_version: 2021-04-16\nresources:\n");
        for layer in 0..layers {
            for n in 0..width {
                text += &self.resource(
                    &format!("o{layer}_{n}"),
                    (layer > 0).then(|| format!("o{}_{n}", layer - 1)),
                    seconds,
                );
            }
        }
        text
    }

    fn resource(&self, name: &str, dependency: Option<String>, seconds: f64) -> String {
        let journal = self.dir.join("journal").display().to_string();
        let object = self
            .dir
            .join(format!("{name}.object"))
            .display()
            .to_string();
        let dependency = dependency.map_or(String::new(), |dependency| {
            format!("        ABOVE: {{ get_attr: [{dependency}, name] }}\n")
        });
        format!(
            "  {name}:\n    type: Anneal::Command\n    properties:\n      environment:\n        NAME: {name}\n{dependency}      \
             create: |\n        sleep {seconds}\n        mkdir {object} && echo made {name} >> {journal} || echo twice {name} >> {journal}\n        \
             sleep {seconds}\n        echo '{{\"id\": \"{name}\", \"name\": \"{name}\"}}'\n      \
             read: |\n        test -d {object} && echo '{{\"id\": \"{name}\", \"name\": \"{name}\"}}'\n      \
             delete: rmdir {object} && echo removed {name} >> {journal}\n"
        )
    }

    /// Returns the journal lines, in the order in which the side effects occurred.
    pub fn journal(&self) -> Vec<String> {
        fs::read_to_string(self.dir.join("journal"))
            .unwrap_or_default()
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Returns the creation time of an object, or `None` if the object does not exist.
    ///
    /// The journal is not reliable for this purpose: a command that is killed right after creating
    /// the object writes no journal line.
    pub fn created_at(&self, name: &str) -> Option<SystemTime> {
        let object = fs::metadata(self.dir.join(format!("{name}.object")));
        object.and_then(|object| object.modified()).ok()
    }

    /// Returns the sorted names of the existing objects.
    pub fn present(&self) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(&self.dir)
            .expect("failed to read the object directory")
            .filter_map(|entry| {
                entry
                    .ok()?
                    .file_name()
                    .to_str()?
                    .strip_suffix(".object")
                    .map(str::to_owned)
            })
            .collect();
        names.sort();
        names
    }

    /// Returns how many times each object was created. Panics if a create ran for an object that
    /// already existed.
    pub fn create_counts(&self) -> BTreeMap<String, usize> {
        let mut times = BTreeMap::new();
        for line in self.journal() {
            assert!(
                !line.starts_with("twice"),
                "create ran for an object that already existed: {line}\n{:#?}",
                self.journal()
            );
            if let Some(name) = line.strip_prefix("made ") {
                *times.entry(name.to_owned()).or_default() += 1;
            }
        }
        times
    }
}
