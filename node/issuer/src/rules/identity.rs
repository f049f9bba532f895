//! Recognizes the texts by which a cloud names the role of plans.

use anneal_proto::v1::CredentialRule;

use super::form::Form;
use super::set::RuleSet;
use crate::Phase;

/// The characters besides letters and digits that can continue the name of a role.
const NAME_PUNCTUATION: &str = "+.@_-/";

/// The role that a rule gives to plans, and the different role that the rule gives to applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanIdentity {
    form: Form,
    plan: String,
    apply: String,
}

impl PlanIdentity {
    /// Returns `None` unless `rule` gives plans and applies different roles.
    pub fn of(rule: &CredentialRule) -> Option<Self> {
        let plan = RuleSet::role(rule, Phase::Plan)?;
        let apply = RuleSet::role(rule, Phase::Apply)?;
        (plan != apply).then(|| Self {
            form: Form::of(&rule.name),
            plan: plan.to_owned(),
            apply: apply.to_owned(),
        })
    }

    pub fn plan_role(&self) -> &str {
        &self.plan
    }

    pub fn apply_role(&self) -> &str {
        &self.apply
    }

    /// Returns the part of the plan role that all of its spellings share. That part may be an
    /// ordinary word, and so proves nothing.
    pub fn short_name(&self) -> &str {
        let name = match self.form {
            Form::Aws => self.plan.rsplit('/').next(),
            Form::Google => self.plan.split('@').next(),
            Form::Azure | Form::Vault | Form::Custom => None,
        };
        name.filter(|name| !name.is_empty()).unwrap_or(&self.plan)
    }

    /// Returns whether `text` names the plan role, or a session of that role.
    pub fn is_in(&self, text: &str) -> bool {
        self.has_session_in(text) || !self.positions(text, &self.plan).is_empty()
    }

    /// Returns whether `text` names a session of the plan role, as AWS reports its caller.
    pub fn has_session_in(&self, text: &str) -> bool {
        (self.session_prefix(&self.plan)).is_some_and(|prefix| text.contains(&prefix))
    }

    pub fn has_apply_role_in(&self, text: &str) -> bool {
        !self.positions(text, &self.apply).is_empty()
    }

    /// Returns `text` with the apply role in place of the plan role.
    pub fn as_apply(&self, text: &str) -> String {
        let mut replaced = text.to_owned();
        for start in self.positions(text, &self.plan).into_iter().rev() {
            replaced.replace_range(start..start + self.plan.len(), &self.apply);
        }
        match (self.session_prefix(&self.plan)).zip(self.session_prefix(&self.apply)) {
            Some((plan, apply)) => replaced.replace(&plan, &apply),
            None => replaced,
        }
    }

    /// Returns the offsets at which `text` has `role`, and not merely the start or the end of a
    /// longer name.
    fn positions(&self, text: &str, role: &str) -> Vec<usize> {
        // Such a role is often an ordinary word, such as `read`.
        if matches!(self.form, Form::Vault | Form::Custom) && text != role {
            return Vec::new();
        }
        let is_name = |c: char| c.is_alphanumeric() || NAME_PUNCTUATION.contains(c);
        let is_whole = |start: &usize| {
            !text[..*start].ends_with(is_name) && !text[start + role.len()..].starts_with(is_name)
        };
        let starts = text.match_indices(role).map(|(start, _)| start);
        starts.filter(is_whole).collect()
    }

    /// Returns what the ARNs of all sessions of an AWS `role` contain. They omit the role's path.
    fn session_prefix(&self, role: &str) -> Option<String> {
        if self.form != Form::Aws {
            return None;
        }
        let (start, path) = role.split_once(":role/")?;
        let account = start.rsplit(':').next()?;
        let name = path.rsplit('/').next()?;
        Some(format!(":{account}:assumed-role/{name}/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(form: Form, plan: &str, apply: &str) -> PlanIdentity {
        PlanIdentity {
            form,
            plan: plan.to_owned(),
            apply: apply.to_owned(),
        }
    }

    #[test]
    fn role_and_its_sessions_are_replaced_but_not_the_account() {
        let apply = "arn:aws:iam::111:role/ci/web-apply";
        let aws = identity(Form::Aws, "arn:aws:iam::111:role/ci/web", apply);
        assert_eq!(aws.short_name(), "web");
        for (text, expected) in [
            ("arn:aws:iam::111:role/ci/web", apply),
            (
                r#"["arn:aws:iam::111:role/ci/web"]"#,
                r#"["arn:aws:iam::111:role/ci/web-apply"]"#,
            ),
            (
                "arn:aws:sts::111:assumed-role/web/session",
                "arn:aws:sts::111:assumed-role/web-apply/session",
            ),
        ] {
            assert!(aws.is_in(text), "{text}");
            assert_eq!(aws.as_apply(text), expected);
        }
        let other_account = "arn:aws:sts::222:assumed-role/web/session";
        for text in ["111", "arn:aws:iam::111:root", "web", apply, other_account] {
            assert!(!aws.is_in(text), "{text}");
            assert_eq!(aws.as_apply(text), text);
        }
    }

    #[test]
    fn only_a_role_with_a_global_name_is_found_within_a_text() {
        let google = identity(Form::Google, "plan@shop.test", "apply@shop.test");
        assert!(google.is_in("serviceAccount:plan@shop.test"));
        assert!(!google.is_in("floor-plan@shop.test"));
        let vault = identity(Form::Vault, "read", "write");
        assert!(vault.is_in("read") && !vault.is_in("read only"));
    }
}
