//! An operator's answers about held instances, and the rules for giving them.

use anneal_client::v1;
use anneal_provider_core::is_hosted;
use anneal_report::address::with_addresses;
use anneal_report::unresolved::{ID_PLACEHOLDER, Unresolved};

#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    Absent,
    /// An empty id stands for the id on record, here and in `Tainted`.
    Present(String),
    Tainted(String),
}

/// The operator's statement about one instance.
#[derive(Debug)]
pub struct Answer {
    pub held: Unresolved,
    pub verdict: Verdict,
    /// Whether the cluster has read the object, and found no other resource that manages it.
    pub is_compared: bool,
}

impl Answer {
    pub fn new(held: Unresolved, verdict: Verdict) -> Self {
        Self {
            held,
            verdict,
            is_compared: false,
        }
    }

    /// Returns the id that the operator has given, if any.
    pub fn id(&self) -> Option<&str> {
        match &self.verdict {
            Verdict::Present(id) | Verdict::Tainted(id) if !id.is_empty() => Some(id),
            _ => None,
        }
    }

    /// Returns whether the answer has an id that a Terraform provider can check.
    pub fn has_plugin_id(&self) -> bool {
        self.id().is_some() && is_hosted(&self.held.kind)
    }

    fn is_tainted(&self) -> bool {
        matches!(self.verdict, Verdict::Tainted(_))
    }

    /// Returns why the answer is incomplete, or contradicts the state or an `earlier` answer.
    pub fn problem(&self, earlier: &[Self]) -> Option<String> {
        let name = self.held.address();
        let lacks_id = self.id().is_none() && self.held.needs_id();
        if self.id() == Some(ID_PLACEHOLDER) {
            return Some(format!("replace {ID_PLACEHOLDER} with the ID of {name}"));
        }
        if lacks_id && self.verdict != Verdict::Absent {
            return Some(format!("{name} has no ID on record, so give {name}=ID"));
        }
        if self.held.physical_id.is_some() && self.is_tainted() {
            return Some(format!("{name} has an object on record, so give --present"));
        }
        if earlier
            .iter()
            .any(|it| it.held.instance == self.held.instance)
        {
            return Some(format!("{name} has more than one answer"));
        }
        let id = self.id()?;
        let shares_id = |it: &&Self| it.held.kind == self.held.kind && it.id() == Some(id);
        let other = earlier.iter().find(shares_id)?.held.address();
        Some(format!(
            "the ID {id} is given for both {other} and {name} (if the objects differ, resolve one \
             at a time)"
        ))
    }
}

/// The instances of a stack that take an answer.
#[derive(Debug, Default)]
pub struct Answerable {
    pub held: Vec<Unresolved>,
    /// The instances whose earlier answer can still be corrected.
    answered: Vec<Unresolved>,
}

impl Answerable {
    pub fn add(&mut self, resource: &v1::Resource) {
        self.held.extend(Unresolved::of(resource));
        if resource.has_unread_id {
            // The id on record is the earlier answer, so a correction must name the object again.
            self.answered.push(Unresolved {
                resource: resource.name.clone(),
                kind: resource.r#type.clone(),
                instance: resource.instance,
                ..Unresolved::default()
            });
        }
    }

    /// Matches each verdict with the resource that it names. The error describes the first problem.
    pub fn answers<'a>(
        &self,
        verdicts: impl IntoIterator<Item = (&'a str, Verdict)>,
    ) -> Result<Vec<Answer>, String> {
        let mut answers = Vec::new();
        for (name, verdict) in verdicts {
            let mut answer = Answer::new(self.select(name)?.clone(), verdict);
            let is_corrected = |it: &Unresolved| it.instance == answer.held.instance;
            // A call with the wrong id may have put the instance on hold again.
            if answer.id().is_some() && self.answered.iter().any(is_corrected) {
                answer.held.physical_id = None;
            }
            if let Some(problem) = answer.problem(&answers) {
                return Err(problem);
            }
            answers.push(answer);
        }
        Ok(answers)
    }

    /// Returns the instance of the resource with the name or address `name`.
    fn select(&self, name: &str) -> Result<&Unresolved, String> {
        let is_named =
            |it: &&Unresolved| it.resource == name || with_addresses(&it.resource) == name;
        match Vec::from_iter(self.held.iter().filter(is_named))[..] {
            [only] => Ok(only),
            [] => (self.answered.iter().find(is_named))
                .ok_or_else(|| format!("{name} has no action with an unknown outcome")),
            _ => Err(format!(
                "{name} has several held instances, so use `anneal resource resolve --instance`"
            )),
        }
    }
}

/// Parses `RESOURCE[=ID]`. Both an instance key and an id may contain an equals sign.
pub fn with_id(argument: &str, verdict: fn(String) -> Verdict) -> (&str, Verdict) {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let separator = argument.find(|character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == '=' && !is_quoted
    });
    match separator {
        Some(at) => (&argument[..at], verdict(argument[at + 1..].to_owned())),
        None => (argument, verdict(String::new())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers for a stack with two holds, an answered resource `x.c`, and a settled one `x.d`.
    fn verdicts(options: &str) -> Result<Vec<(u64, Verdict)>, String> {
        let mut stack = Answerable::default();
        for (instance, name) in (1..).zip(["x.a", r#"module.m["k=v"]/x.b"#, "x.c", "x.d"]) {
            let is_held = instance <= 2;
            stack.add(&v1::Resource {
                name: name.into(),
                r#type: "x".into(),
                instance,
                observed: if is_held { "unknown" } else { "present" }.into(),
                physical_id: if is_held { "" } else { "wrong" }.into(),
                has_unread_id: instance == 3,
                reason_details: vec![v1::CodedMessage {
                    code: "on_hold".into(),
                    ..Default::default()
                }],
                ..Default::default()
            });
        }
        let words = Vec::from_iter(options.split(' '));
        let answers = stack.answers(words.chunks(2).map(|pair| match pair[0] {
            "--tainted" => with_id(pair[1], Verdict::Tainted),
            "--present" => with_id(pair[1], Verdict::Present),
            _ => (pair[1], Verdict::Absent),
        }))?;
        Ok(Vec::from_iter(
            answers.into_iter().map(|it| (it.held.instance, it.verdict)),
        ))
    }

    #[test]
    fn keys_and_ids_may_contain_equals_signs() {
        assert_eq!(
            verdicts(r#"--tainted module.m["k=v"].x.b=dc=eu --absent x.a"#).unwrap(),
            [
                (2, Verdict::Tainted("dc=eu".to_owned())),
                (1, Verdict::Absent)
            ]
        );
    }

    #[test]
    fn unread_id_can_be_corrected() {
        let corrected = verdicts("--tainted x.c=right").unwrap();
        assert_eq!(corrected, [(3, Verdict::Tainted("right".to_owned()))]);
    }

    #[test]
    fn one_invalid_answer_rejects_all() {
        for (options, problem) in [
            ("--present x.a=1 --absent x.d", "x.d has no action"),
            ("--present x.a=1 --absent x.a", "more than one answer"),
            ("--tainted x.a", "give x.a=ID"),
            ("--tainted x.c", "give x.c=ID"),
            ("--tainted x.a=<ID>", "replace <ID>"),
            (
                r#"--tainted x.a=1 --present module.m["k=v"].x.b=1"#,
                "given for both",
            ),
        ] {
            let error = verdicts(options).unwrap_err();
            assert!(error.contains(problem), "{options}: {error}");
        }
    }
}
