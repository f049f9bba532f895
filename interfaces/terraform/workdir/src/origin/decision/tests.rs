//! States each rule on its own, and checks it for every combination of the inputs.

use super::Basis::{Absent, EmptyBackend, File, Imported, Untracked};
use super::Content::{Claimed, Empty, Own, Unmanaged, Unread, Unreadable, Written};
use super::*;

fn vary<T: Copy>(all: Vec<Situation>, values: &[T], set: fn(&mut Situation, T)) -> Vec<Situation> {
    let mut varied = Vec::new();
    for mut situation in all {
        for value in values {
            set(&mut situation, *value);
            varied.push(situation);
        }
    }
    varied
}

fn situations() -> Vec<Situation> {
    let all = vec![Situation {
        basis: Absent,
        publishing: Publishing::No,
        backend: BackendKind::Local,
        content: Unread,
        start: StartMode::Unspecified,
        stage: Stage::Plan,
        is_destroy: false,
        is_compatible: false,
    }];
    let bases = [Absent, Imported, EmptyBackend, File, Untracked];
    let all = vary(all, &bases, |case, value| case.basis = value);
    let modes = [Publishing::No, Publishing::Yes, Publishing::Stops];
    let all = vary(all, &modes, |case, value| case.publishing = value);
    let kinds = [
        BackendKind::Local,
        BackendKind::Remote,
        BackendKind::Unsupported,
    ];
    let all = vary(all, &kinds, |case, value| case.backend = value);
    let contents = [Unreadable, Empty, Own, Written, Unmanaged, Claimed];
    let all = vary(all, &contents, |case, value| case.content = value);
    let starts = [
        StartMode::Unspecified,
        StartMode::Empty,
        StartMode::File,
        StartMode::Backend,
        StartMode::BackendWithChanges,
    ];
    let all = vary(all, &starts, |case, value| case.start = value);
    let stages = [Stage::Plan, Stage::Apply, Stage::ApplyCreates];
    let all = vary(all, &stages, |case, value| case.stage = value);
    let all = vary(all, &[false, true], |case, value| case.is_destroy = value);
    vary(all, &[false, true], |case, value| {
        case.is_compatible = value
    })
}

fn reads(case: Situation) -> bool {
    let content = Unread;
    decide(Situation { content, ..case }) == Verdict::Read
}

/// Returns the verdict of a command, which sees the content only if the command reads the backend.
fn verdict(case: Situation) -> Verdict {
    let content = if reads(case) { case.content } else { Unread };
    decide(Situation { content, ..case })
}

fn is_refused(case: Situation) -> bool {
    matches!(verdict(case), Verdict::Refuse(_))
}

#[track_caller]
fn assert_rule(applies: impl Fn(Situation) -> bool, holds: impl Fn(Situation) -> bool) {
    let mut cases = situations();
    cases.retain(|case| applies(*case));
    assert!(!cases.is_empty());
    for case in cases {
        assert!(holds(case), "{case:?}: {:?}", verdict(case));
    }
}

/// Returns whether the client, and not the member, guards an existing stack.
fn is_clients_job(case: Situation) -> bool {
    case.basis != Absent
        && case.publishing != Publishing::Yes
        && case.backend != BackendKind::Unsupported
}

#[test]
fn backend_is_read_at_most_once_and_a_finding_is_never_silent() {
    assert_rule(|_| true, |case| verdict(case) != Verdict::Read);
    assert_rule(
        |case| reads(case) && !matches!(case.content, Empty | Own),
        |case| !matches!(verdict(case), Verdict::Proceed | Verdict::StartEmpty),
    );
}

#[test]
fn apply_refuses_whatever_the_plan_would_refuse() {
    let at = |stage, case: Situation| Situation { stage, ..case };
    // Only a plan has an imported version, so a new stack cannot find its own state earlier.
    let is_possible = |case: Situation| (case.basis, case.content) != (Absent, Own);
    assert_rule(
        |case| is_possible(case) && is_refused(at(Stage::Plan, case)),
        is_refused,
    );
    assert_rule(|case| reads(at(Stage::Plan, case)), reads);
}

