//! Attributes and blocks of the native syntax, with recovery from errors.

use std::{collections::BTreeMap, sync::Arc};

use super::cursor::{Parsed, Parser, leading_name};
use crate::{
    body::{Attribute, Block, Body, Item, duplicate_attribute},
    diagnostic::{Diagnostic, Diagnostics},
    expr::{ExprKind, Ident},
    limits::MAX_ERRORS,
    source::Span,
};

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches([' ', '\t']).len()
}

/// Returns whether a line looks like the start of an attribute or a block.
fn starts_item(line: &str) -> bool {
    let name = leading_name(line);
    let after = line[name.len()..].trim_start();
    let assigns = after.starts_with('=') && !after.starts_with("==") && !after.starts_with("=>");
    !name.is_empty() && (assigns || after.starts_with(['{', '"']))
}

/// Returns the marker of the heredoc that a line opens.
fn opened_heredoc(line: &str) -> Option<&str> {
    let marker = line.trim_end().rsplit_once("<<")?.1.trim_start_matches('-');
    (!marker.is_empty() && leading_name(marker) == marker).then_some(marker)
}

impl Parser<'_> {
    pub(super) fn file(&mut self, errors: &mut Diagnostics) -> Body {
        let items = self.items(errors);
        Body::from_items(items, self.span(0, self.text.len()))
    }

    /// Parses items up to the end of the input or, within a block, up to the closing brace.
    fn items(&mut self, errors: &mut Diagnostics) -> Vec<Item> {
        let mut items = Vec::new();
        let mut seen: BTreeMap<Arc<str>, Span> = BTreeMap::new();
        while self.skip_lines() < self.text.len() && errors.len() < MAX_ERRORS {
            let start = self.at;
            if self.rest().starts_with('}') {
                if self.depth > 0 {
                    break;
                }
                if !errors.is_empty() {
                    // Ignore this stray `}`. Recovery from an earlier error probably skipped the
                    // matching `{`.
                    self.at += 1;
                    continue;
                }
            }
            match self.item(errors) {
                Ok(Item::Attribute(Attribute { name, .. })) if seen.contains_key(&name.name) => {
                    errors.push(duplicate_attribute(&name, &seen[&name.name]));
                }
                Ok(item) => {
                    if let Item::Attribute(Attribute { name, .. }) = &item {
                        seen.insert(name.name.clone(), name.span.clone());
                    }
                    items.push(item);
                }
                Err(error) => {
                    errors.push(*error);
                    self.recover(start);
                }
            }
        }
        items
    }

    fn item(&mut self, errors: &mut Diagnostics) -> Parsed<Item> {
        let name = self.ident("expected an argument or a block")?;
        let item = if self.eat_equals() {
            let expr = self.expression()?;
            Item::Attribute(Attribute { name, expr })
        } else {
            Item::Block(self.block(name, errors)?)
        };
        if !self.at_line_end() && errors.len() < MAX_ERRORS {
            return Err(self.expected("expected a new line"));
        }
        Ok(item)
    }

    fn block(&mut self, kind: Ident, errors: &mut Diagnostics) -> Parsed<Block> {
        let labels = self.labels()?;
        let span = kind.span.to(&labels.last().unwrap_or(&kind).span);
        let start = self.start();
        self.at += 1;
        let items = self.nested(false, |parser| {
            if !parser.at_line_end() && !parser.peek().starts_with('}') {
                return parser.single_line_body();
            }
            let reported = errors.len();
            let items = parser.items(errors);
            // Report a missing `}` only if the block had no other error, because error recovery may
            // have skipped the brace.
            if !parser.eat("}") && errors.len() == reported {
                errors.push(unclosed(&kind, &span));
            }
            Ok(items)
        })?;
        let body = Body::from_items(items, self.span_from(start));
        Ok(Block {
            kind,
            labels,
            body,
            span,
        })
    }

    /// Parses the labels up to the opening brace.
    fn labels(&mut self) -> Parsed<Vec<Ident>> {
        let mut labels = Vec::new();
        while !self.peek().starts_with('{') {
            let start = self.start();
            labels.push(if self.rest().starts_with('"') {
                let ExprKind::String(name) = self.quoted()? else {
                    let summary = "a block label cannot contain `${` or `%{`";
                    return Err(self.error(start, self.at, summary, ""));
                };
                let span = self.span_from(start);
                Ident { name, span }
            } else if labels.is_empty() {
                self.ident("expected `=` for an argument or `{` for a block")?
            } else {
                self.ident("expected `{` after the block's labels")?
            });
        }
        Ok(labels)
    }

    fn single_line_body(&mut self) -> Parsed<Vec<Item>> {
        let name = self.ident("expected an argument or a new line")?;
        if self.eat_equals() {
            let expr = self.expression()?;
            if self.eat("}") {
                return Ok(vec![Item::Attribute(Attribute { name, expr })]);
            }
        }
        let start = self.start();
        let summary = "a block on a single line can hold only one argument";
        let hint = "Start a new line after `{`, and put each item and the `}` on its own line.";
        Err(self.error(start, start + 1, summary, hint))
    }

    /// After a syntax error, skips to the probable end of the item that began at `start`. Uses
    /// indentation to find the end, because brackets are often unbalanced after an error.
    fn recover(&mut self, start: usize) {
        let line_start = self.text[..start].rfind('\n').map_or(0, |at| at + 1);
        let own = indentation(&self.text[line_start..]);
        let mut next = start;
        let mut heredoc = None;
        for line in self.text[start..].split_inclusive('\n') {
            let indent = indentation(line);
            let (offset, content) = (next + indent, &line[indent..]);
            next += line.len();
            if heredoc.is_some() {
                heredoc = heredoc.filter(|marker| *marker != line.trim());
                continue;
            }
            let resumes = (indent <= own && starts_item(content))
                || (indent < own && content.starts_with('}'));
            if resumes && offset > start && offset >= self.at {
                self.at = offset;
                return;
            }
            heredoc = opened_heredoc(line);
        }
        self.at = self.text.len();
    }
}

fn unclosed(kind: &Ident, header: &Span) -> Diagnostic {
    Diagnostic::error(format!("the `{kind}` block is not closed"))
        .with_detail("Add the missing `}`.")
        .at(header)
}
