//! Tests how the errors of a preview that reports progress are classified.

use std::time::Duration;

use anneal_proto::progress::{REPORT_INTERVAL, after_silence};
use tonic::{Code, Status};

#[test]
fn only_transport_error_after_silence_counts_as_timeout() {
    let keep_alive = Duration::from_secs(6);
    let broken = || Status::unknown("broken pipe");
    let refused = Status::with_details(Code::Aborted, "stale", vec![1].into());
    let code = |error, silence| after_silence(error, silence).code();
    assert_eq!(code(broken(), keep_alive), Code::Unavailable);
    assert_eq!(code(broken(), REPORT_INTERVAL), Code::Unknown);
    assert_eq!(code(refused, keep_alive), Code::Aborted);
}
