//! Builds an expression from the pieces of a template, pairing each `%{ if }` or `%{ for }` with
//! its closing directive.

use std::{iter::Peekable, vec};

use super::{
    collection::ForHeader,
    cursor::{Parsed, Parser, within_limit},
};
use crate::{
    diagnostic::Diagnostic,
    expr::{Expr, ExprKind},
};

pub(super) struct Piece {
    pub(super) kind: PieceKind,
    pub(super) start: usize,
    pub(super) end: usize,
}

pub(super) enum PieceKind {
    Text(String),
    Interpolation(Expr),
    If(Expr),
    For(Box<ForHeader>),
    /// `else`, `endif` or `endfor`.
    End(&'static str),
}

type Pieces = Peekable<vec::IntoIter<Piece>>;

fn eat_end(pieces: &mut Pieces, keyword: &str) -> Option<Piece> {
    pieces.next_if(|piece| matches!(piece.kind, PieceKind::End(found) if found == keyword))
}

impl Parser<'_> {
    /// Parses the contents of `%{ ... }`.
    pub(super) fn directive(&mut self) -> Parsed<PieceKind> {
        if self.eat_keyword("if") {
            return self.expression().map(PieceKind::If);
        }
        if self.eat_keyword("for") {
            return Ok(PieceKind::For(Box::new(self.for_header()?)));
        }
        let mut keywords = ["else", "endif", "endfor"].into_iter();
        match keywords.find(|keyword| self.eat_keyword(keyword)) {
            Some(keyword) => Ok(PieceKind::End(keyword)),
            None => {
                let mut error = self.expected("expected `if`, `else`, `endif`, `for` or `endfor`");
                error.detail = "For a literal `%{`, write `%%{`.".into();
                Err(error)
            }
        }
    }

    pub(super) fn assemble(&mut self, pieces: Vec<Piece>) -> Parsed<ExprKind> {
        if let [only] = pieces.as_slice() {
            match &only.kind {
                PieceKind::Text(text) => return Ok(ExprKind::String(text.as_str().into())),
                PieceKind::Interpolation(expr) => return Ok(ExprKind::TemplateWrap(expr.clone())),
                _ => {}
            }
        }
        let mut pieces = pieces.into_iter().peekable();
        let kind = self.parts(&mut pieces)?;
        match pieces.next() {
            Some(stray) => Err(self.stray(&stray)),
            None => Ok(kind),
        }
    }

    /// Builds a template expression from `pieces`. Stops at the end of the template, or before the
    /// `else`, `endif` or `endfor` of the enclosing directive.
    fn parts(&mut self, pieces: &mut Pieces) -> Parsed<ExprKind> {
        let mut parts = Vec::new();
        let mut only_text = true;
        while let Some(piece) = pieces.next_if(|piece| !matches!(piece.kind, PieceKind::End(_))) {
            let (start, end) = (piece.start, piece.end);
            only_text &= matches!(piece.kind, PieceKind::Text(_));
            parts.push(match piece.kind {
                PieceKind::Text(text) => self.joined_text(text, start, end, pieces),
                PieceKind::Interpolation(expr) => expr,
                PieceKind::If(condition) => self.if_directive(condition, start, end, pieces)?,
                PieceKind::For(header) => self.for_directive(*header, start, end, pieces)?,
                PieceKind::End(_) => break,
            });
        }
        Ok(match parts.as_slice() {
            [] => ExprKind::String("".into()),
            [text] if only_text => text.kind().clone(),
            _ => ExprKind::Template(parts),
        })
    }

    fn joined_text(
        &self,
        mut text: String,
        start: usize,
        mut end: usize,
        pieces: &mut Pieces,
    ) -> Expr {
        while let Some(piece) = pieces.peek()
            && let PieceKind::Text(more) = &piece.kind
        {
            text.push_str(more);
            end = piece.end;
            pieces.next();
        }
        Expr::new(ExprKind::String(text.into()), self.span(start, end))
    }

    /// Parses the text that a directive encloses, which begins at `start`.
    fn enclosed(&mut self, start: usize, pieces: &mut Pieces) -> Parsed<Expr> {
        let kind = self.nested(true, |parser| parser.parts(pieces))?;
        let end = pieces.peek().map_or(start, |piece| piece.start);
        Ok(Expr::new(kind, self.span(start, end)))
    }

    fn if_directive(
        &mut self,
        condition: Expr,
        start: usize,
        end: usize,
        pieces: &mut Pieces,
    ) -> Parsed<Expr> {
        let then = self.enclosed(end, pieces)?;
        let otherwise = match eat_end(pieces, "else") {
            Some(piece) => self.enclosed(piece.end, pieces)?,
            None => Expr::new(ExprKind::String("".into()), self.span(start, end)),
        };
        let end = self.closing("endif", start, end, pieces)?;
        let kind = ExprKind::Conditional {
            condition,
            then,
            otherwise,
        };
        within_limit(Expr::new(kind, self.span(start, end)))
    }

    fn for_directive(
        &mut self,
        header: ForHeader,
        start: usize,
        end: usize,
        pieces: &mut Pieces,
    ) -> Parsed<Expr> {
        let each = header.yielding(self.enclosed(end, pieces)?);
        let span = self.span(start, self.closing("endfor", start, end, pieces)?);
        let tuple = Expr::new(ExprKind::For(each), span.clone());
        within_limit(Expr::new(ExprKind::TemplateJoin(tuple), span))
    }

    /// Consumes the `keyword` that closes the directive at `start..end`, and returns its end.
    fn closing(
        &self,
        keyword: &str,
        start: usize,
        end: usize,
        pieces: &mut Pieces,
    ) -> Parsed<usize> {
        if let Some(piece) = eat_end(pieces, keyword) {
            return Ok(piece.end);
        }
        Err(match pieces.peek() {
            Some(other) => self.stray(other),
            None => {
                let summary = format!("the directive has no `%{{ {keyword} }}`");
                self.error(start, end, &summary, "")
            }
        })
    }

    fn stray(&self, piece: &Piece) -> Box<Diagnostic> {
        let summary = "the directive does not match an open `if` or `for`";
        self.error(piece.start, piece.end, summary, "")
    }
}
