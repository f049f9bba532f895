//! Formats a plan as a comment for a pull request.
//!
//! Every text that a user controls is inside code markup that the text cannot close, so it makes no
//! link, mention or markup.

use anneal_client::{StackName, v1};

use super::{problems, readers, review, text};

/// Maximum size of the whole comment, in bytes. GitHub accepts comments of 65,536 characters, which
/// leaves room for a pipeline's own text.
pub(crate) const MAX_COMMENT_BYTES: usize = 50_000;
/// Room for the markup around a code block and for the warning that the block is cut, in bytes.
const MARKUP_BYTES: usize = 300;
/// Maximum size of each list above the plan, in bytes.
const MAX_LIST_BYTES: usize = 4_000;
/// Maximum length of the directory above the plan, in characters.
const MAX_DIRECTORY_CHARACTERS: usize = 500;

/// Formats a plan whose form for a terminal, without its readers, is `rendered`. `directory` is
/// empty for a template.
pub fn plan(
    stack: &StackName,
    directory: &str,
    summary: &v1::PreviewSummary,
    resources: &[v1::PreviewResource],
    rendered: &str,
) -> String {
    let changes = if summary.has_changes {
        summary.changes.as_str()
    } else {
        "no changes"
    };
    // The names of stacks and namespaces contain no backtick.
    let mut out = format!("### Plan for `{stack}`: {changes}\n\n");
    if !directory.is_empty() {
        let directory = text::truncated(directory, MAX_DIRECTORY_CHARACTERS);
        out += &format!("**Directory:** {}\n\n", code_span(&directory));
    }
    let destroyed = String::from_iter(resources.iter().filter_map(readers::destruction));
    let warnings = summary.warnings.iter();
    let warnings = String::from_iter(warnings.map(|warning| problems::headline(warning) + "\n"));
    let lists = [
        ("This plan destroys", destroyed),
        (readers::TITLE, readers::overview(stack, summary)),
        ("Warnings", warnings),
    ];
    for (title, list) in lists {
        if !list.is_empty() {
            out += &format!("**{title}:**\n\n{}\n", code_block(&list, MAX_LIST_BYTES));
        }
    }
    let room = MAX_COMMENT_BYTES.saturating_sub(out.len() + 2 * MARKUP_BYTES);
    if !summary.is_downstream || summary.readers.is_empty() {
        return out + &collapsed("Show the plan", rendered, room);
    }
    let downstream = readers::render(stack, summary);
    let limit = (room / 2).max(room.saturating_sub(downstream.len()));
    out += &collapsed("Show the plan", rendered, limit);
    let rest = MAX_COMMENT_BYTES.saturating_sub(out.len() + MARKUP_BYTES);
    out + "\n" + &collapsed("Show the plans of the other stacks", &downstream, rest)
}

fn collapsed(title: &str, content: &str, limit: usize) -> String {
    let block = code_block(content, limit);
    format!("<details><summary>{title}</summary>\n\n{block}\n</details>\n")
}

/// Formats a review, with its plan.
pub fn review(details: &v1::ReviewDetails) -> String {
    let review = details.review.clone().unwrap_or_default();
    let open = details.plan.clone().unwrap_or_default();
    let summary = open.summary.unwrap_or_else(|| v1::PreviewSummary {
        changes: review.changes.clone(),
        has_changes: true,
        ..Default::default()
    });
    let closed = details.recorded_plan.as_ref();
    let resources = closed.map_or(&open.resources, |plan| &plan.resources);
    plan(
        &review::stack(&review),
        &review::directory(&review),
        &summary,
        resources,
        &review::render_without_readers(details),
    )
}

/// Returns `content` in a code block, followed by a warning if `content` exceeds `limit` bytes.
fn code_block(content: &str, limit: usize) -> String {
    let content = text::printable(content.trim_matches('\n'));
    let mut shown = &content[..content.floor_char_boundary(limit)];
    // Both fences are longer than the text's longest run of backticks, and that part counts too.
    let fences = 2 * longest_backtick_run(shown);
    if shown.len() + fences > limit {
        let size = limit.saturating_sub(fences).max(limit / 3);
        shown = &shown[..shown.floor_char_boundary(size)];
    }
    let mut block = fenced(shown);
    if shown.len() < content.len() {
        let omitted = content.len() - shown.len();
        block += &format!(
            "\n**Incomplete:** {omitted} more bytes do not fit in a comment. To see them, repeat \
             the command without `-o markdown`.\n"
        );
    }
    block
}

/// Returns printable `content` in a code block that it cannot close.
pub(crate) fn fenced(content: &str) -> String {
    let fence = "`".repeat(longest_backtick_run(content).max(2) + 1);
    format!("{fence}text\n{content}\n{fence}\n")
}

/// Returns `content` as one line of inline code that it cannot close.
pub(crate) fn code_span(content: &str) -> String {
    let content = text::one_line(content);
    let fence = "`".repeat(longest_backtick_run(&content) + 1);
    // Markdown removes this padding, which keeps the content apart from the fence.
    if content.is_empty() || content.contains('`') {
        return format!("{fence} {content} {fence}");
    }
    format!("{fence}{content}{fence}")
}

/// Like [`code_span`], for use inside an HTML element, where Markdown is not interpreted.
pub(crate) fn code_element(content: &str) -> String {
    let content = text::one_line(content)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    format!("<code>{content}</code>")
}

fn longest_backtick_run(text: &str) -> usize {
    let runs = text.split(|c| c != '`').map(str::len);
    runs.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_leave_its_code_block() {
        let hostile = "````\n</details> @team [a](b)";
        assert_eq!(
            code_block(hostile, 100),
            format!("`````text\n{hostile}\n`````\n")
        );
    }

    #[test]
    fn whole_comment_stays_within_its_limit() {
        let stack = StackName::within("web", "app");
        for filler in ["x", "`"] {
            let long = filler.repeat(2 * MAX_COMMENT_BYTES);
            for is_downstream in [false, true] {
                let summary = v1::PreviewSummary {
                    warnings: vec![v1::Problem {
                        message: long.clone(),
                        ..Default::default()
                    }],
                    readers: vec![v1::Reader::default(); 2_000],
                    is_downstream,
                    ..Default::default()
                };
                let size = plan(&stack, &long, &summary, &[], &long).len();
                assert!((40_000..=MAX_COMMENT_BYTES).contains(&size), "{size}");
            }
        }
    }

    #[test]
    fn review_names_its_directory() {
        let details = v1::ReviewDetails {
            review: Some(v1::Review {
                directory: "infra/`prod`/db".into(),
                workspace: "blue".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let comment = review(&details);
        let line = "\n**Directory:** `` infra/`prod`/db (workspace blue) ``\n";
        assert!(comment.contains(line), "{comment}");
        assert!(comment.contains("  directory    infra/`prod`/db (workspace blue)\n"));
    }

    #[test]
    fn long_text_is_cut_visibly() {
        let block = code_block("aéb", 2);
        assert!(
            block.starts_with("```text\na\n```\n\n**Incomplete:** 3 more"),
            "{block}"
        );
    }
}
