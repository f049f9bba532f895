//! The summary of a plan, which is the same for both languages and in every interface.

use std::fmt;

/// The number of objects that a plan acts on, for each action.
///
/// `Display` writes Terraform's sentence, which tools such as Atlantis parse, without the final
/// period. A second sentence follows if the first cannot express the whole plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Existing objects that the stack starts to manage.
    pub import: u64,
    /// New objects, other than replacements.
    pub create: u64,
    /// Objects that change in place, including those in `reuse` and `may_replace`.
    pub update: u64,
    /// Objects that are replaced. Each is shown as an addition and as a destruction.
    pub replace: u64,
    /// Objects that are destroyed without a replacement.
    pub delete: u64,
    /// Objects that the stack stops managing, but keeps.
    pub forget: u64,
    /// Replaced objects that return to use.
    pub reuse: u64,
    /// Objects whose replacement depends on values that are known after apply.
    pub may_replace: u64,
    /// Members of groups that may shrink.
    pub may_delete: u64,
    /// Objects whose import is not possible.
    pub not_importable: u64,
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.import > 0 {
            write!(f, "{} to import, ", self.import)?;
        }
        let (add, destroy) = (self.create + self.replace, self.delete + self.replace);
        write!(
            f,
            "{add} to add, {} to change, {destroy} to destroy",
            self.update
        )?;
        if self.forget > 0 {
            write!(f, ", {} to forget", self.forget)?;
        }
        let details = [
            (self.replace, "will be replaced"),
            (self.reuse, "will be reused"),
            (self.may_replace, "may be replaced"),
            (self.may_delete, "may be deleted"),
            (self.not_importable, "cannot be imported"),
        ];
        let mut separator = ".";
        for (count, phrase) in details.into_iter().filter(|(count, _)| *count > 0) {
            write!(f, "{separator} {count} {phrase}")?;
            separator = ",";
        }
        Ok(())
    }
}
