//! Rules for the credentials that a run passes. Clients and members must agree on these answers.

use std::collections::BTreeSet;
use std::fmt;

use crate::v1::{self, PassedCredentials, PassedFile, PassedNames, PassedVariable};

/// Maximum total size of a run's variables and files, in bytes. Every voter holds a copy in memory.
pub const MAX_BYTES: usize = 1 << 20;
/// Maximum number of a run's files.
pub const MAX_FILES: usize = 256;
/// Maximum total size of a run's variables, in bytes. Linux refuses to start a program that has a
/// single variable of 128 KiB.
const MAX_VARIABLE_BYTES: usize = 120 << 10;
/// Maximum number of a run's patterns, each of which is compared with every stored secret.
const MAX_PATTERNS: usize = 256;

/// Variables that Anneal sets itself, or that control how programs are found and loaded.
const RESERVED_NAMES: [&str; 6] = ["BASH_ENV", "ENV", "GCONV_PATH", "HOME", "PATH", "TMPDIR"];
const RESERVED_PREFIXES: [&str; 4] = ["ANNEAL_", "LD_", "PLUGIN_", "TF_PLUGIN_"];

/// The name of the document that holds the credentials. Never shown, but never change it: members
/// recognize the credentials of a deletion by this name, and keep them out of a stored review.
pub const DOCUMENT: &str = "--pass-env, --pass-file or --clean-workdir (this member is too old: \
                            upgrade all members of the cluster)";

/// Returns whether neither a stored secret nor a run may set the variable `name`.
pub fn is_reserved_variable(name: &str) -> bool {
    let has_prefix = |prefix: &&str| name.starts_with(prefix);
    RESERVED_NAMES.contains(&name) || RESERVED_PREFIXES.iter().any(has_prefix)
}

/// Returns whether `pattern`, in which `*` stands for any text, matches `name`.
pub fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = name.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

impl PassedNames {
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.files.is_empty()
    }

    /// Returns whether a pattern matches the variable `name`.
    pub fn matches(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| matches(pattern, name))
    }

    /// Returns the flag with which a run that passes `self` would also pass what an `earlier` run
    /// did, or `None` if nothing is missing. Files lie elsewhere on every machine, so a run that
    /// passes anything need not repeat them.
    pub fn missing_flag(&self, earlier: &Self) -> Option<String> {
        let patterns = earlier.patterns.iter().map(String::as_str);
        let missing = Vec::from_iter(patterns.filter(|pattern| !self.matches(pattern)));
        if !missing.is_empty() {
            return Some(format!("--pass-env '{}'", missing.join(",")));
        }
        let files = earlier.files.join(",").replace('\'', r"'\''");
        (self.is_empty() && !earlier.is_empty()).then(|| format!("--pass-file '{files}'"))
    }

    /// Checks the syntax of the names. The error does not quote a pattern, which may be a value that
    /// was passed by mistake.
    pub fn check(&self) -> Result<(), String> {
        let is_valid = |pattern: &String| is_variable_name(&pattern.replace('*', "_"));
        if !self.patterns.iter().all(is_valid) {
            let expected = "names of variables, such as 'AWS_*,KUBE_TOKEN', without their values";
            Err(format!("--pass-env takes {expected}"))
        } else if self.patterns.len() > MAX_PATTERNS || self.files.len() > MAX_FILES {
            Err(format!(
                "a run can pass at most {MAX_PATTERNS} patterns and {MAX_FILES} files"
            ))
        } else if (self.files.iter()).any(|path| path.contains(char::is_control)) {
            Err("a path in --pass-file contains a control character".to_owned())
        } else {
            Ok(())
        }
    }
}

impl PassedCredentials {
    /// Returns the patterns and the paths from which the credentials were collected.
    pub fn given_names(&self) -> PassedNames {
        self.names.clone().unwrap_or_default()
    }

    /// Explains why a run cannot take these credentials, if it cannot.
    pub fn check(&self) -> Result<(), String> {
        let names = self.given_names();
        names.check()?;
        (self.variables.iter()).try_for_each(|variable| variable.check(&names))?;
        let is_set = |variable: &PassedVariable| !variable.value.is_empty();
        if !names.patterns.is_empty() && !self.variables.iter().any(is_set) {
            return Err(format!(
                "--pass-env '{}' matches no variable that is set: check the step that obtains the \
                 credentials",
                names.patterns.join(",")
            ));
        }
        self.check_files()?;
        let variables = self.variables.iter();
        let variables: usize = variables.map(|it| it.name.len() + it.value.len()).sum();
        let files = self.files.iter();
        let files: usize = files
            .map(|it| it.path.len() + it.origin.len() + it.data.len())
            .sum();
        if variables > MAX_VARIABLE_BYTES || variables + files > MAX_BYTES {
            return Err(format!(
                "the passed credentials exceed {} KiB of variables, or {} KiB in all: pass fewer",
                MAX_VARIABLE_BYTES >> 10,
                MAX_BYTES >> 10
            ));
        }
        Ok(())
    }

