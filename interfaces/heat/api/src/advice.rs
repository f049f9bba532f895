//! Replaces advice to run `anneal`, which a Heat client cannot follow, with advice for Heat's own
//! interface.
//!
//! Providers and earlier releases store such advice as free text, so a message's code does not reveal
//! it. Only the wording of a response depends on this module, never a decision.

/// The start of a command in a message.
const COMMAND: &str = "`anneal ";
/// The separators that can introduce advice. The last of them precedes an alternative command.
const OPENERS: [&str; 6] = ["\n", ". ", "; ", ": ", ", or ", " or `"];
/// The separators that end advice.
const CLOSERS: [&str; 4] = ["\n", ". ", "; ", ": "];

const REPEAT: &str = "To continue, repeat the update or the deletion.";
const REPLACE: &str = "To replace the object, run `openstack stack resource mark unhealthy STACK \
    RESOURCE`, and update the stack.";
const RESOLVE: &str = "Delete any object that the create has left. Then run `openstack stack \
    resource mark unhealthy STACK RESOURCE`, and repeat the update or the deletion.";
const ABANDON: &str = "To stop managing the stack without deleting its objects, run `openstack \
    stack abandon STACK`.";
const AUTHENTICATE: &str = "Send a valid token in the header `X-Auth-Token`.";
/// The advice for every command that manages the cluster, and so has no counterpart in Heat.
const ASK_OPERATOR: &str = "Ask the cluster's operator for help.";

/// The advice for each command. The first matching prefix applies.
const ADVICE: [(&str, &str); 17] = [
    // Without the names of a stack and a resource, this command ends a failed deletion.
    ("resource resolve --absent", ABANDON),
    ("resource resolve", RESOLVE),
    ("resource mark --healthy", REPEAT),
    ("resource mark", REPLACE),
    ("resource restart", REPLACE),
    ("resource retry", REPEAT),
    ("stack resolve", RESOLVE),
    ("stack approve", REPEAT),
    ("stack abandon", ABANDON),
    (
        "stack explain",
        "See `openstack stack failures list STACK`.",
    ),
    ("stack export", ""),
    ("stack list", "See `openstack stack list`."),
    (
        "stack resources",
        "See `openstack stack resource list STACK`.",
    ),
    (
        "stack snapshot list",
        "See `openstack stack snapshot list STACK`.",
    ),
    (
        "stack watch",
        "See `openstack stack event list --follow STACK`.",
    ),
    ("login", AUTHENTICATE),
    ("token", AUTHENTICATE),
];

/// Removes each clause of `message` that names an `anneal` command, and appends what a Heat client
/// can do instead of the first command.
pub(crate) fn for_heat(message: &str) -> String {
    let Some((_, command)) = message.split_once(COMMAND) else {
        return message.to_owned();
    };
    let known = ADVICE.iter().find(|(start, _)| command.starts_with(start));
    let advice = known.map_or(ASK_OPERATOR, |(_, advice)| advice);
    let mut text = message.to_owned();
    while let Some(at) = text.find(COMMAND) {
        let openers = OPENERS.iter().filter_map(|it| text[..=at].rfind(it));
        let closers = CLOSERS.iter().filter_map(|it| text[at..].find(it));
        let start = openers.max().unwrap_or(0);
        let end = closers.min().map_or(text.len(), |length| at + length);
        text.replace_range(start..end, "");
    }
    match text.trim_matches(['.', ';', ':', ',', ' ', '\n']) {
        "" => advice.to_owned(),
        cause if advice.is_empty() => cause.to_owned(),
        cause => format!("{cause}. {advice}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_replaced_and_the_cause_is_kept() {
        for (message, cause, advice) in [
            (
                "1 action held for approval: run `anneal stack approve web`",
                "1 action held for approval",
                REPEAT,
            ),
            (
                "cannot determine whether instance 3 exists: check manually, then run `anneal \
                 resource resolve web db --absent` or `anneal resource resolve web db --present=ID`",
                "cannot determine whether instance 3 exists",
                RESOLVE,
            ),
            (
                "not reachable. Repeat the request as a member, or leave the object in the cloud \
                 with `anneal resource resolve --absent`",
                "not reachable. Repeat the request as a member",
                ABANDON,
            ),
            (
                "a: needs a higher level: run `anneal cluster upgrade` first\nb: is größer",
                "a: needs a higher level\nb: is größer",
                ASK_OPERATOR,
            ),
            (
                "authentication required: run `anneal login`, or set ANNEAL_TOKEN to a token",
                "authentication required",
                AUTHENTICATE,
            ),
        ] {
            assert_eq!(for_heat(message), format!("{cause}. {advice}"));
        }
    }

    #[test]
    fn alternative_command_is_dropped() {
        let message = "not written by `openstack stack export` or `anneal stack export`: no name";
        assert_eq!(
            for_heat(message),
            "not written by `openstack stack export`: no name"
        );
    }

    #[test]
    fn other_messages_are_unchanged() {
        for message in ["", "resources.anneal: no room.", "run `annealing`"] {
            assert_eq!(for_heat(message), message);
        }
        assert_eq!(for_heat("`anneal "), ASK_OPERATOR);
    }
}
