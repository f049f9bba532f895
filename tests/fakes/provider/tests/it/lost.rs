//! Tests how a provider settles a call that was made on another host, or whose plugin died. The
//! tests take the engine's place, and so need no cluster.

mod unfinished;

use std::fs;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, BootTime, CallContext, Companion, Failure,
    FailureEffect, Found, Hosts as _, ObjectState, Observed, PartialProperties, Prior, Progress,
    Provider, ReadRequest, Seals, Values,
};
use anneal_terraform::install::Platform;
use anneal_terraform::{
    PortableState, ProvisionRequest, ProvisionWhen, Provisioners, TerraformProviders,
};
use anneal_test_support::write_executable;
use async_trait::async_trait;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::cloud::start_cloud;

const PROGRAM: &str = env!("CARGO_BIN_EXE_terraform-provider-rehearsal");
/// The host that makes a call, and the host that takes the call over.
const FIRST: &str = "first";
const SECOND: &str = "second";

/// Stands in for the log and the provisioners.
#[derive(Default)]
struct Engine {
    was_absent: AtomicBool,
    is_unfinished: AtomicBool,
    candidates: Mutex<Vec<String>>,
    provisioner_runs: AtomicUsize,
    /// The last state that a call has committed before it ended.
    recorded: Mutex<ObjectState>,
}

impl Progress for Engine {
    fn physical_id(&self, _physical_id: &str) {}

    fn wants_absence_record(&self) -> bool {
        true
    }

    fn record_absence(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async { self.was_absent.store(true, Relaxed) })
    }

    fn was_absent(&self) -> bool {
        self.was_absent.load(Relaxed)
    }

    fn record_state<'a>(
        &'a self,
        object: &'a ObjectState,
    ) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>> {
        self.recorded.lock().unwrap().clone_from(object);
        Box::pin(async { Ok(()) })
    }

    fn create_is_unfinished(&self) {
        self.is_unfinished.store(true, Relaxed);
    }

    fn candidate(&self, physical_id: &str) {
        self.candidates.lock().unwrap().push(physical_id.to_owned());
    }
}

#[async_trait]
impl Provisioners for Engine {
    fn any(&self, provisioners: &Json, when: ProvisionWhen) -> bool {
        (provisioners == "destroy") == (when == ProvisionWhen::Destroy)
    }

    async fn run(&self, _ctx: &CallContext, _request: ProvisionRequest<'_>) -> Result<(), String> {
        self.provisioner_runs.fetch_add(1, Relaxed);
        Ok(())
    }
}

/// One resource, and two hosts that share a cloud.
struct Fixture {
    dir: TempDir,
    engine: Arc<Engine>,
    provider: Arc<dyn Provider>,
    hosts: TerraformProviders,
    lease: watch::Sender<BootTime>,
    config: Json,
    type_name: &'static str,
    properties: Values,
}

impl Fixture {
    /// Installs the test provider as `source`, with the environment `variables`.
    fn with_source(source: &str, variables: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mode = dir.path().join("mode");
        let script = format!(
            "#!/bin/sh\n{variables} REHEARSAL_MODE='{}' exec '{PROGRAM}'\n",
            mode.display()
        );
        let (kind, platform) = (source.split_once('/').unwrap().1, Platform::current());
        for host in [FIRST, SECOND] {
            let package =
                format!("{host}/providers/registry.terraform.io/{source}/1.0.0/{platform}");
            let package = dir.path().join(package);
            fs::create_dir_all(&package).unwrap();
            write_executable(package.join(format!("terraform-provider-{kind}")), &script);
        }
        let digest = Vec::from_iter(Sha256::digest(&script).iter().map(|it| format!("{it:02x}")));
        let engine = Arc::<Engine>::default();
        let companion = Companion {
            program: PROGRAM.into(),
        };
        let providers = TerraformProviders::for_command(&companion, |_| {});
        Self {
            hosts: providers.clone(),
            provider: providers.with_provisioners(engine.clone()).provider(),
            engine,
            lease: watch::Sender::new(BootTime::NEVER),
            config: json!({
                "$program": {"source": source, "version": "1.0.0", "sha256": digest.concat()},
                "endpoint": start_cloud(&dir.path().join("cloud.jsonl")),
            }),
            type_name: "rehearsal_thing",
            properties: Values::from_iter([("name".to_owned(), json!("it"))]),
            dir,
        }
    }

    fn new(variables: &str) -> Self {
        Self::with_source("anneal/rehearsal", variables)
    }

    /// Declares the resource in a Terraform configuration, with the given `$terraform` property.
    fn in_configuration(mut self, metadata: Json) -> Self {
        self.properties.insert("$terraform".to_owned(), metadata);
        self
    }

