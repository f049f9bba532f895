//! Programs that are no providers, or do not start: each is told apart, with the provider's name and what to do.

use std::time::Duration;

use anneal_terraform::{Executable, Patience, StartProblem};

use super::stage::Stage;

async fn refused(stage: &Stage, executable: &Executable) -> (StartProblem, String) {
    let error = stage.host().connect(executable, "any").await.unwrap_err();
    assert!(
        error.message.starts_with("provider test/rehearsal 1.0.0: "),
        "{error}"
    );
    (error.problem, error.message)
}

#[tokio::test]
async fn what_is_no_provider_is_told_with_its_reason() {
    let stage = Stage::new().await;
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
    for (fault, problem, word) in faults {
        let provider = stage.provider(&[("REHEARSAL_START", fault)]);
        let (found, message) = refused(&stage, &provider).await;
        assert_eq!(found, problem, "{message}");
        assert!(message.contains(word), "{message}");
    }
    let mut other_machine = b"\x7fELF\x02\x01\x01".to_vec();
    other_machine.resize(64, 0xfe);
    for bytes in [&other_machine[..], &b"not a program, yet long enough"[..]] {
        let (found, message) = refused(&stage, &stage.program(bytes)).await;
        assert_eq!(found, StartProblem::WrongMachine, "{message}");
    }
    let nothing = Executable {
        path: stage.path("nothing"),
        ..stage.provider(&[])
    };
    assert_eq!(
        refused(&stage, &nothing).await.0,
        StartProblem::NoExecutable
    );
    stage.end().await;
}

#[tokio::test]
async fn a_program_that_says_nothing_is_not_waited_for_for_ever() {
    let stage = Stage::new().await;
    let provider = stage.provider(&[("REHEARSAL_START", "silent")]);
    let host = stage.host().with_patience(Patience {
        start: Duration::from_millis(300),
        idle: Duration::from_millis(300),
    });
    let error = host.connect(&provider, "any").await.unwrap_err();
    assert_eq!(error.problem, StartProblem::Silent);
    stage.end().await;
}
