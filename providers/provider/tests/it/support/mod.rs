//! What the tests of all providers share: a host of their own, calls, and values.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anneal_provider::{
    Aim, Applied, ApplyRequest, BootTime, CallContext, Failure, Found, LogsRequest, Made, Observed,
    Prior, Provider, ReadRequest, Seals, Values,
};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A host with its directory, and calls made on it.
pub(crate) struct Host {
    pub(crate) dir: tempfile::TempDir,
    cluster: String,
    /// With what its records are sealed.
    pub(crate) seals: Seals,
}

/// One call, with the ends that its engine holds.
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

    /// One of a cluster like no other. All tests share one process table, where what an instance runs is known by its name.
    pub(crate) fn of_its_own_cluster() -> Self {
        let host = Self::new();
        let name = host.dir.path().file_name().unwrap();
        Self {
            cluster: name.to_str().unwrap().replace('.', ""),
            ..host
        }
    }

    /// What is in its directory, beside the records of the providers.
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

pub(crate) fn values(value: Value) -> Values {
    value.as_object().unwrap().clone()
}

/// What a state machine would know of what was made.
pub(crate) fn prior(made: &Made) -> Prior<'_> {
    Prior {
        properties: None,
        attributes: Some(&made.attributes),
        physical_id: Some(&made.physical_id),
        private: &made.private,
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
    made: &Made,
    properties: &Values,
) -> Result<Applied, Failure> {
    provider
        .apply(
            &call.ctx,
            ApplyRequest::Update {
                type_name,
                prior: prior(made),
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
    made: &Made,
) -> Result<Applied, Failure> {
    provider
        .apply(
            &call.ctx,
            ApplyRequest::Delete {
                type_name,
                prior: prior(made),
                half_made: false,
            },
        )
        .await
}

pub(crate) async fn read(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    made: &Made,
) -> Observed {
    provider
        .read(
            &call.ctx,
            ReadRequest {
                type_name,
                prior: prior(made),
                aim: None,
            },
        )
        .await
        .unwrap()
}

/// The look after a call was lost, of which nothing is known but its aim.
pub(crate) async fn look(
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

/// The same, of a look that comes to nothing.
pub(crate) async fn failed_look(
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

/// The end of what an instance has printed.
pub(crate) async fn printed(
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

pub(crate) fn done(applied: Result<Applied, Failure>) -> Made {
    match applied.unwrap() {
        Applied::Done(made) => made,
        other => panic!("done expected, but it is {other:?}"),
    }
}

pub(crate) fn found(observed: Observed) -> Found {
    match observed {
        Observed::Present(found) => *found,
        other @ Observed::Absent { .. } => panic!("present expected, but it is {other:?}"),
    }
}

/// The differences, as a person would see them.
pub(crate) fn told(found: &Found) -> Vec<String> {
    found
        .differences
        .iter()
        .map(|one| format!("{}: {} is {}", one.path, one.desired, one.found))
        .collect()
}

/// Tells a story in which something must come to pass before a time is over, which a busy machine may not manage: then it
/// says so, and is told again with so many times as much time. What no machine can be blamed for panics.
pub(crate) async fn with_enough_time(mut story: impl AsyncFnMut(f64) -> Result<(), String>) {
    let mut too_late = String::new();
    for times_as_much in [1.0, 6.0, 36.0] {
        match story(times_as_much).await {
            Ok(()) => return,
            Err(what) => too_late = what,
        }
    }
    panic!("not with much time either: {too_late}");
}

/// Whether a process runs (a zombie does not).
pub(crate) fn runs(pid: &str) -> bool {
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
