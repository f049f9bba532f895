//! Decodes arguments that are written as references or keywords, and are not evaluated.

use anneal_tf_syntax::{
    AccessorKind, Content, Expr, ExprKind, Ident, Source, StepKind, Traversal, parse_traversal,
};

use super::Decoder;
use crate::address::{LocalProvider, Segment, push_key};
use crate::module::ProviderRef;

/// Splits a reference into names with optional index expressions. For example, `a.b[each.key]`
/// gives `a` without an index and `b` with `each.key`. Returns `None` if `expr` is not a reference.
pub(super) fn segments(expr: &Expr) -> Option<Vec<Segment<Expr>>> {
    let expr = expr.to_static().ok()?;
    let (base, accessors) = match expr.kind() {
        ExprKind::Access { base, accessors } => (base, &accessors[..]),
        _ => (&expr, &[][..]),
    };
    let traversal = base.as_traversal()?;
    let mut segments = vec![(traversal.root.name, None)];
    for step in traversal.steps {
        let literal = match step.kind {
            StepKind::Attr(name) => {
                segments.push((name, None));
                continue;
            }
            StepKind::Index(number) => ExprKind::Number(number),
            StepKind::Key(key) => ExprKind::String(key),
        };
        push_key(&mut segments, Expr::new(literal, step.span)).ok()?;
    }
    for accessor in accessors {
        match &accessor.kind {
            AccessorKind::Attr(name) => segments.push((name.clone(), None)),
            AccessorKind::Index(key) => push_key(&mut segments, key.clone()).ok()?,
            AccessorKind::Splat(_) => return None,
        }
    }
    Some(segments)
}

impl Decoder {
    /// Accepts the Terraform 0.11 syntax that quotes references and keywords, as in `depends_on =
    /// ["aws_vpc.main"]`. Returns the unquoted expression and emits a deprecation warning. Other
    /// expressions are returned unchanged.
    fn unquoted(&mut self, expr: &Expr) -> Expr {
        let text = expr.as_str().filter(|_| !expr.is_json());
        let text = text.filter(|_| expr.span().text().starts_with('"'));
        let Some(Ok(mut traversal)) = text.map(|text| parse_traversal(&Source::new("", text)))
        else {
            return expr.clone();
        };
        let span = expr.span();
        let detail = format!("Write `{traversal}` without quotes.");
        self.warn(
            span,
            "quoted references and keywords are deprecated",
            detail,
        );
        traversal.root.span = span.clone();
        for step in &mut traversal.steps {
            step.span = span.clone();
        }
        Expr::new(ExprKind::Traversal(traversal), span.clone())
    }

    /// Returns the elements of an optional argument that must be written as `[a, b]`.
    pub(super) fn list<'a>(&mut self, content: &'a Content, name: &str) -> &'a [Expr] {
        let Some(expr) = content.expr(name) else {
            return &[];
        };
        expr.as_list().unwrap_or_else(|| {
            let detail = "Write the list literally, as in `[a, b]`, instead of computing it.";
            self.error(
                expr.span(),
                format!("`{name}` must be a static list"),
                detail,
            );
            &[]
        })
    }

    pub(super) fn traversal(&mut self, argument: &str, expr: &Expr) -> Option<Traversal> {
        let traversal = expr.as_traversal();
        if traversal.is_none() {
            self.error(
                expr.span(),
                format!("`{argument}` requires a static reference"),
                "Use only names and constant indexes, without quotes, splats or function calls.",
            );
        }
        traversal
    }

    pub(super) fn traversals(&mut self, content: &Content, name: &str) -> Vec<Traversal> {
        let elements = self.list(content, name).iter();
        let decode = |expr| {
            let expr = self.unquoted(expr);
            self.traversal(name, &expr)
        };
        elements.filter_map(decode).collect()
    }

    /// Reads the optional argument `name`, which must be set to a keyword in `choices`, as in `when
    /// = destroy`. Returns the value that `choices` pairs with the keyword.
    pub(super) fn keyword<T: Copy>(
        &mut self,
        content: &Content,
        name: &str,
        choices: [(&str, T); 2],
    ) -> Option<T> {
        let expr = content.expr(name)?;
        let keyword = self.unquoted(expr).as_keyword();
        let choice = choices
            .iter()
            .find(|(it, _)| keyword.as_deref() == Some(it));
        if choice.is_none() {
            let [(first, _), (second, _)] = choices;
            let summary = format!("`{name}` must be `{first}` or `{second}`");
            self.error(expr.span(), summary, "");
        }
        choice.map(|(_, value)| *value)
    }

    pub(super) fn provider_ref(&mut self, expr: &Expr) -> Option<ProviderRef> {
        let span = expr.span().clone();
        let segments = segments(&self.unquoted(expr)).unwrap_or_default();
        let (name, alias, key) = match &segments[..] {
            [(name, None)] => (name.clone(), None, None),
            [(name, None), (alias, key)] => (name.clone(), Some(alias.clone()), key.clone()),
            _ => {
                let detail = "Write NAME, NAME.ALIAS or NAME.ALIAS[KEY], such as `aws.west`.";
                self.error(
                    &span,
                    "invalid reference to a provider configuration",
                    detail,
                );
                return None;
            }
        };
        let name = self.local_provider_name(&Ident {
            name,
            span: span.clone(),
        })?;
        let local = LocalProvider { name, alias };
        Some(ProviderRef { local, key, span })
    }
}
