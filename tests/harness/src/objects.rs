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
                text += &self.resource(layer, n, seconds);
            }
        }
        text
    }

    fn resource(&self, layer: usize, n: usize, seconds: f64) -> String {
        let name = format!("o{layer}_{n}");
        let dependency = (layer > 0).then(|| format!("o{}_{n}", layer - 1));
        let gate = self.gate(layer).display().to_string();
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
             create: |\n        while [ -e {gate} ]; do sleep 0.1; done\n        \
             sleep {seconds}\n        mkdir {object} && echo made {name} >> {journal} || echo twice {name} >> {journal}\n        \
             sleep {seconds}\n        echo '{{\"id\": \"{name}\", \"name\": \"{name}\"}}'\n      \
             read: |\n        test -d {object} && echo '{{\"id\": \"{name}\", \"name\": \"{name}\"}}'\n      \
             delete: rmdir {object} && echo removed {name} >> {journal}\n"
        )
    }

    /// Makes the creates of the objects in `layer` wait until [`Self::release`] is called.
    pub fn hold(&self, layer: usize) {
        fs::write(self.gate(layer), "").expect("failed to create the gate file");
    }

    /// Lets the creates of the objects in `layer` continue.
    pub fn release(&self, layer: usize) {
        fs::remove_file(self.gate(layer)).expect("the layer is not held");
    }

    fn gate(&self, layer: usize) -> PathBuf {
        self.dir.join(format!("layer{layer}.gate"))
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
