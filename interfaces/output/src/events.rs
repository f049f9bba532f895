//! Formats events as lines with aligned columns.

use anneal_client::v1;
use anneal_tf_modules::address::InstanceAddress;

use crate::address::with_addresses;
use crate::text;

/// Width of the column of event kinds. The few kinds that are longer shift their message.
const KIND_WIDTH: usize = 9;
/// Maximum width of the column of names, so that one long address does not widen every line.
const MAX_NAME_WIDTH: usize = 60;

/// The codes of the messages that compare an object with "the template".
const COMPARISON_CODES: [&str; 4] = [
    "refreshed_matching",
    "refreshed_different",
    "drift_cleared",
    "instance_reused",
];

/// The layout of a sequence of events. The column of names grows to fit the longest name so far.
#[derive(Debug, Clone, Copy, Default)]
pub struct EventColumns {
    /// Whether the name of a resource follows the name of its stack.
    shows_stack: bool,
    name_width: usize,
}

impl EventColumns {
    /// Creates a layout that names resources as `STACK/RESOURCE`.
    pub fn with_stack() -> Self {
        Self {
            shows_stack: true,
            name_width: 0,
        }
    }

    /// Creates a layout with room for the events of the resources that a plan changes.
    pub fn for_plan(stack: &str, resources: &[v1::PreviewResource]) -> Self {
        let mut columns = Self::default();
        columns.fit(stack, "");
        for resource in resources
            .iter()
            .filter(|resource| resource.action != "unchanged")
        {
            columns.fit(stack, &resource.name);
        }
        columns
    }

    /// Makes room for `resource`, or for the stack if `resource` is empty, and returns its name.
    pub fn fit(&mut self, stack: &str, resource: &str) -> String {
        let name = match with_addresses(resource) {
            _ if resource.is_empty() => stack.to_owned(),
            address if self.shows_stack => format!("{stack}/{address}"),
            address => address.into_owned(),
        };
        self.name_width = name.chars().count().clamp(self.name_width, MAX_NAME_WIDTH);
        name
    }

    /// Formats an event. Names are aligned on the right, next to the kind that says what happened.
    pub fn line(&mut self, event: &v1::Event) -> String {
        let name = self.fit(&event.stack, &event.resource);
        let kind = text::display_name(&event.kind);
        let mut message = with_addresses(without_repeated_kind(&kind, &event.text));
        if COMPARISON_CODES.contains(&event.code.as_str())
            && InstanceAddress::from_resource_name(&event.resource).is_some()
        {
            message = message.replace("the template", "the configuration").into();
        }
        if event.kind == "revised" {
            message = crate::history::without_doubled_by(&message).into();
        }
        let (time, message) = (text::time(event.time_ms), text::indented(&message, 4));
        let line = format!(
            "{time}  {name:>0$}  {kind:<KIND_WIDTH$}  {message}",
            self.name_width
        );
        line.trim_end().to_owned()
    }
}

/// Removes the part of an event's message that only repeats the event's kind, or says "done".
fn without_repeated_kind<'a>(kind: &str, message: &'a str) -> &'a str {
    if kind == "deleting" {
        return message.trim_start_matches("deleting ");
    }
    let details = [kind, "done"].into_iter().find_map(|label| {
        let rest = message.strip_prefix(label)?;
        let detail = rest.strip_prefix(": ").or(rest.strip_prefix("; "));
        detail.or(rest.is_empty().then_some(""))
    });
    details.unwrap_or(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_of_a_review_says_by_once() {
        let line = EventColumns::default().line(&v1::Event {
            kind: "revised".into(),
            text: "revision 1, by planned by token ci, approved by token ben".into(),
            ..Default::default()
        });
        let expected = "revision 1, planned by token ci, approved by token ben";
        assert!(line.ends_with(expected), "{line}");
    }

    #[test]
    fn lines_are_aligned_and_say_each_thing_once() {
        let planned = v1::PreviewResource {
            name: "terraform_data.a".into(),
            ..Default::default()
        };
        let mut columns = EventColumns::for_plan("web", &[planned]);
        for (resource, kind, code, text, expected) in [
            (
                "",
                "revised",
                "revised",
                "revision 1",
                "             web  revised    revision 1",
            ),
            (
                "db",
                "created",
                "applied",
                "done",
                "              db  created",
            ),
            (
                "db",
                "updated",
                "applied",
                "done; slowly",
                "              db  updated    slowly",
            ),
            (
                "db",
                "instance_deleted",
                "",
                "deleted",
                "              db  deleted",
            ),
            (
                "db",
                "failed",
                "",
                "create: full",
                "              db  failed     create: full",
            ),
            (
                "terraform_data.a",
                "looked",
                "refreshed_matching",
                "refreshed: exists and matches the template",
                "terraform_data.a  refreshed  exists and matches the configuration",
            ),
        ] {
            let line = columns.line(&v1::Event {
                stack: "web".into(),
                resource: resource.into(),
                kind: kind.into(),
                code: code.into(),
                text: text.into(),
                ..Default::default()
            });
            assert_eq!(line.split_once("  ").unwrap().1, expected);
        }
    }
}
