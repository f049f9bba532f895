//! Renders the resources that are on hold because the outcome of an action is unknown.

use anneal_client::{StackName, v1};
use serde::Serialize;

use crate::address::{shell_argument, with_addresses};
use crate::columns::paragraph;
use crate::text;

/// Indentation of the lines below a resource's heading.
const DETAIL_MARGIN: usize = 4;

/// An instance that waits for an operator to say whether its object exists.
#[derive(Debug, Serialize)]
pub struct Unresolved {
    pub resource: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub instance: u64,
    /// The id on record. A create usually has none.
    pub physical_id: Option<String>,
    /// Why the outcome is unknown. Empty if the event of the hold is no longer retained.
    pub reason: String,
    /// The ids of objects that may belong to the instance.
    pub candidates: Vec<String>,
}

impl Unresolved {
    /// Returns the instances of `resource` that are on hold, without reasons and candidates.
    pub fn of(resource: &v1::Resource) -> impl Iterator<Item = Self> {
        let current = (resource.instance, &resource.physical_id);
        let current = (current, &resource.observed, &resource.reason_details);
        let deposed = resource.deposed.iter().map(|it| {
            let instance = (it.instance, &it.physical_id);
            (instance, &it.observed, &it.reason_details)
        });
        let is_hold = |it: &v1::CodedMessage| matches!(&*it.code, "on_hold" | "resolve_required");
        let held = std::iter::once(current).chain(deposed);
        // The reason of a resource may be about one of its deposed instances.
        held.filter(move |(_, observed, why)| *observed == "unknown" && why.iter().any(is_hold))
            .map(|((instance, physical_id), ..)| Self {
                resource: resource.name.clone(),
                kind: resource.r#type.clone(),
                instance,
                physical_id: text::non_empty(physical_id.clone()),
                reason: String::new(),
                candidates: Vec::new(),
            })
    }

    /// Takes the reason and the candidates from the log entry of the instance's last hold.
    /// `events` are ordered from oldest to newest.
    pub fn describe(&mut self, events: &[v1::Event]) {
        let own = || events.iter().filter(|it| it.instance == self.instance);
        let Some(hold) = own().rfind(|event| event.kind == "on_hold") else {
            return;
        };
        let found = own().filter(|it| it.index == hold.index && it.code == "candidate_found");
        let ids = found.filter_map(|event| event.argument("physical_id"));
        self.candidates = ids.map(str::to_owned).collect();
        self.reason.clone_from(&hold.text);
    }
}

/// Formats each instance with its reason and candidates, followed by the command that resolves them.
pub fn render(stack: &StackName, held: &[Unresolved]) -> String {
    let Some(first) = held.first() else {
        return format!("{stack}: no action has an unknown outcome\n");
    };
    let count = text::pluralize(held.len() as u64, "action");
    let mut lines = vec![format!(
        "Stack {stack} has {count} with an unknown outcome:\n\n"
    )];
    for it in held {
        let heading = format!("{}  ({})", with_addresses(&it.resource), it.kind);
        lines.push(format!("  {}\n", text::one_line(&heading)));
        if !it.reason.is_empty() {
            lines.push(paragraph(&text::one_line(&it.reason), DETAIL_MARGIN));
        }
        let recorded = it.physical_id.iter().map(|id| ("object", id));
        for (label, id) in recorded.chain(it.candidates.iter().map(|id| ("candidate", id))) {
            let id = text::one_line(id);
            lines.push(format!("{:DETAIL_MARGIN$}{label}: {id}\n", ""));
        }
    }
    let command = format!("anneal stack resolve {}", text::stack_arguments(stack));
    let resource = shell_argument(&first.resource);
    lines.push(format!(
        "\nA candidate may belong to someone else. Check which objects exist, and then give one \
         option\nfor each resource:\n\n  \
         {command} --tainted {resource}=ID  # exists; the next apply replaces it\n  \
         {command} --present {resource}=ID  # exists, and is complete\n  \
         {command} --absent {resource}      # does not exist\n"
    ));
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(code: &str) -> Vec<v1::CodedMessage> {
        vec![v1::CodedMessage {
            code: code.into(),
            ..Default::default()
        }]
    }

    fn resource(observed: &str, code: &str) -> v1::Resource {
        v1::Resource {
            name: "aws_instance.web".into(),
            instance: 7,
            observed: observed.into(),
            reason_details: reason(code),
            ..Default::default()
        }
    }

    #[test]
    fn only_unknown_instances_on_hold_are_listed() {
        let instances =
            |it: &v1::Resource| Vec::from_iter(Unresolved::of(it).map(|it| it.instance));
        assert_eq!(instances(&resource("unknown", "on_hold")), [7]);
        assert!(instances(&resource("unknown", "takeover_pending")).is_empty());
        let mut replaced = resource("present", "on_hold");
        replaced.deposed.push(v1::Deposed {
            instance: 3,
            observed: "unknown".into(),
            reason_details: reason("on_hold"),
            ..Default::default()
        });
        assert_eq!(instances(&replaced), [3]);
    }

    #[test]
    fn candidates_come_from_the_last_hold_of_the_instance() {
        let events = [
            (1, 7, "looked", "stale"),
            (1, 7, "on_hold", ""),
            (2, 7, "looked", "i-1"),
            (2, 8, "looked", "other"),
            (2, 7, "on_hold", ""),
        ]
        .map(|(index, instance, kind, id)| v1::Event {
            index,
            instance,
            kind: kind.into(),
            code: (if id.is_empty() { "" } else { "candidate_found" }).into(),
            arguments: [("physical_id".into(), id.into())].into(),
            text: format!("reason {index}"),
            ..Default::default()
        });
        let mut held = Vec::from_iter(Unresolved::of(&resource("unknown", "on_hold")));
        held[0].describe(&events);
        assert_eq!(held[0].candidates, ["i-1"]);
        let shown = render(&StackName::new("shop"), &held);
        assert!(shown.contains("reason 2\n    candidate: i-1\n"), "{shown}");
        assert!(shown.contains("resolve shop --tainted aws_instance.web=ID"));
    }
}
