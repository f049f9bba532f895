//! Formats Markdown tables row by row, so that long benchmarks can print results as they finish.

/// Formats the header row and the separator row.
pub(super) fn head(columns: &[&str]) -> String {
    format!(
        "| {} |\n|{}",
        columns.join(" | "),
        "---|".repeat(columns.len())
    )
}

pub(super) fn row(cells: &[String]) -> String {
    format!("| {} |", cells.join(" | "))
}

/// Formats `value` with `decimals` decimal places, or returns an empty string for `None`.
pub(super) fn figure(value: Option<f64>, decimals: usize) -> String {
    value.map_or_else(String::new, |value| format!("{value:.decimals$}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_header_rows_and_numbers() {
        assert_eq!(head(&["a", "b s"]), "| a | b s |\n|---|---|");
        assert_eq!(row(&["1".into(), figure(None, 2)]), "| 1 |  |");
        assert_eq!(figure(Some(1.256), 2), "1.26");
    }
}