#[test]
fn new_stack_starts_only_from_an_empty_backend_or_from_the_planned_import() {
    let is_guarded = |case: Situation| {
        let is_readable = case.is_compatible && case.backend != BackendKind::Unsupported;
        let is_default = case.start == StartMode::Unspecified && is_readable;
        case.basis == Absent && (is_default || case.start.imports_backend())
    };
    assert_rule(is_guarded, |case| {
        let imports = case.start.imports_backend() && !case.is_destroy;
        match (case.content, case.stage) {
            (Empty, Stage::ApplyCreates) if case.start == StartMode::Backend => {
                verdict(case) == Verdict::Refuse(Problem::NothingToImport)
            }
            (Empty, _) => verdict(case) == Verdict::StartEmpty,
            (Unmanaged, Stage::Plan) if imports => verdict(case) == Verdict::Import,
            (Own, Stage::Apply | Stage::ApplyCreates) if imports => !is_refused(case),
            _ => is_refused(case),
        }
    });
}

#[test]
fn native_apply_of_a_new_stack_reads_the_state_file_again() {
    assert_rule(
        |case| {
            let is_default = (case.basis, case.start) == (Absent, StartMode::Unspecified);
            let is_apply = case.stage != Stage::Plan && !case.is_destroy;
            is_default && is_apply && case.backend == BackendKind::Local
        },
        |case| is_refused(case) == (case.content != Empty),
    );
}

#[test]
fn write_after_the_switch_stops_every_command() {
    let is_written = |case: Situation| is_clients_job(case) && case.content == Written;
    assert_rule(
        |case| match case.basis {
            Imported | File => is_written(case),
            EmptyBackend => is_written(case) && case.start != StartMode::Empty,
            Absent | Untracked => false,
        },
        |case| is_refused(case) && case.refuses_later_write(),
    );
}

#[test]
fn import_and_opt_out_never_ignore_the_objects_of_terraform() {
    assert_rule(
        |case| {
            let has_flag = case.start.imports_backend() || case.publishing == Publishing::Stops;
            is_clients_job(case) && has_flag && matches!(case.content, Written | Unmanaged)
        },
        is_refused,
    );
}

#[test]
fn compatible_command_warns_about_objects_that_an_untracked_stack_lacks() {
    assert_rule(
        |case| {
            let is_plain =
                (case.start, case.publishing) == (StartMode::Unspecified, Publishing::No);
            let is_lacking = (case.basis, case.content) == (Untracked, Unmanaged);
            is_clients_job(case) && case.is_compatible && is_plain && is_lacking
        },
        |case| verdict(case) == Verdict::Warn(Problem::Unmanaged) && !case.refuses_later_write(),
    );
}

#[test]
fn existing_stack_outlives_its_backend_and_an_import_can_be_repeated() {
    assert_rule(
        |case| case.basis != Absent && matches!(case.content, Empty | Own),
        |case| verdict(case) == Verdict::Proceed,
    );
    assert_rule(
        |case| is_clients_job(case) && case.content == Unreadable,
        |case| is_refused(case) == case.start.imports_backend(),
    );
    assert_rule(
        |case| case.basis != Absent && case.publishing == Publishing::Yes,
        |case| !reads(case),
    );
}

#[test]
fn native_command_reads_no_remote_backend_without_a_record_of_it() {
    let is_plain = |case: Situation| {
        let has_flag = case.start.imports_backend() || case.publishing != Publishing::No;
        !case.is_compatible && !has_flag
    };
    assert_rule(
        |case| {
            is_plain(case)
                && matches!(case.basis, Absent | Untracked)
                && case.backend != BackendKind::Local
        },
        |case| !reads(case) && !is_refused(case),
    );
    // A write to the imported state is a fact that stops any command.
    assert_rule(
        |case| match (case.basis, case.content) {
            (Absent, _) => is_plain(case) && case.stage == Stage::Plan,
            (Imported | EmptyBackend, _) | (_, Claimed | Written) => false,
            (File | Untracked, _) => is_plain(case),
        },
        |case| !is_refused(case),
    );
}
