//! Shared helpers for provider tests: an isolated host, call contexts and request builders.
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anneal_provider::{
    Aim, Applied, ApplyRequest, BootTime, CallContext, Failure, Found, LogsRequest, ObjectState,
    Observed, Prior, Progress, Provider, ReadRequest, Seals, Values,
};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A test host with a temporary directory.
pub(crate) struct Host {
    pub(crate) dir: tempfile::TempDir,
    cluster: String,
    /// Keys that encrypt the host's records.
    pub(crate) seals: Seals,
}

/// The context of a provider call in a test. The test uses `lease` to set when the engine's lease
/// expires.
pub(crate) struct Call {
    pub(crate) ctx: CallContext,
    pub(crate) lease: watch::Sender<BootTime>,
}

impl Host {
    pub(crate) fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            cluster: "cluster".to_owned(),
            seals: Seals::default(),
        }
    }

    /// Creates a host with a unique cluster id. Processes are identified by instance id across the
    /// whole machine, so concurrent tests would otherwise see each other's processes.
    pub(crate) fn with_unique_cluster() -> Self {
        let host = Self::new();
        let name = host.dir.path().file_name().unwrap();
        Self {
            cluster: name.to_str().unwrap().replace('.', ""),
            ..host
        }
    }

    /// Lists the temporary directory, excluding the providers' records.
    pub(crate) fn entries(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.path()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name != "host").collect()
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    pub(crate) fn call(&self, instance: &str, token: u64) -> Call {
        let (lease, watched) = watch::channel(BootTime::now().after(Duration::from_secs(3600)));
        let ctx = CallContext {
            instance_id: format!("{}-{instance}", self.cluster),
            idempotency_key: format!("{}-{instance}-create-1", self.cluster),
            fencing_token: token,
            host_bound: true,
            stack: Arc::from("web"),
            resource: Arc::from("site"),
            not_after: BootTime::NEVER,
            lease: watched,
            cancel: CancellationToken::new(),
            host_dir: Arc::from(self.dir.path().join("host").as_path()),
            seals: self.seals.clone(),
            signal_url: "https://anneal.test:7400".into(),
            config: Arc::default(),
            nested_id: None,
            progress: None,
        };
        Call { ctx, lease }
    }
}

/// Collects the remarks of a provider call, and its report of an unproven leftover.
#[derive(Default)]
pub(crate) struct Remarks {
    texts: Mutex<Vec<String>>,
    is_unproven: AtomicBool,
}

impl Remarks {
    pub(crate) fn of(call: &mut Call) -> Arc<Self> {
        let remarks = Arc::new(Self::default());
        call.ctx.progress = Some(remarks.clone());
        remarks
    }

    pub(crate) fn text(&self) -> String {
        self.texts.lock().unwrap().join("; ")
    }

    pub(crate) fn has_unproven_leftover(&self) -> bool {
        self.is_unproven.load(Ordering::Relaxed)
    }
}

impl Progress for Remarks {
    fn physical_id(&self, _physical_id: &str) {}

    fn remark(&self, remark: &str) {
        self.texts.lock().unwrap().push(remark.to_owned());
    }

    fn leftover_is_unproven(&self) {
        self.is_unproven.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn values(value: Value) -> Values {
    value.as_object().unwrap().clone()
}

/// Returns the prior state that the state machine would store for `object`.
pub(crate) fn prior(object: &ObjectState) -> Prior<'_> {
    Prior {
        properties: None,
        attributes: Some(&object.attributes),
        physical_id: Some(&object.physical_id),
        private: &object.private,
    }
}

pub(crate) async fn create(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    properties: &Values,
) -> Result<Applied, Failure> {
    provider
        .apply(
            &call.ctx,
            ApplyRequest::Create {
                type_name,
                properties,
            },
        )
        .await
}

pub(crate) async fn update(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    object: &ObjectState,
    properties: &Values,
) -> Result<Applied, Failure> {
    provider
        .apply(
            &call.ctx,
            ApplyRequest::Update {
                type_name,
                prior: prior(object),
                properties,
                heard: None,
            },
        )
        .await
}

pub(crate) async fn delete(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    object: &ObjectState,
) -> Result<Applied, Failure> {
    provider
        .apply(
            &call.ctx,
            ApplyRequest::Delete {
                type_name,
                prior: prior(object),
                half_made: false,
            },
        )
        .await
}

pub(crate) async fn read(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    object: &ObjectState,
) -> Observed {
    provider
        .read(
            &call.ctx,
            ReadRequest {
                type_name,
                prior: prior(object),
                aim: None,
            },
        )
        .await
        .unwrap()
}

/// Asks the provider whether an interrupted call took effect. `aim` describes the change that the
/// call attempted. No stored state is passed.
pub(crate) async fn probe(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    aim: Aim<'_>,
) -> Observed {
    let request = ReadRequest {
        type_name,
        prior: Prior::default(),
        aim: Some(aim),
    };
    provider.look(&call.ctx, request).await.unwrap()
}

/// Like [`probe`], but expects a failure.
pub(crate) async fn failed_probe(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    aim: Aim<'_>,
) -> Failure {
    let request = ReadRequest {
        type_name,
        prior: Prior::default(),
        aim: Some(aim),
    };
    provider.look(&call.ctx, request).await.unwrap_err()
}

/// Returns the last `max_bytes` of an instance's output.
pub(crate) async fn log_tail(
    provider: &dyn Provider,
    call: &Call,
    max_bytes: usize,
) -> Option<String> {
    let request = LogsRequest {
        after: "",
        max_bytes,
        whole_lines: false,
    };
    let logs = provider.logs(&call.ctx, request).await.unwrap();
    logs.map(|logs| logs.text)
}

pub(crate) fn expect_done(applied: Result<Applied, Failure>) -> ObjectState {
    match applied.unwrap() {
        Applied::Done(object) => object,
        other => panic!("expected `Done`, got {other:?}"),
    }
}

pub(crate) fn expect_present(observed: Observed) -> Found {
    match observed {
        Observed::Present(found) => *found,
        other @ Observed::Absent { .. } => panic!("expected `Present`, got {other:?}"),
    }
}

/// Formats each difference with the desired value first, as in `mode: "0640" is "0666"`.
pub(crate) fn format_differences(found: &Found) -> Vec<String> {
    found
        .differences
        .iter()
        .map(|difference| {
            format!(
                "{}: {} is {}",
                difference.path, difference.desired, difference.found
            )
        })
        .collect()
}

/// Runs a timing-sensitive scenario, retrying with longer timeouts on a busy machine.
///
/// The scenario receives a factor by which to scale its timeouts. The scenario returns `Err` if the
/// machine was too slow, and panics on any other failure.
pub(crate) async fn retry_with_longer_timeouts(
    mut scenario: impl AsyncFnMut(f64) -> Result<(), String>,
) {
    let mut last_error = String::new();
    for time_scale in [1.0, 6.0, 36.0] {
        match scenario(time_scale).await {
            Ok(()) => return,
            Err(error) => last_error = error,
        }
    }
    panic!("the scenario failed even with the longest timeouts: {last_error}");
}

/// Returns whether the process is running. Zombies do not count.
pub(crate) fn is_running(pid: &str) -> bool {
    let stat = std::fs::read_to_string(Path::new("/proc").join(pid).join("stat"));
    stat.is_ok_and(|stat| {
        !stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .trim_start()
            .starts_with(['Z', 'X'])
    })
}
