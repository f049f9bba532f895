//! Harness for the HCL parsers. A panic, a hang or excessive memory is a bug.

use anneal_tf_syntax::{
    Body, Diagnostics, Expr, MAX_DEPTH, MAX_ERRORS, Source, parse_expression, parse_json,
    parse_native, parse_template,
};

/// Parses `input` as a native HCL file, a JSON HCL file, an expression and a string template.
/// Returns whether either file parser accepted the input.
pub(crate) fn hcl(input: &[u8]) -> bool {
    let source = Source::new("fuzz.tf", String::from_utf8_lossy(input));
    let mut is_valid = false;
    for (body, mut errors) in [parse_native(&source), parse_json(&source)] {
        assert!(errors.len() <= MAX_ERRORS);
        is_valid |= errors.is_empty();
        body.expressions().iter().for_each(analyse);
        decode(&body.overridden_by(&body), &mut errors);
        render(&errors);
    }
    for parsed in [parse_expression(&source), parse_template(&source)] {
        match parsed {
            Ok(expr) => analyse(&expr),
            Err(errors) => render(&errors),
        }
    }
    is_valid
}

fn decode(body: &Body, errors: &mut Diagnostics) {
    let content = body.content(
        |name| Some(name.len() % 4).filter(|count| *count < 3),
        errors,
    );
    for block in content.blocks {
        decode(&block.body, errors);
    }
}

fn analyse(expr: &Expr) {
    assert!(expr.height() <= MAX_DEPTH);
    expr.to_literal();
    expr.walk(&mut |part| {
        let (inner, outer) = (part.span().range(), expr.span().range());
        assert!(outer.start <= inner.start && inner.end <= outer.end);
        part.as_traversal();
    });
    for traversal in expr.traversals() {
        let printed = Source::new("printed", traversal.to_string());
        let parsed = parse_expression(&printed).expect("a printed traversal is valid");
        assert_eq!(parsed.traversals()[0].to_string(), printed.text());
    }
}

fn render(errors: &Diagnostics) {
    for error in errors.iter().take(MAX_ERRORS) {
        let text = error.to_string();
        assert!(text.chars().all(|c| c == '\n' || !c.is_control()));
    }
}