    fn context(&self, host: &str, key: &str) -> CallContext {
        CallContext {
            instance_id: "cluster-1".to_owned(),
            idempotency_key: format!("cluster-1-{key}"),
            fencing_token: 1,
            host_bound: host == FIRST,
            stack: "shop".into(),
            resource: "x.it".into(),
            not_after: BootTime::NEVER,
            lease: self.lease.subscribe(),
            cancel: Default::default(),
            host_dir: Arc::<Path>::from(self.dir.path().join(host)),
            seals: Seals::default(),
            signal_url: Arc::default(),
            config: Arc::new(self.config.clone()),
            nested_id: None,
            progress: Some(self.engine.clone()),
        }
    }

    async fn apply(&self, host: &str, request: ApplyRequest<'_>) -> Result<Applied, Failure> {
        let is_create = matches!(request, ApplyRequest::Create { .. });
        let ctx = self.context(host, if is_create { "create" } else { "other" });
        self.provider.apply(&ctx, request).await
    }

    async fn try_create(&self) -> Result<Applied, Failure> {
        let request = ApplyRequest::Create {
            type_name: self.type_name,
            properties: &self.properties,
        };
        self.apply(FIRST, request).await
    }

    async fn create(&self) -> ObjectState {
        match self.try_create().await {
            Ok(Applied::Done(object)) => object,
            other => panic!("expected an object: {other:?}"),
        }
    }

    async fn look(&self, host: &str, prior: Prior<'_>, aim: Aim<'_>) -> Result<Observed, Failure> {
        let is_create = aim.action == ActionKind::Create;
        let ctx = self.context(host, if is_create { "create" } else { "other" });
        let request = ReadRequest {
            type_name: self.type_name,
            prior,
            aim: Some(aim),
        };
        self.provider.look(&ctx, request).await
    }

    async fn probe(&self, host: &str, stored: Option<&ObjectState>) -> Result<Observed, Failure> {
        let prior = stored.map(|it| self.prior(it)).unwrap_or_default();
        let aim = Aim::new(ActionKind::Create, Some(&self.properties));
        self.look(host, prior, aim).await
    }

    fn prior<'a>(&'a self, object: &'a ObjectState) -> Prior<'a> {
        Prior {
            properties: Some(&self.properties),
            attributes: Some(&object.attributes),
            physical_id: Some(&object.physical_id),
            private: &object.private,
        }
    }

    fn candidates(&self) -> Vec<String> {
        self.engine.candidates.lock().unwrap().clone()
    }
}

#[track_caller]
fn present(observed: Result<Observed, Failure>) -> Found {
    match observed {
        Ok(Observed::Present(found)) => *found,
        other => panic!("expected an object: {other:?}"),
    }
}

#[track_caller]
fn assert_held(observed: Result<Observed, Failure>) {
    let failure = observed.unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    assert!(failure.message.contains("anneal stack resolve shop"));
}

fn is_tainted(found: &Found) -> bool {
    let state = PortableState::from_private(&found.made.private);
    state.unwrap().half_made && !found.as_aimed
}

#[tokio::test]
async fn object_that_was_absent_is_tainted_until_the_late_result_arrives() {
    for variables in ["", "REHEARSAL_IDENTITY=name"] {
        let fixture = Fixture::new(variables);
        let created = fixture.create().await;
        let recovered = present(fixture.probe(SECOND, None).await);
        assert_eq!(recovered.made.physical_id, created.physical_id);
        assert!(is_tainted(&recovered) && fixture.engine.is_unfinished.load(Relaxed));

        let stored = Some(&recovered.made);
        assert!(is_tainted(&present(fixture.probe(SECOND, stored).await)));
        assert!(present(fixture.probe(FIRST, stored).await).as_aimed);
    }
}

#[tokio::test]
async fn tainted_object_of_a_configuration_is_neither_updated_nor_replaced() {
    let fixture = Fixture::new("").in_configuration(json!({}));
    fixture.create().await;
    let recovered = present(fixture.probe(SECOND, None).await);
    let update = ApplyRequest::Update {
        type_name: fixture.type_name,
        prior: fixture.prior(&recovered.made),
        properties: &fixture.properties,
        heard: None,
    };
    let failure = fixture.apply(SECOND, update).await.unwrap_err();
    assert!(failure.is_final() && failure.message.contains("tainted"));
}

#[tokio::test]
async fn namesake_is_only_a_candidate() {
    for variables in ["", "REHEARSAL_IDENTITY=name"] {
        let mut fixture = Fixture::new(variables);
        let namesake = fixture.create().await;
        fixture.engine.was_absent.store(false, Relaxed);
        (fixture.properties).insert("fault".to_owned(), json!("fail_before"));
        fixture.try_create().await.unwrap_err();
        assert_held(fixture.probe(SECOND, None).await);
        assert_eq!(fixture.candidates(), [namesake.reference_id.unwrap()]);
    }
}

#[tokio::test]
async fn listed_object_is_only_a_candidate() {
    let fixture = Fixture::new("REHEARSAL_IDENTITY=listed");
    let created = fixture.create().await;
    assert_held(fixture.probe(SECOND, None).await);
    assert_eq!(fixture.candidates(), [created.reference_id.unwrap()]);
}

