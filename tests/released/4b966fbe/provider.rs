//! A program that embeds a `4b966fbe` member with two custom resource types. Structs are built and
//! destructured with every field, and enums are matched without a wildcard, wherever that release
//! allowed it. Never edit this file to fix a compile error; fix the library.

use std::{
    collections::BTreeMap,
    error::Error,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use anneal_client::{Client, Ended, StackName, Submission};
use anneal_node::{Config, Member};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, Attention, AttributeSchema, BootTime, CallContext,
    Capabilities, Certain, Checked, ComesAfter, Companion, Constraint, Diagnostic, DoubleType,
    Failure, FailureClass, Found, Heard, ImportRequest, Kind, Limits, Logs, LogsRequest,
    LookUpRequest, Made, Nested, Objects, Observed, OnChange, Plan, PlanRequest, PlannedAction,
    Prior, Progress, PropertyDifference, PropertyPath, PropertySchema, Provider, ReadRequest,
    Recorded, Reference, Registry, Scope, Seals, Signal, SimpleProvider, Step, TypeSchema, Values,
    Verdict, When, companion_main, default_host_dir, is_physical_name_of, physical_name, value,
};
use async_trait::async_trait;
use serde_json::{Value, json};

const TEMPLATE: &str = "
heat_template_version: 2021-04-16
resources:
  note: {type: 'notes::Note', properties: {text: hello}}
  copy: {type: 'notes::Copy', properties: {text: {get_attr: [note, text]}}}";

/// The text of each object, by instance id.
#[derive(Clone, Default)]
struct Store(Arc<Mutex<BTreeMap<String, Value>>>);

/// Converges a stack of both types and returns the texts of the objects that were created.
pub(crate) async fn run(directory: &Path) -> Result<Vec<Value>, Box<dyn Error>> {
    let store = Store::default();
    let mut types = Registry::empty();
    types.add(Arc::new(Notes([schema("notes::Note")], store.clone())))?;
    let copies = SimpleProvider::new(schema("notes::Copy"), store.clone());
    types.add(Arc::new(copies))?;
    let again = types.add(Arc::new(Minimal([schema("notes::Note")])));
    assert!(matches!(again, Err(DoubleType { type_name }) if type_name == "notes::Note"));
    assert!(types.provider("notes::Copy").is_some() && types.schema("notes::Copy").is_some());
    use_remaining_items(directory);

    let mut config = Config::new(directory);
    config.listen = Some("127.0.0.1:0".into());
    let member = Member::start(config, types).await?;
    let up = Submission::up(StackName::new("notes"), "notes.yaml", TEMPLATE);
    let ended = Client::connect(member.address())?.converge(&up).await?;
    assert!(matches!(ended, Ended::Reached(_)), "{ended:?}");
    member.shutdown().await?;
    let texts = store.0.lock().unwrap().values().cloned().collect();
    Ok(texts)
}

fn schema(name: &str) -> TypeSchema {
    let text = PropertySchema::new("text", &[Kind::String], "The text.").required();
    let length = Constraint::Length {
        min: Some(1),
        max: None,
    };
    TypeSchema {
        properties: vec![text.on_change(OnChange::InPlace).constraint(length)],
        attributes: vec![AttributeSchema::new("text", Kind::String, "The text.")],
        reference: Reference::PhysicalId,
        scope: Scope::ClusterWide,
        capabilities: Capabilities {
            looks: When::Always,
            ..Capabilities::plain()
        },
        limits: Limits {
            max_calls_per_second: None,
            max_concurrent_calls: Some(4),
            reads_at_a_time: None,
        },
        default_timeout: Some(Duration::from_secs(600)),
        any_property: false,
        any_attribute: false,
        may_share_name: false,
        cancels_safely: true,
        takes_signals: false,
        ..TypeSchema::new(name, "A text to remember.")
    }
}

#[async_trait]
impl Objects for Store {
    async fn make(&self, ctx: &CallContext, wanted: &Values) -> Result<Made, Failure> {
        let text = wanted["text"].clone();
        self.0.lock().unwrap().insert(ctx.instance_id.clone(), text);
        Ok(self.find(ctx).await?.expect("the object was just inserted"))
    }

    async fn find(&self, ctx: &CallContext) -> Result<Option<Made>, Failure> {
        let text = self.0.lock().unwrap().get(&ctx.instance_id).cloned();
        Ok(text.map(|text| Made {
            physical_id: ctx.instance_id.clone(),
            reference_id: None,
            attributes: Values::from_iter([("text".to_owned(), text)]),
            secret_attributes: Vec::new(),
            private: Vec::new().into(),
        }))
    }

    async fn delete(&self, ctx: &CallContext) -> Result<(), Failure> {
        self.0.lock().unwrap().remove(&ctx.instance_id);
        Ok(())
    }
}

/// Implements only the required methods.
struct Minimal([TypeSchema; 1]);

