//! Reads what the body of an `encryption` block asks for. The methods and keys are never evaluated.

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Body, Content, Expr, Traversal};

/// Returns whether `encryption` has a `plan` block that does not select the `unencrypted` method.
pub fn encrypts_plans(encryption: &Body) -> bool {
    targets(encryption, "plan").iter().any(|plan| {
        let method = plan.attribute("method");
        !method.is_some_and(|method| is_unencrypted(&method.expr))
    })
}

/// Returns whether `encryption` has a `state` block that is enforced, or whose method encrypts. A
/// `fallback` only reads older states, and so does not count.
pub fn encrypts_state(encryption: &Body) -> bool {
    targets(encryption, "state").iter().any(|state| {
        let method = state.attribute("method");
        let enforced = state.attribute("enforced");
        method.is_some_and(|method| !is_unencrypted(&method.expr))
            || enforced.is_some_and(|enforced| may_be_true(&enforced.expr))
    })
}

fn targets(encryption: &Body, kind: &str) -> Vec<Content> {
    let with_blocks =
        |body: &Body, kind: &str| body.content(|name| (name == kind).then_some(0), &mut Vec::new());
    let content = with_blocks(encryption, kind);
    let blocks = content.blocks_of(kind);
    blocks.map(|it| with_blocks(&it.body, "fallback")).collect()
}

/// Returns whether `method` can only select a method of the type `unencrypted`.
fn is_unencrypted(method: &Expr) -> bool {
    let is_plain =
        |it: &Traversal| it.root.as_str() == "method" && it.attr(0) == Some("unencrypted");
    // A JSON file may write the reference with or without `${}`.
    if let Some(traversal) = method.as_traversal() {
        return is_plain(&traversal);
    }
    let traversals = method.traversals();
    !traversals.is_empty() && traversals.into_iter().all(is_plain)
}

fn may_be_true(expr: &Expr) -> bool {
    let value = evaluate_constant(expr).ok();
    value.is_none_or(|value| value.as_bool() == Some(true) || value.as_str() == Some("true"))
}

#[cfg(test)]
mod tests {
    use anneal_tf_syntax::{Source, parse_file};

    use super::*;

    #[test]
    fn any_method_but_unencrypted_asks_for_encryption() {
        let migrating = "state {\nmethod = method.unencrypted.a\n\
                         fallback { method = method.aes_gcm.a }\n}";
        for (text, expected) in [
            ("state { method = method.aes_gcm.a }", (true, false)),
            ("state { enforced = true }", (true, false)),
            ("state { enforced = var.strict }", (true, false)),
            ("plan { method = method.aes_gcm.a }", (false, true)),
            (
                r#"{"state": {"method": "method.aes_gcm.a"}}"#,
                (true, false),
            ),
            ("state { method = method.unencrypted.a }", (false, false)),
            ("plan { method = method.unencrypted.a }", (false, false)),
            (
                r#"{"state": {"method": "method.unencrypted.a"}}"#,
                (false, false),
            ),
            (
                r#"{"state": {"method": "${method.unencrypted.a}"}}"#,
                (false, false),
            ),
            (migrating, (false, false)),
            ("remote_state_data_sources {}", (false, false)),
        ] {
            let name = if text.starts_with('{') { ".json" } else { "" };
            let (body, errors) = parse_file(&Source::new(name, text));
            assert!(errors.is_empty(), "{text}");
            let found = (encrypts_state(&body), encrypts_plans(&body));
            assert_eq!(found, expected, "{text}");
        }
    }
}
