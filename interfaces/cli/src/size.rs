//! Parses command-line byte sizes such as `16MiB`, `1.5 GiB`, `512K` and `4096`.

/// Unit suffixes and their sizes in bytes.
const UNITS: [(&str, u64); 8] = [
    ("", 1),
    ("b", 1),
    ("k", 1 << 10),
    ("kib", 1 << 10),
    ("m", 1 << 20),
    ("mib", 1 << 20),
    ("g", 1 << 30),
    ("gib", 1 << 30),
];

/// Parses a size. The error message lists the accepted forms.
pub(crate) fn parse(text: &str) -> Result<usize, String> {
    parse_bytes(text.trim())
        .ok_or_else(|| "expected a size, such as 4096, 512KiB, 16MiB or 1.5GiB".to_string())
}

fn parse_bytes(text: &str) -> Option<usize> {
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at(digits.unwrap_or(text.len()));
    let unit = unit.trim_start().to_ascii_lowercase();
    let (_, unit) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    if let Ok(whole) = number.parse::<u64>() {
        return usize::try_from(whole.checked_mul(unit)?).ok();
    }
    let bytes = number.parse::<f64>().ok()? * unit as f64;
    // The number is fractional. Accept `1.5GiB`, but reject `1.5` bytes as a likely typo. Also
    // reject results of 2^53 or more, where `f64` is no longer exact.
    (unit > 1 && bytes < (1_u64 << 53) as f64).then_some(bytes as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_sizes_and_rejects_invalid_sizes() {
        for (text, bytes) in [
            ("4096", 4_096),
            ("16MiB", 16 << 20),
            ("16 MiB", 16 << 20),
            ("1.5GiB", 3 << 29),
            ("1.4GiB", 1_503_238_553),
            ("512k", 512 << 10),
            ("0", 0),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
        for text in [
            "",
            "MiB",
            "16MB",
            "1.5",
            "-1",
            "1e3",
            "99999999999GiB",
            "1.2.3M",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
