//! `fmt`: finds configuration files, and rewrites or reports those that are not formatted.

use std::{
    env,
    fs::{self, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::{MetadataExt, fchown},
    path::{Component, Path, PathBuf},
    process::Command,
};

use anneal_atomic_file::Durability;
use anneal_tf_syntax::{Diagnostic, Diagnostics, Source};
use tempfile::NamedTempFile;

use crate::command::Fmt;

const EXTENSIONS: [&str; 5] = [".tf", ".tofu", ".tfvars", ".tftest.hcl", ".tofutest.hcl"];

/// What `fmt` has to print.
#[derive(Debug, Default)]
pub struct Report {
    /// File names, diffs or formatted text, for standard output.
    pub output: String,
    pub errors: Diagnostics,
    failed_check: bool,
}

impl Report {
    pub fn exit_code(&self) -> u8 {
        match (self.errors.as_slice(), self.failed_check) {
            ([_, ..], _) => 2,
            ([], true) => 3,
            ([], false) => 0,
        }
    }
}

/// Formats the files that `arguments` select. An error in one file does not stop the others.
pub fn run(arguments: &Fmt, mut stdin: impl Read) -> Report {
    let is_piped = arguments.targets == ["-"];
    let mut run = Run {
        arguments,
        lists: arguments.list && !is_piped,
        writes: arguments.write && !is_piped && !arguments.check,
        report: Report::default(),
    };
    if is_piped {
        let mut bytes = Vec::new();
        let read = stdin.read_to_end(&mut bytes).map(|_| bytes);
        let outcome = run.format("<stdin>", read).map(drop);
        run.record(outcome);
    } else if arguments.targets.is_empty() {
        run.target(Path::new("."));
    } else {
        for path in &arguments.targets {
            run.target(Path::new(path));
        }
    }
    run.report
}

struct Run<'a> {
    arguments: &'a Fmt,
    lists: bool,
    writes: bool,
    report: Report,
}

impl Run<'_> {
    fn record(&mut self, outcome: Result<(), Diagnostics>) {
        self.report.errors.extend(outcome.err().unwrap_or_default());
    }

    fn target(&mut self, path: &Path) {
        let name = display_name(path);
        let outcome = match fs::metadata(path) {
            Err(error) => Err(failed("read", &name, &error)),
            Ok(metadata) if metadata.is_dir() => self.directory(path),
            Ok(_) if has_extension(&name) => self.file(path),
            Ok(_) => Err(Diagnostic::error(format!("cannot format {name}"))
                .with_detail(format!(
                    "The name must end in one of {}.",
                    EXTENSIONS.join(", ")
                ))
                .into()),
        };
        self.record(outcome);
    }

    fn directory(&mut self, path: &Path) -> Result<(), Diagnostics> {
        let entries = fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(|error| failed("list", &display_name(path), &error))?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            // A link to a directory is not followed, so the walk cannot loop.
            let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
            let outcome = match (is_directory, self.arguments.recursive) {
                _ if is_ignored(&name) => continue,
                (true, true) => self.directory(&entry.path()),
                (false, _) if has_extension(&name) => self.file(&entry.path()),
                _ => continue,
            };
            self.record(outcome);
        }
        Ok(())
    }

    fn file(&mut self, path: &Path) -> Result<(), Diagnostics> {
        let name = display_name(path);
        match self.format(&name, fs::read(path))? {
            Some(text) if self.writes => {
                replace(path, &text).map_err(|error| failed("write", &name, &error))
            }
            _ => Ok(()),
        }
    }

    /// Reports on one source, and returns the formatted text if that differs.
    fn format(
        &mut self,
        name: &str,
        read: io::Result<Vec<u8>>,
    ) -> Result<Option<String>, Diagnostics> {
        let source = decode(name, read.map_err(|error| failed("read", name, &error))?)?;
        let formatted = anneal_tf_format::format(&source)?;
        let differs = formatted != source.text();
        let (check, output) = (self.arguments.check, &mut self.report.output);
        self.report.failed_check |= check && differs;
        if differs && self.lists {
            output.extend([name, "\n"]);
        }
        // As in OpenTofu, `-check` without the list prints nothing at all.
        if differs && self.arguments.diff && (self.lists || !check) {
            let diff = diff(name, source.text(), &formatted);
            output.push_str(&diff.map_err(|error| failed("run `diff` for", name, &error))?);
        }
        if !(check || self.lists || self.writes || self.arguments.diff) {
            // OpenTofu ends the printed text with a line break, but not a rewritten file.
            output.extend([formatted.strip_suffix('\n').unwrap_or(&formatted), "\n"]);
        }
        Ok(differs.then_some(formatted))
    }
}

fn has_extension(name: &str) -> bool {
    EXTENSIONS.iter().any(|extension| name.ends_with(extension))
}

/// Returns whether a directory entry is hidden, or is an editor's backup.
fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || name.ends_with('~') || (name.starts_with('#') && name.ends_with('#'))
}

fn failed(operation: &str, name: &str, error: &io::Error) -> Diagnostics {
    Diagnostic::error(format!("cannot {operation} {name}: {error}")).into()
}

