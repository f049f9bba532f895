//! Tests how a lost create on AWS is found in a stack that has opted in. The tests take the
//! engine's place, and so need no cluster.

mod rules;
mod types;

use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, BootTime, CallContext, Companion, Failure,
    FailureEffect, Found, Hosts as _, ObjectState, Observed, Prior, Progress, Provider,
    ReadRequest, Seals, Values,
};
use anneal_provider_core::lost_create::{LostCreateConsent, LostCreateFinding, Recovery};
use anneal_terraform::{PortableState, TerraformProviders};
use serde_json::{Value as Json, json};
use tokio::sync::watch;

const PROGRAM: &str = env!("CARGO_BIN_EXE_terraform-provider-rehearsal");
const TAG: &str = "anneal:create-token";

/// A provider configuration on one host.
struct Account {
    hosts: TerraformProviders,
    provider: Arc<dyn Provider>,
    host_dir: Arc<Path>,
    config: Arc<Json>,
    lease: watch::Sender<BootTime>,
}

impl Account {
    fn new(host_dir: &Path, config: Json) -> Arc<Self> {
        let companion = Companion {
            program: PROGRAM.into(),
        };
        let hosts = TerraformProviders::for_command(&companion, |_| {});
        Arc::new(Self {
            provider: hosts.provider(),
            hosts,
            host_dir: host_dir.into(),
            config: Arc::new(config),
            lease: watch::Sender::new(BootTime::NEVER),
        })
    }

    /// Describes a create that may be replaced, without sending it.
    fn plan(self: &Arc<Self>, key: &str, type_name: &str, arguments: &Json) -> Create {
        let mut properties = arguments.as_object().cloned().unwrap();
        properties.insert("$terraform".to_owned(), json!({}));
        Create {
            account: Arc::clone(self),
            key: key.to_owned(),
            type_name: type_name.to_owned(),
            properties,
            log: Arc::new(Log::new(LostCreateConsent::Replace)),
        }
    }
}

/// Stands in for what the log and the engine know about one create.
#[derive(Default)]
struct Log {
    consent: LostCreateConsent,
    was_absent: AtomicBool,
    recovery: Mutex<Option<Recovery>>,
    finding: Mutex<Option<LostCreateFinding>>,
    candidates: Mutex<Vec<String>>,
}

impl Log {
    fn new(consent: LostCreateConsent) -> Self {
        Self {
            consent,
            ..Self::default()
        }
    }
}

impl Progress for Log {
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

    fn candidate(&self, physical_id: &str) {
        self.candidates.lock().unwrap().push(physical_id.to_owned());
    }

    fn lost_create_consent(&self) -> LostCreateConsent {
        self.consent
    }

    fn declare_recovery(&self, recovery: Recovery) {
        *self.recovery.lock().unwrap() = Some(recovery);
    }

    fn recovery(&self) -> Option<Recovery> {
        *self.recovery.lock().unwrap()
    }

    fn report_lost_create(&self, finding: LostCreateFinding) {
        *self.finding.lock().unwrap() = Some(finding);
    }
}

/// What the engine learns from a probe.
#[derive(Debug, PartialEq)]
enum Probed {
    Created(ObjectState),
    Absent(Option<LostCreateFinding>),
    Held(String),
    Failed(String),
}

impl Probed {
    #[track_caller]
    fn created(self) -> ObjectState {
        match self {
            Self::Created(object) => object,
            other => panic!("expected the create's object: {other:?}"),
        }
    }

    #[track_caller]
    fn assert_held(&self, reason: &str) {
        let is_held = matches!(self, Self::Held(message) if message.contains(reason));
        assert!(is_held, "expected a hold because of `{reason}`: {self:?}");
    }
}

struct Create {
    account: Arc<Account>,
    key: String,
    type_name: String,
    properties: Values,
    log: Arc<Log>,
}

impl Create {
    fn with_consent(self, consent: LostCreateConsent) -> Self {
        let log = Arc::new(Log::new(consent));
        Self { log, ..self }
    }

    /// Pretends that the create has recorded its object's absence, and that its request was lost.
    fn undelivered(self) -> Self {
        self.log.was_absent.store(true, Relaxed);
        self
    }

