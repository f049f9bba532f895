//! String templates.

use anneal_budget as budget;
use anneal_tf_syntax::{Diagnostic, Expr, ExprKind, Span};
use anneal_tf_value::{Marks, Refinement, Type, Value};

use super::{Evaluation, Evaluator};

/// Maximum size of a string that a template produces. Without a limit, a chain of locals such as `b
/// = "${local.a}${local.a}"` would grow exponentially.
const MAX_STRING_BYTES: usize = 64 << 20;

/// Maximum size of the known prefix of an unknown string, as in OpenTofu.
const MAX_PREFIX_BYTES: usize = 128;

impl Evaluator<'_> {
    pub(super) fn template(&mut self, parts: &[Expr]) -> Evaluation {
        let mut text = String::new();
        let mut marks = Marks::NONE;
        let mut prefix_length = None;
        for part in parts {
            if let ExprKind::String(literal) = part.kind() {
                self.append(&mut text, literal, part.span())?;
                continue;
            }
            let value = self.evaluate(part)?;
            marks |= value.marks();
            if value.is_unknown() {
                prefix_length.get_or_insert(text.len());
            } else {
                self.interpolate(&mut text, &value, part.span())?;
            }
        }
        let value = match prefix_length {
            None => Value::string(text),
            Some(length) => unknown_with_prefix(&text[..length]),
        };
        Ok(value.with_marks(marks))
    }

    /// Concatenates the repetitions of a `%{for}` directive.
    pub(super) fn template_join(&mut self, repetitions: &Expr) -> Evaluation {
        let pieces = self.evaluate(repetitions)?;
        if pieces.is_unknown() {
            return Ok(Value::unknown(Type::String));
        }
        if !pieces.is_wholly_known() {
            return Ok(Value::unknown(Type::String).with_marks(pieces.marks()));
        }
        let mut text = String::new();
        for piece in pieces.items() {
            self.interpolate(&mut text, piece, repetitions.span())?;
        }
        Ok(Value::string(text).with_marks(pieces.deep_marks()))
    }

    fn interpolate(&mut self, text: &mut String, value: &Value, span: &Span) -> Evaluation<()> {
        let piece = self.require(value, &Type::String, "an interpolated value", span);
        let piece = piece.as_ref().and_then(Value::as_str).unwrap_or_default();
        self.append(text, piece, span)
    }

    fn append(&mut self, text: &mut String, piece: &str, span: &Span) -> Evaluation<()> {
        if text.len() + piece.len() > MAX_STRING_BYTES {
            let limit = MAX_STRING_BYTES >> 20;
            let summary = format!("the result of the template is larger than {limit} MiB");
            return Err(Diagnostic::error(summary).at(span).into());
        }
        if piece.len() >= budget::BYTES_PER_STEP {
            budget::spend_bytes(piece.len())?;
            self.allocate(piece.len())?;
        }
        text.push_str(piece);
        Ok(())
    }
}

fn unknown_with_prefix(text: &str) -> Value {
    let refinement = Refinement {
        not_null: true,
        prefix: Refinement::stable_prefix(&text[..text.floor_char_boundary(MAX_PREFIX_BYTES)]),
        ..Refinement::default()
    };
    Value::unknown_with(Type::String, refinement)
}