    fn check_files(&self) -> Result<(), String> {
        if self.files.len() > MAX_FILES {
            return Err(format!("a run can pass at most {MAX_FILES} files"));
        }
        let paths = BTreeSet::from_iter(self.files.iter().map(|file| file.path.as_str()));
        let is_valid = |path: &&str| {
            let mut parents = path.match_indices('/').map(|(end, _)| &path[..end]);
            path.split('/').all(|part| !matches!(part, "" | "." | ".."))
                && !path.contains('\0')
                && !parents.any(|parent| paths.contains(parent))
        };
        match paths.iter().copied().find(|path| !is_valid(path)) {
            Some(path) => Err(format!("invalid path of a passed file: {path:?}")),
            None => Ok(()),
        }
    }
}

impl PassedVariable {
    fn check(&self, names: &PassedNames) -> Result<(), String> {
        let name = &self.name;
        if !is_variable_name(name) || !names.matches(name) || self.value.contains('\0') {
            Err(format!(
                "cannot pass the variable {name:?}: narrow --pass-env"
            ))
        } else if is_reserved_variable(name) || name.starts_with("DYLD_") {
            Err(format!(
                "cannot pass {name}, which controls how a member starts programs: narrow --pass-env"
            ))
        } else {
            Ok(())
        }
    }
}

impl v1::Configuration {
    /// Makes a stored plan use the credentials of the command that applies the plan. The plan keeps
    /// its own names, which that command must pass too.
    pub fn choose_credentials(
        &mut self,
        credentials: Option<&PassedCredentials>,
        choice: v1::ClusterCredentials,
    ) {
        if choice == v1::ClusterCredentials::Run {
            self.passed = None;
        }
        if choice != v1::ClusterCredentials::Unspecified {
            self.set_cluster_credentials(choice);
        }
        if self.passed.is_none() {
            self.passed = credentials.map(PassedCredentials::given_names);
        }
    }
}

impl fmt::Debug for PassedVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PassedVariable").field(&self.name).finish()
    }
}

impl fmt::Debug for v1::StoredIssuerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StoredIssuerKey").field(&self.id).finish()
    }
}

impl fmt::Debug for PassedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PassedFile").field(&self.path).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(patterns: &str, files: &str) -> PassedNames {
        let list = |text: &str| text.split_terminator(',').map(str::to_owned).collect();
        PassedNames {
            patterns: list(patterns),
            files: list(files),
        }
    }

    fn credentials(patterns: &str, name: &str, value: &str) -> PassedCredentials {
        PassedCredentials {
            names: Some(names(patterns, "")),
            variables: vec![PassedVariable {
                name: name.to_owned(),
                value: value.to_owned(),
                is_path: false,
            }],
            files: Vec::new(),
        }
    }

    #[test]
    fn star_matches_any_text() {
        for (pattern, name, expected) in [
            ("AWS_*", "AWS_REGION", true),
            ("AWS_*", "NOT_AWS_REGION", false),
            ("KUBE", "KUBE_TOKEN", false),
            ("*_TOKEN", "KUBE_TOKEN", true),
            ("A*B*A", "ABA", true),
            ("AB*BA", "ABA", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn later_run_must_cover_the_earlier_patterns() {
        let earlier = names("AWS_PROFILE,KUBE_*", "~/.kube/config");
        assert_eq!(names("AWS_*,KUBE*", "").missing_flag(&earlier), None);
        let flag = names("AWS_*,KUBE_TOKEN", "").missing_flag(&earlier);
        assert_eq!(flag.unwrap(), "--pass-env 'KUBE_*'");
        let earlier = names("", "~/.kube/config");
        assert_eq!(names("", "/tmp/config").missing_flag(&earlier), None);
        let flag = names("", "").missing_flag(&earlier);
        assert_eq!(flag.unwrap(), "--pass-file '~/.kube/config'");
    }

    #[test]
    fn unusable_credentials_are_refused_without_their_values() {
        assert_eq!(credentials("A*,B", "A1", "hunter2").check(), Ok(()));
        for (given, reason) in [
            (credentials("L*", "LD_PRELOAD", "hunter2"), "LD_PRELOAD"),
            (credentials("*", "PATH", "hunter2"), "starts programs"),
            (credentials("A*", "A", ""), "matches no variable"),
            (credentials("A=hunter2", "A", "hunter2"), "without their"),
            (credentials("A", "B", "hunter2"), "narrow"),
            (credentials("A", "A", &"hunter2".repeat(20_000)), "exceed"),
        ] {
            let error = given.check().unwrap_err();
            assert!(error.contains(reason), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
            assert!(!format!("{:?}", given.variables).contains("hunter2"));
        }
    }

    #[test]
    fn file_cannot_leave_the_home_directory() {
        for paths in ["/etc/key", "../key", "a/./key", "a,a/key"] {
            let file = |path: &str| PassedFile {
                path: path.to_owned(),
                ..PassedFile::default()
            };
            let given = PassedCredentials {
                files: paths.split(',').map(file).collect(),
                ..PassedCredentials::default()
            };
            assert!(given.check().is_err(), "{paths}");
        }
    }
}