#[tokio::test]
async fn failed_lookup_proves_nothing_and_does_not_fail_the_create() {
    let fixture = Fixture::new("");
    let mode = fixture.dir.path().join("mode");
    fs::write(&mode, "reject_import").unwrap();
    fixture.create().await;
    fs::remove_file(mode).unwrap();
    assert_held(fixture.probe(SECOND, None).await);
}

#[tokio::test]
async fn lookup_that_crashes_the_plugin_is_not_repeated() {
    let fixture = Fixture::new("");
    let mode = fixture.dir.path().join("mode");
    fs::write(&mode, "crash_import").unwrap();
    fixture.create().await;
    fs::remove_file(mode).unwrap();
    let mut other = fixture;
    other.properties["name"] = json!("other");
    other.create().await;
    assert!(!other.engine.was_absent());
}

#[tokio::test]
async fn only_an_identity_proves_absence() {
    let fixture = Fixture::new("");
    assert_eq!(fixture.probe(SECOND, None).await, Ok(Observed::absent()));
    let fixture = Fixture::new("REHEARSAL_IDENTITY=name");
    fixture.engine.was_absent.store(true, Relaxed);
    assert_held(fixture.probe(SECOND, None).await);
}

#[tokio::test]
async fn object_of_a_crashed_plugin_is_tainted() {
    let mut fixture = Fixture::new("");
    (fixture.properties).insert("fault".to_owned(), json!("crash_after"));
    fixture.try_create().await.unwrap_err();
    assert!(is_tainted(&present(fixture.probe(FIRST, None).await)));
}

#[tokio::test]
async fn repeatable_create_runs_again_and_outranks_a_late_result() {
    let fixture = Fixture::with_source("hashicorp/random", "REHEARSAL_IDENTITY=none");
    let lost = fixture.create().await;
    let repeated = present(fixture.probe(SECOND, None).await);
    assert!(repeated.as_aimed && repeated.made.physical_id != lost.physical_id);
    let late = present(fixture.probe(FIRST, Some(&repeated.made)).await);
    assert_eq!(late.made.physical_id, repeated.made.physical_id);
}

#[tokio::test]
async fn provisioner_on_a_lost_host_taints_until_its_success_is_known() {
    let fixture = Fixture::with_source("hashicorp/null", "");
    let fixture = fixture.in_configuration(json!({"provisioners": "create"}));
    fixture.create().await;
    let recovered = present(fixture.probe(SECOND, None).await);
    assert!(is_tainted(&recovered));
    assert!(present(fixture.probe(FIRST, Some(&recovered.made)).await).as_aimed);
    assert_eq!(fixture.engine.provisioner_runs.load(Relaxed), 1);
}

#[tokio::test]
async fn terraform_data_with_unknown_arguments_is_tainted_only_by_a_provisioner() {
    let mut fixture = Fixture::new("");
    (fixture.config, fixture.type_name) = (json!({"$program": "builtin"}), "terraform_data");
    for (metadata, expected) in [
        (json!({"types": {"input": null}}), false),
        (json!({"provisioners": [{"command": null}]}), true),
    ] {
        let aim = Aim {
            certain: Some(PartialProperties {
                properties: &Values::from_iter([("$terraform".to_owned(), metadata)]),
                left_out: &["$terraform".to_owned()],
            }),
            ..Aim::new(ActionKind::Create, None)
        };
        let observed = fixture.look(SECOND, Prior::default(), aim).await.unwrap();
        match observed {
            Observed::Present(found) => assert!(expected && is_tainted(&found)),
            Observed::Absent { .. } => assert!(!expected),
        }
    }
}

#[tokio::test]
async fn destroy_provisioner_of_a_lost_host_waits_for_the_next_apply() {
    let mut fixture = Fixture::new("").in_configuration(json!({"provisioners": "destroy"}));
    fixture.config["$destroy_provisioners"] = json!(["x.it"]);
    let created = fixture.create().await;
    let probe = async |host| {
        let aim = Aim::new(ActionKind::Delete, None);
        present(fixture.look(host, fixture.prior(&created), aim).await).made
    };
    let delete = async |object: &ObjectState| {
        let request = ApplyRequest::Delete {
            type_name: fixture.type_name,
            prior: fixture.prior(object),
            half_made: false,
        };
        fixture.apply(SECOND, request).await
    };
    // Only the host that made the call knows that the provisioner has not started.
    let (unstarted, unknown) = (probe(FIRST).await, probe(SECOND).await);
    let failure = delete(&unknown).await.unwrap_err();
    assert!(failure.is_final());
    assert_eq!(fixture.engine.provisioner_runs.load(Relaxed), 0);

    let FailureEffect::LeftBehind(kept) = failure.verdict else {
        panic!("expected the object to stay");
    };
    assert_eq!(kept.private, unstarted.private);
    assert_eq!(delete(&kept).await, Ok(Applied::Deleted));
    assert_eq!(fixture.engine.provisioner_runs.load(Relaxed), 1);
}
