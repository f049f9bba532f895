//! Checks the gRPC guide against the example program that it quotes.

const GUIDE: &str = include_str!("../../../docs/guides/grpc-api.md");
const EXAMPLE: &str = include_str!("../../examples/apply.rs");

#[test]
fn rust_code_in_the_guide_is_quoted_from_the_example() {
    let example: Vec<_> = EXAMPLE.lines().map(str::trim).collect();
    let blocks = GUIDE.split("```");
    let blocks: Vec<_> = blocks
        .filter_map(|block| block.strip_prefix("rust\n"))
        .collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        let quoted: Vec<_> = block.lines().map(str::trim).collect();
        assert!(
            example.windows(quoted.len()).any(|lines| lines == quoted),
            "client/examples/apply.rs does not contain this code:\n{block}"
        );
    }
}
