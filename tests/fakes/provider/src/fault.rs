//! Fault injection, controlled by a resource's `fault` attribute.
//!
//! The attribute holds a fault kind, optionally followed by `@create`, `@update` or `@delete`.
//! Without a suffix, the fault applies to creates and updates. If `while_file` is set, the fault is
//! active only while that file exists.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anneal_terraform::value::Value;

use crate::objects::{null, set, text};

/// Interval between checks for `while_file`.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Whether the provider has received `Stop`.
pub(crate) static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// A fault injected into `ApplyResourceChange`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Returns an error without applying the change.
    FailBefore,
    /// Applies the change, then returns an error together with the new state.
    FailAfter,
    /// Exits the process without applying the change.
    CrashBefore,
    /// Applies the change, then exits the process.
    CrashAfter,
    /// Applies the change, then withholds the response while `while_file` exists.
    Hang,
    /// Like `Hang`, but `Stop` ends the wait, and the call returns an error with the state. A
    /// delete takes effect only after the wait.
    Poll,
    /// Returns a state that differs from the plan.
    Inconsistent,
    /// Fails without applying the change, but returns the planned state as if the change had been
    /// applied. Providers built with Terraform's legacy SDK behave this way.
    FailWithPlan,
    /// Reports success, but leaves a value unknown.
    LeaveUnknown,
    /// Reports success, but returns no state.
    ReturnNull,
    /// Reports success and returns the prior state, without applying the change.
    Ignore,
    /// Fails without applying the change, and returns an incomplete state that omits the `secret`
    /// attribute. This fault also makes any change to `secret` require a replacement.
    FailWithPartialState,
    /// Refuses a create because of `fault: unique`, with which `while_file` stands for a unique
    /// name that a create takes and a delete frees.
    NameTaken,
}

/// The operation being applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Update,
    Delete,
}

/// Returns the fault to inject into this operation, if any. For `fault: wait`, this function blocks
/// and then returns `None`.
pub(crate) async fn active_fault(object: &Value, operation: Operation) -> Option<Fault> {
    let setting = text(object, "fault")?;
    let (kind, when) = setting.split_once('@').unwrap_or((setting, ""));
    let applies = match when {
        "create" => operation == Operation::Create,
        "update" => operation == Operation::Update,
        "delete" => operation == Operation::Delete,
        _ => operation != Operation::Delete,
    };
    let file = text(object, "while_file").map(Path::new);
    if let Some(name) = file.filter(|_| kind == "unique") {
        let is_taken = match operation {
            Operation::Create => std::fs::File::create_new(name).is_err(),
            Operation::Update => false,
            Operation::Delete => std::fs::remove_file(name).is_err(),
        };
        return is_taken.then_some(Fault::NameTaken);
    }
    if !applies || file.is_some_and(|file| !file.exists()) {
        return None;
    }
    match kind {
        "fail_before" => Some(Fault::FailBefore),
        "fail_after" => Some(Fault::FailAfter),
        "crash_before" => Some(Fault::CrashBefore),
        "crash_after" => Some(Fault::CrashAfter),
        "hang" => Some(Fault::Hang),
        "poll" => Some(Fault::Poll),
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

/// Reads the file named by `REHEARSAL_MODE`. Its contents select faults that apply to the whole
/// provider rather than to one object.
pub(crate) fn mode() -> String {
    let file = std::env::var_os("REHEARSAL_MODE").unwrap_or_default();
    std::fs::read_to_string(file).unwrap_or_default()
}

/// In the mode `hang`, starts a program and waits for the mode to change. Neither `Stop` nor a
/// dropped call ends the program, whose process id is appended to the file `programs` beside the
/// mode.
pub(crate) async fn hang_in_program() {
    if mode() != "hang" {
        return;
    }
    let file = std::env::var("REHEARSAL_MODE").unwrap_or_default();
    let script = r#"echo $$ >> "${0%/*}/programs"; while grep -qs hang "$0"; do sleep 0.2; done"#;
    let mut program = tokio::process::Command::new("sh");
    let _ = program.args(["-c", script, &file]).status().await;
}

/// Runs the script that `REHEARSAL_SCRIPT` names, if the working directory has that file.
pub(crate) async fn run_script() {
    let script = std::env::var("REHEARSAL_SCRIPT").unwrap_or_default();
    if Path::new(&script).is_file() {
        let mut program = tokio::process::Command::new("sh");
        let _ = program.arg(script).status().await;
    }
}

pub(crate) fn needs_schema_request() -> bool {
    std::env::var_os("REHEARSAL_NEEDS_SCHEMA").is_some()
}

/// Changes the `remote` object that a read returns, as the mode and the object's fault demand.
pub(crate) fn distort_read(remote: &mut Value, id: &str, mode: &str) {
    if let Some(account) = mode.strip_prefix("account=") {
        let arn = format!("arn:aws:rehearsal::{account}:{id}");
        set(remote, "arn", Value::string(arn));
    }
    if let Some(comment) = mode.strip_prefix("comment=") {
        set(remote, "comment", Value::string(comment));
    }
    if forgets_place(remote) {
        set(remote, "place", null());
    }
}

/// Returns whether `fault: replace` is active, which forces a replacement while `while_file`
/// exists.
pub(crate) fn forces_replacement(planned: &Value) -> bool {
    is_switched_on(planned, "replace")
}

/// Returns whether `fault: forget_place` is set and `while_file` exists. In that case, the provider
/// omits `place` from read results, so that every plan requires a replacement.
fn forgets_place(state: &Value) -> bool {
    is_switched_on(state, "forget_place")
}

fn is_switched_on(object: &Value, kind: &str) -> bool {
    let file = text(object, "while_file");
    text(object, "fault") == Some(kind) && file.is_some_and(|file| Path::new(file).exists())
}

/// Waits until `while_file` is removed, or forever if the attribute is unset.
pub(crate) async fn wait(object: &Value) {
    let file = text(object, "while_file").map(Path::new);
    while file.is_none_or(Path::exists) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Like [`wait`], but returns `false` as soon as the provider is stopped.
pub(crate) async fn wait_unless_stopped(object: &Value) -> bool {
    let stopped = async {
        while !IS_STOPPED.load(Ordering::Relaxed) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = stopped => false,
        () = wait(object) => true,
    }
}

/// Exits the process like a panicking Go program.
pub(crate) fn crash() -> ! {
    eprintln!("panic: rehearsed in mid-call\n\ngoroutine 7 [running]:\nmain.apply()");
    std::process::exit(2)
}
