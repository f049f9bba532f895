//! Renders a notification as a request body.

use std::time::{Duration, UNIX_EPOCH};

use anneal_proto::v1::{StoredNotification, WebhookEvent, WebhookFormat};
use anneal_statemachine::message::Message;
use serde_json::{Value, json};

use crate::records::REVIEW_FAILED;

pub(crate) fn render(
    format: WebhookFormat,
    namespace: &str,
    notification: &StoredNotification,
) -> String {
    match format {
        WebhookFormat::Json => structured(namespace, notification),
        WebhookFormat::Slack => json!({
            "text": chat_message(namespace, notification),
            "unfurl_links": false,
            "unfurl_media": false,
        }),
    }
    .to_string()
}

/// Returns the payload's event type and a phrase to follow the stack's name, such as
/// `("stack.failed", "has a failure")`.
fn describe(notification: &StoredNotification) -> (&'static str, &'static str) {
    let mut reasons = notification.reasons.iter();
    let is_deleted = reasons.any(|code| code == Message::StackDeleted.code());
    match notification.event() {
        WebhookEvent::Unspecified => ("webhook.test", ""),
        WebhookEvent::Failed if is_failed_review(notification) => {
            ("stack.failed", "is out of date, but cannot be planned")
        }
        WebhookEvent::Failed => ("stack.failed", "has a failure"),
        WebhookEvent::Drifted => ("stack.drifted", "has drifted"),
        WebhookEvent::Unverified => ("stack.unverified", "cannot be checked for drift"),
        WebhookEvent::Held => ("stack.held", "has an action held for approval"),
        WebhookEvent::PlanPending => ("plan.pending", "has a plan to review"),
        WebhookEvent::Converged if is_deleted => ("stack.deleted", "was deleted"),
        WebhookEvent::Converged => ("stack.converged", "converged"),
        _ => ("stack.event", "has a new event"),
    }
}

fn is_failed_review(notification: &StoredNotification) -> bool {
    notification.reasons == [REVIEW_FAILED]
}

fn structured(namespace: &str, notification: &StoredNotification) -> Value {
    let mut data = match notification.event() {
        WebhookEvent::Unspecified => json!({"namespace": namespace}),
        WebhookEvent::PlanPending => json!({
            "namespace": namespace,
            "stack": notification.stack,
            "review_id": notification.review_id,
            "planned_by": notification.planned_by,
            "changes": notification.changes,
            "destructive": notification.destructive,
        }),
        _ => json!({
            "namespace": namespace,
            "stack": notification.stack,
            "revision": notification.revision,
            "count": notification.count,
            "resources": notification.resources,
            "reasons": notification.reasons,
        }),
    };
    if !notification.changed_sources.is_empty() {
        data["changed_sources"] = json!(notification.changed_sources);
    }
    let time = UNIX_EPOCH + Duration::from_millis(notification.time_ms);
    json!({
        "id": notification.id,
        "type": describe(notification).0,
        "timestamp": humantime::format_rfc3339_millis(time).to_string(),
        "data": data,
    })
}

fn chat_message(namespace: &str, notification: &StoredNotification) -> String {
    let stack = &notification.stack;
    let command = match notification.event() {
        WebhookEvent::Unspecified => {
            return format!(
                "Anneal test notification for namespace {}.",
                code(namespace)
            );
        }
        WebhookEvent::Failed if is_failed_review(notification) => {
            Some(format!("stack show {stack}"))
        }
        WebhookEvent::Failed => Some(format!("stack explain {stack}")),
        WebhookEvent::Drifted => Some(format!("stack events {stack}")),
        WebhookEvent::Unverified => Some(format!("stack check {stack}")),
        WebhookEvent::Held => Some(format!("stack approve {stack}")),
        WebhookEvent::PlanPending => Some(format!("review show {}", notification.review_id)),
        _ => None,
    };
    let predicate = describe(notification).1;
    let mut text = format!(
        "Stack {} in namespace {} {predicate}",
        code(stack),
        code(namespace)
    );
    if notification.event() == WebhookEvent::PlanPending {
        let (planner, changes) = (code(&notification.planned_by), code(&notification.changes));
        text += &format!(" from {planner}: {changes}");
        if notification.destructive {
            text += " (destructive)";
        }
        if !notification.changed_sources.is_empty() {
            let sources = code(&notification.changed_sources.join(", "));
            text += &format!(", because the outputs of {sources} have changed");
        }
    } else {
        text += &format!(" (revision {})", notification.revision);
    }
    let resources: Vec<_> = notification
        .resources
        .iter()
        .map(|name| code(name))
        .collect();
    if !resources.is_empty() {
        text += &format!(": {}", resources.join(", "));
    }
    if notification.count > resources.len() as u64 {
        text += &format!(" ({} events in total)", notification.count);
    }
    text.push('.');
    if let Some(command) = command {
        let command = code(&format!("anneal {command} --namespace {namespace}"));
        text += &format!("\nRun {command}.");
    }
    text
}

/// Quotes a user's text as a code span that cannot contain mentions, link markup or line breaks.
fn code(text: &str) -> String {
    let escaped = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('`', "'")
        .replace(|c: char| c.is_control() || c.is_whitespace(), " ");
    format!("`{escaped}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `WebhookEvent` is non-exhaustive, so the compiler does not notice a missing arm.
    #[test]
    fn every_event_has_its_own_type() {
        for event in (0..).map_while(|number| WebhookEvent::try_from(number).ok()) {
            let notification = StoredNotification {
                event: event.into(),
                ..StoredNotification::default()
            };
            assert_ne!(describe(&notification).0, "stack.event", "{event:?}");
        }
    }

    #[test]
    fn chat_message_escapes_markup_in_names() {
        let notification = StoredNotification {
            event: WebhookEvent::Failed.into(),
            stack: "shop".into(),
            revision: 2,
            count: 9,
            resources: vec!["<!channel>".into(), "a`\n@here &".into()],
            ..StoredNotification::default()
        };
        assert_eq!(
            chat_message("web", &notification),
            "Stack `shop` in namespace `web` has a failure (revision 2): `&lt;!channel&gt;`, \
             `a' @here &amp;` (9 events in total).\nRun `anneal stack explain shop --namespace web`."
        );
    }
}
