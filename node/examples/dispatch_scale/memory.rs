//! Memory usage of the current process, as reported by the kernel.

/// Returns the resident set size in bytes, or 0 if unavailable.
pub(crate) fn resident() -> u64 {
    read_status_field("VmRSS:")
}

/// Returns the peak resident set size in bytes.
pub(crate) fn peak() -> u64 {
    read_status_field("VmHWM:")
}

fn read_status_field(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    parse_bytes(&status, field)
}

/// Parses a field of `/proc/PID/status` and converts it from KiB to bytes.
fn parse_bytes(status: &str, field: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let number = line.and_then(|line| line.split_whitespace().next());
    number.and_then(|number| number.parse().ok()).unwrap_or(0) * 1_024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_is_parsed_as_bytes_and_defaults_to_zero() {
        let status = "Name:\tx\nVmHWM:\t  2048 kB\nVmRSS:\t  1024 kB\n";
        assert_eq!(parse_bytes(status, "VmHWM:"), 2_048 * 1_024);
        assert_eq!(parse_bytes(status, "VmSwap:"), 0);
    }
}
