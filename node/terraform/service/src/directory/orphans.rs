//! Recognizes *orphans*: generated files whose source the checkout has deleted.
//!
//! A fresh checkout has no such file, but the working directory keeps it, and the next build would
//! ship it. Nothing records which program wrote a file, so the files themselves must show this.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use zip::ZipArchive;

use super::storage::{Content, DeletedFiles};

/// The extensions of the archives that a build may update instead of replacing, as `zip -r` does.
const ZIP_EXTENSIONS: [&str; 3] = ["jar", "war", "zip"];

/// A generated file that has outlived its source.
pub(crate) struct Orphan {
    pub(crate) path: PathBuf,
    pub(crate) source: PathBuf,
    pub(crate) evidence: Evidence,
}

/// What links an orphan to its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Only the names agree, which proves nothing.
    Name,
    /// The orphan is a zip archive that contains the source.
    Archive,
    /// The orphan has the content of the source.
    Copy,
}

impl Orphan {
    /// Shortens the paths that lie in the root module.
    pub(super) fn below(self, root: &Path) -> Self {
        let shorten = |path: &Path| path.strip_prefix(root).unwrap_or(path).to_owned();
        Self {
            path: shorten(&self.path),
            source: shorten(&self.source),
            evidence: self.evidence,
        }
    }
}

/// The files of a working directory. All paths start at its top.
pub(super) struct Search<'a> {
    pub(super) deleted: &'a DeletedFiles,
    pub(super) uploaded: &'a BTreeMap<PathBuf, Content>,
    /// The size of each generated file.
    pub(super) generated: &'a BTreeMap<PathBuf, u64>,
    /// Opens a generated file. A file that cannot be read is judged by its name.
    pub(super) open: &'a dyn Fn(&Path) -> io::Result<File>,
}

impl Search<'_> {
    /// Returns an orphan for which there is more evidence than its name, or else any orphan.
    pub(super) fn run(&self) -> Option<Orphan> {
        let (mut by_size, mut by_stem) = (BTreeMap::new(), BTreeMap::new());
        for (source, content) in self.deleted {
            let sources: &mut Vec<&Path> = by_size.entry(content.bytes).or_default();
            sources.push(source);
            let sources: &mut Vec<&Path> = by_stem.entry(stem(source)).or_default();
            sources.push(source);
        }
        let mut namesake = None;
        for (path, bytes) in self.generated {
            let orphan = |source: &Path, evidence| Orphan {
                path: path.clone(),
                source: source.to_owned(),
                evidence,
            };
            if let Some(source) = by_size.get(bytes).and_then(|it| self.copied(path, it)) {
                return Some(orphan(source, Evidence::Copy));
            }
            if let Some(source) = self.archived(path, &by_size) {
                return Some(orphan(source, Evidence::Archive));
            }
            if namesake.is_none() {
                let mut sources = by_stem.get(&stem(path)).into_iter().flatten();
                let source = sources.find(|source| !self.has_successor(path, source, |_| true));
                namesake = source.map(|source| orphan(source, Evidence::Name));
            }
        }
        namesake
    }

    /// Returns the one of `sources` of which the file at `path` is a copy.
    fn copied<'s>(&self, path: &Path, sources: &[&'s Path]) -> Option<&'s Path> {
        let mut hasher = blake3::Hasher::new();
        let digest = hasher
            .update_reader((self.open)(path).ok()?)
            .ok()?
            .finalize();
        sources.iter().copied().find(|source| {
            let content = self.deleted[*source];
            // All empty files are equal.
            let is_distinctive = content.bytes > 0 || path.file_name() == source.file_name();
            // A source that still exists is copied over the file, whatever its content is now.
            let has_same_name = |other: &Path| other.file_name() == path.file_name();
            digest == content.id.0
                && is_distinctive
                && !self.has_successor(path, source, |other| {
                    self.uploaded[other] == content || has_same_name(other)
                })
        })
    }

    /// Returns a deleted file that the zip archive at `path` lists with its name and size.
    fn archived<'s>(
        &self,
        path: &Path,
        by_size: &BTreeMap<u64, Vec<&'s Path>>,
    ) -> Option<&'s Path> {
        let extension = path.extension()?;
        if !ZIP_EXTENSIONS.iter().any(|known| extension == *known) {
            return None;
        }
        let mut archive = ZipArchive::new(io::BufReader::new((self.open)(path).ok()?)).ok()?;
        (0..archive.len()).find_map(|index| {
            let member = archive.by_index_raw(index).ok()?;
            let name = member.enclosed_name()?;
            by_size.get(&member.size())?.iter().copied().find(|source| {
                (source.ends_with(&name) || name.ends_with(source))
                    && !self
                        .has_successor(&name, source, |other| other.file_name() == name.file_name())
            })
        })
    }

    /// Returns whether an uploaded file that `qualifies` fits `path` as well as the deleted `source`
    /// does, for example because the source was moved.
    fn has_successor(&self, path: &Path, source: &Path, qualifies: impl Fn(&Path) -> bool) -> bool {
        let needed = shared_ending(path, source);
        (self.uploaded.keys()).any(|other| shared_ending(path, other) >= needed && qualifies(other))
    }
}

