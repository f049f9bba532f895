//! Parses mutant files, which consist of header lines followed by a unified diff.

use std::{fs, io, path::Path};

use super::detector::{DetectionBudget, Detector};

/// A deliberate bug, stored as a patch, with one of the tests that must catch the bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// File name without the extension.
    pub name: String,
    /// Short description of the bug (the `Breaks:` header).
    pub breaks: String,
    /// Tests that must catch the bug (the `Found by:` header).
    pub detector: Detector,
    /// How many simulation runs or seconds the tests may take to detect the bug (the `Within:`
    /// header).
    pub budget: DetectionBudget,
    /// The full content of the mutant file. `git apply` ignores the metadata lines before the diff.
    pub text: String,
}

impl Mutant {
    /// Parses the content of a mutant file. Returns a mutant for each pair of `Found by:` and
    /// `Within:` lines.
    ///
    /// # Errors
    ///
    /// Returns an error if a header line is missing or invalid, if the file has no diff, or if none
    /// of the tests runs as in CI.
    pub fn parse(name: &str, text: &str) -> Result<Vec<Self>, String> {
        let header: Vec<&str> = text
            .lines()
            .take_while(|line| !line.starts_with("diff "))
            .collect();
        let with_name = |error: String| format!("{name}: {error}");
        let field = |key: &str, number: usize| {
            let mut lines = header.iter().filter_map(|line| line.strip_prefix(key));
            let value = lines.nth(number).map(|line| line.trim().to_owned());
            value.ok_or_else(|| with_name(format!("missing header line \"{key} …\"")))
        };
        if header.len() == text.lines().count() {
            return Err(format!("{name}: the patch contains no diff"));
        }
        let detectors = header.iter().filter(|line| line.starts_with("Found by:"));
        let mut mutants = Vec::new();
        for number in 0..detectors.count().max(1) {
            mutants.push(Self {
                name: name.to_owned(),
                breaks: field("Breaks:", 0)?,
                detector: field("Found by:", number)?.parse().map_err(with_name)?,
                budget: field("Within:", number)?.parse().map_err(with_name)?,
                text: text.to_owned(),
            });
        }
        let runs_as_in_ci = |mutant: &Self| matches!(mutant.budget, DetectionBudget::Seconds(_));
        if !mutants.iter().any(runs_as_in_ci) {
            return Err(format!(
                "{name}: CI must catch the bug: name a test with \"Within: N seconds\""
            ));
        }
        Ok(mutants)
    }
}

/// Loads all mutants in `directory`, sorted by name.
///
/// # Errors
///
/// Returns an error if a mutant cannot be read or parsed, or if the directory has no mutants.
pub fn all(directory: &Path) -> io::Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let Some(name) = path.file_stem().filter(|_| is_patch(&path)) else {
            continue;
        };
        let mutant = Mutant::parse(&name.to_string_lossy(), &fs::read_to_string(&path)?);
        mutants.extend(mutant.map_err(io::Error::other)?);
    }
    if mutants.is_empty() {
        let text = format!("{} has no mutants", directory.display());
        return Err(io::Error::other(text));
    }
    mutants.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(mutants)
}

fn is_patch(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "patch")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
Breaks: one and one is two.
Found by: anneal-node lib sums
Within: 30 seconds
diff --git a/one b/one
--- a/one
+++ b/one
";

    #[test]
    fn parses_mutant_header() {
        let mutant = Mutant::parse("sums", TEXT)
            .expect("the mutant should be valid")
            .remove(0);
        assert_eq!(mutant.breaks, "one and one is two.");
        assert_eq!(mutant.budget, DetectionBudget::Seconds(30));
        assert_eq!(mutant.detector.to_string(), "anneal-node lib sums");
    }

    #[test]
    fn mutant_needs_a_test_that_runs_as_in_ci() {
        let only_long = TEXT.replace("30 seconds", "30 histories");
        let error = Mutant::parse("sums", &only_long).unwrap_err();
        assert!(error.contains("CI must catch the bug"), "{error}");
        let both = format!("Found by: anneal-node it other\nWithin: 5 seconds\n{only_long}");
        let mutants = Mutant::parse("sums", &both).unwrap();
        let budgets: Vec<_> = mutants.iter().map(|mutant| mutant.budget).collect();
        assert_eq!(
            budgets,
            [DetectionBudget::Seconds(5), DetectionBudget::Histories(30)]
        );
    }

    #[test]
    fn incomplete_mutant_is_rejected() {
        for line in TEXT.lines().take(3) {
            let text = TEXT.replace(line, "");
            assert!(Mutant::parse("sums", &text).is_err(), "without {line}");
        }
        let header: String = TEXT.lines().take(3).collect::<Vec<_>>().join("\n");
        let error =
            Mutant::parse("sums", &header).expect_err("a mutant without a diff should be rejected");
        assert!(error.contains("contains no diff"), "{error}");
    }
}