    /// Returns the context of the create, or of another `action` on its object.
    fn context(&self, action: &str) -> CallContext {
        let is_create = action == "create";
        CallContext {
            instance_id: format!("cluster-{}", self.key),
            idempotency_key: format!("cluster-{}-{action}", self.key),
            fencing_token: 1,
            host_bound: false,
            stack: "shop".into(),
            resource: "x.it".into(),
            not_after: BootTime::NEVER,
            lease: self.account.lease.subscribe(),
            cancel: Default::default(),
            host_dir: Arc::clone(&self.account.host_dir),
            seals: Seals::default(),
            signal_url: Arc::default(),
            config: Arc::clone(&self.account.config),
            nested_id: None,
            progress: is_create.then(|| self.log.clone() as _),
        }
    }

    fn prior<'a>(&'a self, object: &'a ObjectState) -> Prior<'a> {
        Prior {
            properties: Some(&self.properties),
            attributes: Some(&object.attributes),
            physical_id: Some(&object.physical_id),
            private: &object.private,
        }
    }

    fn request<'a>(&'a self, prior: Prior<'a>, aim: Option<Aim<'a>>) -> ReadRequest<'a> {
        ReadRequest {
            type_name: &self.type_name,
            prior,
            aim,
        }
    }

    async fn apply(&self, action: &str, request: ApplyRequest<'_>) -> Result<Applied, Failure> {
        let provider = &self.account.provider;
        provider.apply(&self.context(action), request).await
    }

    async fn try_send(&self) -> Result<Applied, Failure> {
        let request = ApplyRequest::Create {
            type_name: &self.type_name,
            properties: &self.properties,
        };
        self.apply("create", request).await
    }

    /// Sends the create, and returns its object as the test's own evidence. The host forgets the
    /// response, like a host that has taken the call over and never had it.
    async fn send(&self) -> ObjectState {
        let object = match self.try_send().await {
            Ok(Applied::Done(object)) => object,
            other => panic!("cannot create {}: {other:?}", self.type_name),
        };
        assert_hidden(&object);
        // Loading a state acknowledges the response that it came from.
        let found = self.read(&object).await.expect("the new object exists");
        assert_hidden(&found.made);
        // Moto's gaps cause other differences.
        for difference in &found.differences {
            let text = format!("{difference:?}");
            let is_ours = difference.path.top() == Some("tags") || text.contains(TAG);
            assert!(!is_ours, "drift: {text}");
        }
        object
    }

    async fn read(&self, object: &ObjectState) -> Option<Found> {
        let request = self.request(self.prior(object), None);
        let provider = &self.account.provider;
        match provider.read(&self.context("read"), request).await.unwrap() {
            Observed::Present(found) => Some(*found),
            Observed::Absent { .. } => None,
        }
    }

    async fn delete(&self, object: &ObjectState) {
        let request = ApplyRequest::Delete {
            type_name: &self.type_name,
            prior: Prior {
                properties: None,
                ..self.prior(object)
            },
            half_made: true,
        };
        assert_eq!(self.apply("delete", request).await, Ok(Applied::Deleted));
    }

    async fn probe(&self) -> Probed {
        self.probe_in(&self.context("create")).await
    }

    async fn probe_in(&self, ctx: &CallContext) -> Probed {
        let aim = Aim::new(ActionKind::Create, Some(&self.properties));
        let request = self.request(Prior::default(), Some(aim));
        let observed = self.account.provider.look(ctx, request).await;
        let finding = self.log.finding.lock().unwrap().take();
        match observed {
            Ok(Observed::Present(found)) => {
                assert_eq!(finding, Some(LostCreateFinding::Created));
                let state = PortableState::from_private(&found.made.private).unwrap();
                assert!(state.half_made && !found.as_aimed, "the object was adopted");
                assert_hidden(&found.made);
                Probed::Created(found.made)
            }
            Ok(Observed::Absent { .. }) => Probed::Absent(finding),
            Err(failure) if failure.verdict == FailureEffect::CannotTell => {
                Probed::Held(failure.message)
            }
            Err(failure) => Probed::Failed(failure.message),
        }
    }

    async fn late_duplicates(&self) -> Result<Vec<String>, Failure> {
        let ctx = CallContext {
            progress: None,
            ..self.context("create")
        };
        let prior = Prior {
            properties: Some(&self.properties),
            ..Prior::default()
        };
        let provider = &self.account.provider;
        (provider.late_duplicates(&ctx, self.request(prior, None))).await
    }
}

#[track_caller]
fn assert_hidden(object: &ObjectState) {
    let attributes = Json::from(object.attributes.clone()).to_string();
    let stored = String::from_utf8_lossy(&object.private);
    assert!(
        !attributes.contains(TAG) && !stored.contains(TAG),
        "the tag is visible: {attributes}"
    );
}