fn decode(name: &str, bytes: Vec<u8>) -> Result<Source, Diagnostics> {
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        Diagnostic::error(format!("line {line} of {name} is not valid UTF-8"))
            .with_detail("Save the file as UTF-8.")
    })?;
    Ok(Source::new(name, text))
}

/// Returns `path` relative to the current directory, without needless `.` and `..`.
fn display_name(path: &Path) -> String {
    let Ok(current) = env::current_dir() else {
        return path.display().to_string();
    };
    let mut absolute = PathBuf::new();
    for component in current.join(path).components() {
        if component == Component::ParentDir {
            absolute.pop();
        } else {
            absolute.push(component);
        }
    }
    let mut relative = PathBuf::new();
    for ancestor in current.ancestors() {
        if let Ok(rest) = absolute.strip_prefix(ancestor) {
            relative.extend(rest);
            break;
        }
        relative.push("..");
    }
    if relative.as_os_str().is_empty() {
        relative.push(".");
    }
    relative.display().to_string()
}

/// Replaces the content of the file that `path` leads to, and keeps the file's owner and mode.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    // A rename ignores the file's permissions. Opening the file checks them.
    let mut original = OpenOptions::new().write(true).open(&path)?;
    let metadata = original.metadata()?;
    let options = anneal_atomic_file::Options::new(Durability::Content);
    let staged = options.stage(&path, text.as_bytes()).and_then(|staged| {
        fchown(staged.as_file(), Some(metadata.uid()), Some(metadata.gid()))?;
        staged.as_file().set_permissions(metadata.permissions())?;
        Ok(staged)
    });
    match staged {
        Ok(staged) if metadata.nlink() == 1 => staged.commit(),
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
        // A new file cannot stand in for one with hard links, another owner or a read-only parent.
        _ => {
            original.write_all(text.as_bytes())?;
            original.set_len(text.len() as u64)
        }
    }
}

/// Returns a unified diff. OpenTofu runs the system's `diff` too, so the hunks are the same.
fn diff(name: &str, old: &str, new: &str) -> io::Result<String> {
    let mut command = Command::new("diff");
    let mut files = Vec::new();
    for (side, text) in [("old", old), ("new", new)] {
        let mut file = NamedTempFile::new()?;
        file.write_all(text.as_bytes())?;
        command.args(["-L", &format!("{side}/{name}")]);
        files.push(file);
    }
    let output = command
        .arg("-u")
        .args(files.iter().map(NamedTempFile::path))
        .output()?;
    if output.status.code() != Some(1) {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!(
            "{}: {}",
            output.status,
            message.trim()
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn arguments(path: impl AsRef<Path>) -> Fmt {
        Fmt {
            targets: vec![path.as_ref().display().to_string()],
            list: true,
            write: true,
            diff: false,
            check: false,
            recursive: true,
        }
    }

    #[test]
    fn rewrites_only_valid_configuration_files_and_keeps_links_and_modes() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("sub")).unwrap();
        fs::create_dir(path(".hidden")).unwrap();
        for name in ["sub/a.tfvars", ".hidden/a.tf", "a.hcl", "target", "hard"] {
            fs::write(path(name), "a  =  1\n").unwrap();
        }
        fs::write(path("broken.tf"), "a=[\n").unwrap();
        fs::set_permissions(path("target"), PermissionsExt::from_mode(0o666)).unwrap();
        symlink("target", path("link.tf")).unwrap();
        symlink(".", path("loop")).unwrap();
        fs::hard_link(path("hard"), path("hard.tofu")).unwrap();

        let report = run(&arguments(directory.path()), io::empty());

        assert_eq!((report.exit_code(), report.errors.len()), (2, 1));
        assert_eq!(report.output.lines().count(), 3, "{}", report.output);
        let read = |name| fs::read_to_string(path(name)).unwrap();
        assert_eq!(["sub/a.tfvars", "target", "hard"].map(read), ["a = 1\n"; 3]);
        assert_eq!([".hidden/a.tf", "a.hcl"].map(read), ["a  =  1\n"; 2]);
        assert_eq!(read("broken.tf"), "a=[\n");
        assert!(path("link.tf").is_symlink());
        assert_eq!(fs::metadata(path("target")).unwrap().mode() & 0o777, 0o666);
    }

    #[test]
    fn check_prints_a_diff_and_exits_with_3_without_writing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.tf");
        fs::write(&path, "a=1\n").unwrap();
        let mut check = arguments(&path);
        (check.check, check.diff) = (true, true);

        let report = run(&check, io::empty());

        assert_eq!(report.exit_code(), 3);
        assert!(report.output.ends_with("a.tf\n@@ -1 +1 @@\n-a=1\n+a = 1\n"));
        assert_eq!(fs::read_to_string(&path).unwrap(), "a=1\n");
    }

    #[test]
    fn standard_input_is_formatted_to_standard_output() {
        let report = run(&arguments("-"), b"a=1".as_slice());
        assert_eq!((report.exit_code(), &*report.output), (0, "a = 1\n"));

        let report = run(&arguments("-"), b"a=1\n# \xe9\n".as_slice());
        assert_eq!((report.exit_code(), &*report.output), (2, ""));
        assert!(report.errors[0].summary.starts_with("line 2 of <stdin>"));
    }
}