#[async_trait]
impl Provider for Minimal {
    fn schemas(&self) -> &[TypeSchema] {
        &self.0
    }
    async fn plan(&self, _: PlanRequest<'_>) -> Result<Plan, Failure> {
        Ok(Plan::create())
    }
    async fn apply(&self, _: &CallContext, request: ApplyRequest<'_>) -> Result<Applied, Failure> {
        Err(Failure::refused(request.type_name()))
    }
    async fn read(&self, _: &CallContext, _: ReadRequest<'_>) -> Result<Observed, Failure> {
        Ok(Observed::absent())
    }
    async fn look_up(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }
}

/// Implements every method.
struct Notes([TypeSchema; 1], Store);

#[async_trait]
impl Provider for Notes {
    fn schemas(&self) -> &[TypeSchema] {
        &self.0
    }

    async fn validate(
        &self,
        _: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        self.0[0].check(properties, unknown)
    }

    fn constraints(&self) -> &[&'static str] {
        &["notes.text"]
    }

    async fn check_constraint(&self, _config: &Value, name: &str, value: &Value) -> Checked {
        match value {
            Value::String(_) => Checked::Fits,
            Value::Null => Checked::NotKnown(name.to_owned()),
            _ => Checked::Refused(name.to_owned()),
        }
    }

