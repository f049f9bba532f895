//! Tests that each kind of plugin startup failure is classified and reported with the provider's
//! name.

use std::time::Duration;

use anneal_terraform::{Executable, PluginTimeouts, StartProblem};

use super::fixture::PluginFixture;

async fn startup_error(fixture: &PluginFixture, executable: &Executable) -> (StartProblem, String) {
    let error = fixture.host().connect(executable, "any").await.unwrap_err();
    assert!(
        error.message.starts_with("provider test/rehearsal 1.0.0: "),
        "{error}"
    );
    (error.problem, error.message)
}

#[tokio::test]
async fn startup_failures_are_reported_with_reason() {
    let fixture = PluginFixture::new().await;
    let faults = [
        (
            "garbage",
            StartProblem::NoProvider,
            "Hello! I am no provider.",
        ),
        (
            "panic",
            StartProblem::Crashed,
            "panic: rehearsed at the start",
        ),
        ("old", StartProblem::OtherProtocol, "version 4"),
    ];
    for (fault, problem, expected) in faults {
        let provider = fixture.provider(&[("REHEARSAL_START", fault)]);
        let (found, message) = startup_error(&fixture, &provider).await;
        assert_eq!(found, problem, "{message}");
        assert!(message.contains(expected), "{message}");
    }
    let mut other_machine = b"\x7fELF\x02\x01\x01".to_vec();
    other_machine.resize(64, 0xfe);
    for bytes in [&other_machine[..], &b"not a program, yet long enough"[..]] {
        let (found, message) = startup_error(&fixture, &fixture.executable(bytes)).await;
        assert_eq!(found, StartProblem::WrongMachine, "{message}");
    }
    let missing = Executable {
        path: fixture.path("nothing"),
        ..fixture.provider(&[])
    };
    assert_eq!(
        startup_error(&fixture, &missing).await.0,
        StartProblem::NoExecutable
    );
    fixture.finish().await;
}

#[tokio::test]
async fn silent_plugin_times_out_at_startup() {
    let fixture = PluginFixture::new().await;
    let provider = fixture.provider(&[("REHEARSAL_START", "silent")]);
    let host = fixture.host().with_timeouts(PluginTimeouts {
        start: Duration::from_millis(300),
        idle: Duration::from_millis(300),
    });
    let error = host.connect(&provider, "any").await.unwrap_err();
    assert_eq!(error.problem, StartProblem::Silent);
    fixture.finish().await;
}
