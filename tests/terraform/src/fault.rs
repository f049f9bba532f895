//! What goes wrong with a change, as the resource says in its attribute `fault`: a kind, and perhaps `@create`, `@update` or
//! `@delete`; without that it is for creations and updates. With `while_file` it goes wrong only as long as that file exists.

use std::path::Path;
use std::time::Duration;

use anneal_terraform::value::Value;

use crate::objects::text;

/// How often the file is looked for.
const TICK: Duration = Duration::from_millis(5);

/// The kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// An error, and nothing was done.
    FailBefore,
    /// An error, though it was done; the answer has the state.
    FailAfter,
    /// The process ends, and nothing was done.
    CrashBefore,
    /// The process ends, though it was done.
    CrashAfter,
    /// No answer as long as the file is there, though it was done.
    Hang,
    /// It answers something else than it has planned.
    Inconsistent,
    /// An error before any effect, yet the planned state is returned, as the legacy SDK does.
    FailWithPlan,
    /// Success, with a value that is still unknown.
    LeaveUnknown,
    /// Success, without a state.
    ReturnNull,
    /// Success, with the prior state and without any effect.
    Ignore,
    /// An error before any effect, with a state that has lost `secret`. With this fault, a changed
    /// `secret` requires a replacement.
    FailWithPartialState,
}

/// What is about to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Create,
    Update,
    Delete,
}

/// What goes wrong with this change of this object. `wait` is no fault: it has waited when this returns.
pub(crate) async fn fault_of(object: &Value, change: Change) -> Option<Fault> {
    let told = text(object, "fault")?;
    let (kind, when) = told.split_once('@').unwrap_or((told, ""));
    let is_now = match when {
        "create" => change == Change::Create,
        "update" => change == Change::Update,
        "delete" => change == Change::Delete,
        _ => change != Change::Delete,
    };
    let file = text(object, "while_file").map(Path::new);
    if !is_now || file.is_some_and(|file| !file.exists()) {
        return None;
    }
    match kind {
        "fail_before" => Some(Fault::FailBefore),
        "fail_after" => Some(Fault::FailAfter),
        "crash_before" => Some(Fault::CrashBefore),
        "crash_after" => Some(Fault::CrashAfter),
        "hang" => Some(Fault::Hang),
        "inconsistent" => Some(Fault::Inconsistent),
        "fail_with_plan" => Some(Fault::FailWithPlan),
        "leave_unknown" => Some(Fault::LeaveUnknown),
        "return_null" => Some(Fault::ReturnNull),
        "ignore" => Some(Fault::Ignore),
        "fail_with_partial_state" => Some(Fault::FailWithPartialState),
        "wait" => {
            wait(object).await;
            None
        }
        _ => None,
    }
}

/// The contents of the file `REHEARSAL_MODE`, for faults that do not depend on an object.
pub(crate) fn mode() -> String {
    let file = std::env::var_os("REHEARSAL_MODE").unwrap_or_default();
    std::fs::read_to_string(file).unwrap_or_default()
}

/// With `fault: replace` nothing can be changed in place as long as the object's file is there.
pub(crate) fn replaces(planned: &Value) -> bool {
    let file = text(planned, "while_file");
    text(planned, "fault") == Some("replace") && file.is_some_and(|file| Path::new(file).exists())
}

/// Waits as long as the object's file is there; without one for ever.
pub(crate) async fn wait(object: &Value) {
    let file = text(object, "while_file").map(Path::new);
    while file.is_none_or(Path::exists) {
        tokio::time::sleep(TICK).await;
    }
}

/// Ends as a Go program does that has met an error of its own.
pub(crate) fn crash() -> ! {
    eprintln!("panic: rehearsed in mid-call\n\ngoroutine 7 [running]:\nmain.apply()");
    std::process::exit(2)
}