/// Returns the file's name up to its first dot, which is `app` for `app.3f1c.min.js`.
fn stem(path: &Path) -> &OsStr {
    path.file_prefix().unwrap_or_default()
}

/// Returns how many names two paths share at their ends, apart from the files' extensions.
fn shared_ending(a: &Path, b: &Path) -> usize {
    if stem(a) != stem(b) {
        return 0;
    }
    let parents = a.iter().rev().zip(b.iter().rev()).skip(1);
    1 + parents.take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use anneal_planner::FileId;
    use zip::write::{SimpleFileOptions, ZipWriter};

    use super::*;

    /// Parses files such as `src/a.py=content`.
    fn parse(files: &str) -> impl Iterator<Item = (&str, &str)> {
        (files.split_whitespace()).map(|file| file.split_once('=').unwrap())
    }

    fn contents(files: &str) -> BTreeMap<PathBuf, Content> {
        let content = |text: &str| Content {
            id: FileId(blake3::hash(text.as_bytes()).into()),
            bytes: text.len() as u64,
        };
        (parse(files).map(|(name, text)| (name.into(), content(text)))).collect()
    }

    /// The content of a generated `.zip` describes its only member.
    fn search(deleted: &str, uploaded: &str, generated: &str) -> Option<Evidence> {
        let top = tempfile::tempdir().unwrap();
        let mut sizes = BTreeMap::new();
        for (name, text) in parse(generated) {
            let path = top.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if let Some((member, text)) = text.split_once('=') {
                let mut archive = ZipWriter::new(File::create(&path).unwrap());
                archive
                    .start_file(member, SimpleFileOptions::default())
                    .unwrap();
                archive.write_all(text.as_bytes()).unwrap();
                archive.finish().unwrap();
            } else {
                fs::write(&path, text).unwrap();
            }
            sizes.insert(name.into(), fs::metadata(path).unwrap().len());
        }
        let search = Search {
            deleted: &contents(deleted),
            uploaded: &contents(uploaded),
            generated: &sizes,
            open: &|path| File::open(top.path().join(path)),
        };
        search.run().map(|orphan| orphan.evidence)
    }

    #[test]
    fn copies_and_archives_outlive_their_sources() {
        for (deleted, uploaded, generated, evidence) in [
            ("src/old.py=", "src/a.py=", "out/old.py=", Evidence::Copy),
            ("logo.png=1", "", "out/3f1c.png=1", Evidence::Copy),
            (
                "src/old.py=1",
                "src/new.py=1",
                "out/old.py=1",
                Evidence::Copy,
            ),
            (
                "src/a/index.html=1",
                "src/b/index.html=1",
                "out/a/index.html=1",
                Evidence::Copy,
            ),
            ("src/old.py=1", "", "code.zip=old.py=1", Evidence::Archive),
            (
                "src/old.py=1",
                "",
                "code.zip=src/old.py=1",
                Evidence::Archive,
            ),
        ] {
            let found = search(deleted, uploaded, generated);
            assert_eq!(found, Some(evidence), "{generated}");
        }
    }

    #[test]
    fn files_of_other_sources_are_no_orphans() {
        for (deleted, uploaded, generated) in [
            ("README.md=1", "src/a.py=2", "out/a.py=2 key.pem=3"),
            ("docs/.keep=", "", "out/done="),
            ("src/a.py=1", "lib/a.py=1", "out/a.py=1"),
            ("src/a.py=1", "lib/a.py=2", "out/a.py=1"),
            ("dev.json=1", "prod.json=1", "config.json=1"),
            (
                "src/a.js=1",
                "src/a.ts=2 src/b.js=3",
                "out/a.js=4 out/b.js=5",
            ),
            ("tests/a.py=1", "src/a.py=1", "code.zip=a.py=1"),
            ("docs/a.py=1", "", "code.zip=vendor/a.py=1"),
        ] {
            assert_eq!(search(deleted, uploaded, generated), None, "{deleted}");
        }
    }

    #[test]
    fn shared_name_proves_nothing() {
        for (deleted, uploaded, generated) in [
            ("docs/key.txt=1", "docs/a.txt=2", "key.pem=3"),
            ("src/old.ts=1", "src/a.ts=2", "out/a.js=3 out/old.min.js=4"),
        ] {
            let found = search(deleted, uploaded, generated);
            assert_eq!(found, Some(Evidence::Name), "{deleted}");
        }
    }
}