    fn is_same_place(&self, before: &Value, now: &Value) -> bool {
        before == now
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let PlanRequest {
            type_name: _,
            prior,
            properties,
            unknown,
            config: _,
        } = request;
        let action = match prior {
            None => PlannedAction::Create,
            Some(_) if !unknown.is_empty() => PlannedAction::Replace {
                because: unknown.to_vec(),
            },
            Some(Prior {
                properties: _,
                attributes,
                physical_id: _,
                private: _,
            }) => {
                let before = Recorded::of(attributes.unwrap_or(properties));
                match before.changed(&self.0[0], properties) {
                    changed if changed.is_empty() => PlannedAction::Nothing,
                    changed => PlannedAction::Update { changed },
                }
            }
        };
        Ok(Plan {
            action,
            attributes: Values::new(),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create {
                type_name: _,
                properties,
            }
            | ApplyRequest::Update {
                type_name: _,
                prior: _,
                properties,
                heard: _,
            } => Ok(Applied::Done(self.1.make(ctx, properties).await?)),
            ApplyRequest::Delete {
                type_name: _,
                prior: _,
                half_made: _,
            } => self.1.delete(ctx).await.map(|()| Applied::Deleted),
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let ReadRequest {
            type_name: _,
            prior: _,
            aim: _,
        } = request;
        Ok(match self.1.find(ctx).await? {
            Some(made) => Observed::present(made, Vec::new()),
            None => Observed::Absent { because: None },
        })
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let LookUpRequest {
            type_name: _,
            properties: _,
        } = request;
        Ok(self.1.find(ctx).await?.map(|made| made.physical_id))
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.read(ctx, request).await
    }

    async fn left_by_another_cluster(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    fn handed_on(&self, _private: &[u8]) -> Option<Value> {
        None
    }

    fn identity(&self, _known: &[u8]) -> String {
        String::new()
    }

    async fn import(&self, _: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let ImportRequest {
            type_name: _,
            physical_id,
            properties: _,
            private: _,
        } = request;
        Ok(Made::named(physical_id))
    }

    async fn watch(&self, _host_dir: &Path, _attention: &dyn Attention) {}

    async fn restart(&self, _: &CallContext, _: Prior<'_>) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn logs(
        &self,
        _: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        let LogsRequest {
            after,
            max_bytes: _,
            whole_lines: _,
        } = request;
        Ok(Some(Logs {
            text: String::new(),
            end: after.to_owned(),
            changed: SystemTime::now(),
        }))
    }
}

/// The callbacks that a provider's own tests implement.
struct Callbacks;

impl Progress for Callbacks {
    fn physical_id(&self, _physical_id: &str) {}
    fn waiting(&self, _waiting: bool) {}
    fn remark(&self, _remark: &str) {}
}

impl Attention for Callbacks {
    fn look_at(&self, _instance_id: &str) {}
    fn cannot_watch(&self, _why: &str) {}
}

/// Uses the items that the providers above do not need, as a provider's own tests would.
fn use_remaining_items(host_dir: &Path) {
    let second = Duration::from_secs(1);
    let (_lease_sender, lease) = tokio::sync::watch::channel(BootTime::NEVER);
    let ctx = CallContext {
        instance_id: "cluster-1".to_owned(),
        idempotency_key: "cluster-1-create-1".to_owned(),
        fencing_token: 1,
        host_bound: false,
        stack: "notes".into(),
        resource: "note".into(),
        not_after: BootTime::now().after(3600 * second).before(second),
        lease,
        cancel: tokio_util::sync::CancellationToken::new(),
        host_dir: host_dir.into(),
        seals: Seals::default(),
        signal_url: "".into(),
        config: Arc::new(Value::Null),
        nested_id: None,
        progress: Some(Arc::new(Callbacks)),
    };
    ctx.report_physical_id("1");
    ctx.report_waiting(true);
    ctx.remark("slow");
    assert!(ctx.may_act() && !ctx.ends_at().has_passed() && ctx.ends_at().remaining() > second);
    assert!(!ctx.is_of_another_cluster("cluster-2"));
    assert!(is_physical_name_of(&ctx, &physical_name(&ctx)));

    let path = PropertyPath::property("tags").index(0).name("key");
    assert!(PropertyPath(vec![Step::Name("tags".into()), Step::Index(0)]).covers(&path));
    assert_eq!(path.top(), Some("tags"));
    assert_eq!(value::as_text(&json!(5)).as_deref(), Some("5"));
    assert_eq!(value::as_integer(&json!("5")), Some(5));
    assert_eq!(value::as_number(&json!("0.5")), Some(0.5));
    assert_eq!(value::as_boolean(&json!("true")), Some(true));

    let (made, values) = (Made::default, Values::new());
    let _ = [
        Failure::nothing_done(FailureClass::Quota, "quota").after(Some(second)),
        Failure::no_verdict(FailureClass::Transient, "timeout"),
        Failure::left_behind(FailureClass::Permanent, made(), "broken"),
        Failure::cannot_tell("no lookup"),
        Failure::from(std::io::Error::other("disk")),
        Failure {
            class: FailureClass::Aborted,
            verdict: Verdict::Unknown,
            message: String::new(),
            retry_after: None,
        },
    ]
    .map(|failure| match failure.verdict {
        Verdict::NothingDone | Verdict::Unknown | Verdict::CannotTell => None,
        Verdict::LeftBehind(made) => Some(made),
    });
    let _ = [
        Applied::Waits {
            made: made(),
            longest: Some(second),
        },
        Applied::NeedsReplace {
            because: vec![path.clone()],
        },
        Applied::Conflict {
            physical_id: String::new(),
            message: String::new(),
        },
        Applied::Gone,
    ];
    let differences = vec![PropertyDifference {
        path: path.clone(),
        desired: json!(1),
        found: json!(2),
    }];
    let _ = Observed::Present(Box::new(Found {
        made: made(),
        as_aimed: false,
        differences,
    }));
    let _ = Diagnostic {
        path,
        message: String::new(),
    };
    let signals = [Signal {
        id: "1".into(),
        number: 1,
        said: Value::Null,
    }];
    let _ = Heard {
        signals: &signals,
        time_is_over: false,
    };
    let Aim {
        action,
        properties: _,
        certain: _,
    } = Aim::new(ActionKind::Create, Some(&values));
    let (ActionKind::Create | ActionKind::Update | ActionKind::Delete) = action;
    let _ = Certain {
        properties: &values,
        left_out: &[],
    };

    let kinds = [
        Kind::Integer,
        Kind::Number,
        Kind::Boolean,
        Kind::List,
        Kind::Map,
        Kind::Mode,
        Kind::Any,
    ];
    let size = PropertySchema::new("size", &kinds, "")
        .default(1)
        .at_least(0.0)
        .secret();
    let size = size.words(&["auto"]).whole("size").refused("unsupported");
    let _ = size.clone().nested(Nested::EachOf(kinds.into()));
    let _ = [
        Nested::Keys(vec![size.clone()]),
        Nested::ListOfKeys(vec![size]),
    ];
    let _ = AttributeSchema::new("digest", Kind::String, "")
        .computed_from("text")
        .secret();
    let _ = [
        Constraint::Range {
            min: Some(0.0),
            max: None,
        },
        Constraint::AllowedValues(vec![json!(1)]),
        Constraint::Custom("notes.text".into()),
    ];
    let _ = [OnChange::Replace, OnChange::Depends];
    let _ = [
        When::Never,
        When::WithProperty("a".into()),
        When::WithAnyProperty(Vec::new()),
    ];
    let _ = [
        Scope::HostBound,
        Scope::HostBoundUnless {
            property: "on".into(),
            value: "any".into(),
        },
    ];
    let _ = Reference::Attribute("text".into());
    let _ = ComesAfter {
        type_name: "notes::Note".into(),
        own: "a".into(),
        others: "b".into(),
    };
    let Capabilities {
        honours_keys: _,
        fences: _,
        finds: _,
        named: _,
        derived_id: _,
        cancellable: _,
        outlives_engine: _,
        lag: _,
        ..
    } = Capabilities::plain();

    let _: &dyn Attention = &Callbacks;
    let _: fn() -> Option<std::process::ExitCode> = companion_main;
    let _: fn() -> std::path::PathBuf = default_host_dir;
    let built_in = Registry::built_in(&Companion::this_program());
    assert!(built_in.type_names().any(|name| name == "Anneal::File"));
}
