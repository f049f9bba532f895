//! `Anneal::Process`: a long-running process that lives as long as its resource, not as its engine.

mod health;
mod left;
mod listener;
mod output;
mod record;
mod run;
mod supervisor;
mod trial;
mod watch;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::health::Health;
use self::listener::{Listener, listener};
use self::record::{Order, Record, Restart, State};
use crate::call::{Attention, CallContext};
use crate::companion::Companion;
use crate::compare::{Comparison, Recorded};
use crate::failure::{Failure, FailureClass};
use crate::name::physical_name;
use crate::path::PropertyPath;
use crate::printed::{Logs, LogsRequest, unreadable};
use crate::process_id::{ProcessId, tagged};
use crate::provider::Provider;
use crate::read_values::{
    from_private, optional_seconds, optional_text, program, text_map, to_private,
};
use crate::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, LookUpRequest, Made, Observed, Plan,
    PlanRequest, Prior, PropertyDifference, ReadRequest, Values,
};
use crate::schema::{
    AttributeSchema, Capabilities, Kind, Nested, OnChange, PropertySchema, Scope, TypeSchema, When,
};
use crate::wait::ended;

pub(crate) use supervisor::{LAUNCH_WORD, SUPERVISE_WORD, launch_main, supervise_main};

const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// So much of the end of what it printed is told when it fails.
const PROCESS_LOG_TAIL_BYTES: u64 = 2 * 1024;
/// A supervisor that has given up ends within this, or is stuck.
const GIVING_UP: Duration = Duration::from_secs(2);
const GIVING_UP_TICK: Duration = Duration::from_millis(5);
/// An unhealthy answer counts after so many in a row: one that was only slow is not restarted for it.
const UNHEALTHY_ANSWERS: usize = 3;
const ANSWER_TICK: Duration = Duration::from_millis(300);

/// The provider of `Anneal::Process`.
pub struct ProcessProvider {
    schemas: Vec<TypeSchema>,
    companion: Companion,
}

impl ProcessProvider {
    /// One whose supervisors are started from `companion`.
    pub fn new(companion: Companion) -> Self {
        Self {
            schemas: vec![schema()],
            companion,
        }
    }
}

fn schema() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "Anneal::Process",
        "A supervised long-running process on the engine's host. It ends with its resource, not with the \
         engine. A change of what it runs stops it and starts it again.",
    );
    schema.properties = vec![
        PropertySchema::new(
            "command",
            &[Kind::String, Kind::List],
            "What runs: arguments, or a string for `sh -c`.",
        )
        .required()
        .nested(Nested::EachOf(vec![Kind::String])),
        PropertySchema::new(
            "environment",
            &[Kind::Map],
            "Its variables, beside the engine's.",
        )
        .nested(Nested::EachOf(vec![Kind::String])),
        PropertySchema::new("working_directory", &[Kind::String], "Where it runs.").default("/"),
        health::schema(),
        PropertySchema::new(
            "restart",
            &[Kind::String],
            "When it is started again by its supervisor after its end.",
        )
        .words(&["never", "on_failure", "always"])
        .default("never"),
        PropertySchema::new(
            "stop_timeout_seconds",
            &[Kind::Number],
            "How long it may take to end when it is asked to.",
        )
        .default(DEFAULT_STOP_TIMEOUT.as_secs())
        .at_least(0.0),
    ];
    schema.attributes = vec![
        AttributeSchema::new("pid", Kind::Integer, "Its process id."),
        AttributeSchema::new("started_at", Kind::String, "When it was last started."),
    ];
    schema.scope = Scope::HostBound;
    schema.may_share_name = true;
    // Its supervisor goes on without whoever waits for it, and the next call finds it as it is then.
    schema.cancels_safely = true;
    schema.capabilities = Capabilities {
        honours_keys: When::Always,
        cancellable: true,
        ..Capabilities::plain()
    };
    schema
}

/// The properties, read. Kept with the instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Told {
    order: Order,
    health: Option<Health>,
    made_of: Recorded,
}

impl Told {
    fn of(ctx: &CallContext, properties: &Values) -> Result<Self, Failure> {
        let restart = match optional_text(properties, "restart")?.as_deref() {
            None | Some("never") => Restart::Never,
            Some("on_failure") => Restart::OnFailure,
            Some("always") => Restart::Always,
            Some(other) => {
                return Err(Failure::refused(format!(
                    "property `restart`: unknown word `{other}`"
                )));
            }
        };
        let program = program(properties, "command")?;
        let mut environment = text_map(properties, "environment")?;
        environment.push(("ANNEAL_STACK".to_owned(), ctx.stack.to_string()));
        environment.push(("ANNEAL_RESOURCE".to_owned(), ctx.resource.to_string()));
        let order = Order {
            instance_id: ctx.instance_id.clone(),
            program: program
                .ok_or_else(|| Failure::refused("required property `command` is missing"))?,
            environment,
            working_directory: optional_text(properties, "working_directory")?.map(PathBuf::from),
            restart,
            stop_timeout: optional_seconds(properties, "stop_timeout_seconds")?
                .unwrap_or(DEFAULT_STOP_TIMEOUT),
        };
        Ok(Self {
            order,
            health: Health::of(properties)?,
            made_of: Recorded::of(properties),
        })
    }

    fn made(&self, physical_id: String, state: &State) -> Made {
        let mut attributes = Values::new();
        attributes.insert(
            "pid".to_owned(),
            json!(state.process.as_ref().map(|process| process.pid)),
        );
        attributes.insert("started_at".to_owned(), state.started_at.clone().into());
        Made {
            physical_id,
            attributes,
            private: to_private(self),
            ..Made::default()
        }
    }
}

fn id_of(ctx: &CallContext, prior: Prior<'_>) -> String {
    prior
        .physical_id
        .map_or_else(|| physical_name(ctx), str::to_owned)
}

fn supervised(record: &Record) -> Result<bool, Failure> {
    record.is_supervised().map_err(|error| {
        let message = format!("{}: {error}", record.dir.display());
        Failure::nothing_done(FailureClass::Transient, message)
    })
}

/// Whether what runs by a record need not be started again to run as told.
fn runs_as_told(record: &Record, told: &Told) -> Result<bool, Failure> {
    let order = record
        .order()
        .map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))?;
    Ok(order.is_some_and(|order| order.runs_the_same(&told.order)))
}

/// The same; one that has given up is about to end, and says no more than its record.
async fn supervised_for_good(record: &Record) -> Result<bool, Failure> {
    let began = Instant::now();
    while supervised(record)? {
        if !record.state().over || began.elapsed() >= GIVING_UP {
            return Ok(true);
        }
        tokio::time::sleep(GIVING_UP_TICK).await;
    }
    Ok(false)
}

/// Whether a yes is about this process. The error says why it is not.
fn is_about(
    ctx: &CallContext,
    record: &Record,
    health: &Health,
    state: &State,
    process: &ProcessId,
    from: Option<SocketAddr>,
) -> Result<(), String> {
    let mut trial = run::trial_of(record, health);
    if trial.has_passed() {
        return Ok(());
    }
    let from = from.map_or(Listener::NotKnown, |at| {
        listener(at, process, &ctx.instance_id, record)
    });
    let started = humantime::parse_rfc3339(&state.started_at).ok();
    let ran = started.and_then(|started| started.elapsed().ok());
    let ran_all_its_time = ran.is_some_and(|ran| ran >= health.timeout);
    trial.judge(from, ran_all_its_time)?;
    // What can't be written now is found out again.
    let _ = record.write_trial(&trial);
    Ok(())
}

impl ProcessProvider {
    async fn create(&self, ctx: &CallContext, told: &Told) -> Result<Applied, Failure> {
        let record = Record::of(ctx);
        ended(ctx)?;
        let state = self.brought_about(ctx, &record, told).await?;
        Ok(Applied::Done(told.made(physical_name(ctx), &state)))
    }

    /// Makes the process run as told: leaves it alone if it does, changes or restarts it if it must.
    async fn brought_about(
        &self,
        ctx: &CallContext,
        record: &Record,
        told: &Told,
    ) -> Result<State, Failure> {
        if supervised(record)? {
            if runs_as_told(record, told)? {
                record
                    .write_order(&told.order)
                    .map_err(|error| Failure::refused(error.to_string()))?;
                let state = record.state();
                let is_to_be_restarted = state.process.is_none() && !state.over;
                let healthy = match is_to_be_restarted {
                    // Its supervisor does that, and knows how long to wait.
                    true => run::await_health(&self.companion, ctx, record, told).await?,
                    false => self.healthy_now(ctx, record, told).await,
                };
                if let Ok(state) = healthy {
                    return Ok(state);
                }
            }
            run::stop(ctx, record, told.order.stop_timeout).await?;
        } else {
            // What a killed supervisor left behind may hold what the new one needs.
            run::end_strays(ctx, record).await?;
        }
        run::start(&self.companion, ctx, record, told).await
    }

    /// The state of a process that runs and answers; else what is wrong with it.
    async fn healthy_now(
        &self,
        ctx: &CallContext,
        record: &Record,
        told: &Told,
    ) -> Result<State, String> {
        let mut wrong = String::new();
        for attempt in 0..UNHEALTHY_ANSWERS {
            if attempt > 0 {
                tokio::time::sleep(ANSWER_TICK).await;
            }
            let state = record.state();
            let running = state.process.as_ref().filter(|process| process.is_alive());
            let answer = match (&told.health, running) {
                (_, None) => Err(state
                    .ended
                    .clone()
                    .unwrap_or_else(|| "it does not run".to_owned())),
                (None, Some(_)) => Ok(()),
                (Some(health), Some(process)) => {
                    let answer = health
                        .ask(&self.companion, ctx, told, health::ANSWER_TIMEOUT)
                        .await;
                    match answer {
                        Ok(from) if run::is_still(record, &state, process) => {
                            is_about(ctx, record, health, &state, process, from)
                        }
                        Ok(_) => Err("it has just ended".to_owned()),
                        Err(no) => Err(no.why),
                    }
                }
            };
            match answer {
                Ok(()) => return Ok(state),
                Err(why) => wrong = why,
            }
        }
        Err(wrong)
    }

    async fn update(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        told: &Told,
    ) -> Result<Applied, Failure> {
        let record = Record::of(ctx);
        ended(ctx)?;
        if !supervised(&record)? && tagged(&ctx.instance_id, &record.dir).is_empty() {
            return Ok(Applied::Gone);
        }
        let state = self.brought_about(ctx, &record, told).await?;
        Ok(Applied::Done(told.made(id_of(ctx, prior), &state)))
    }

    async fn delete(&self, ctx: &CallContext, prior: Prior<'_>) -> Result<Applied, Failure> {
        let record = Record::of(ctx);
        ended(ctx)?;
        let told = from_private::<Told>(prior.private).map(|told| told.order.terms());
        let terms = told.or_else(|| record.terms());
        let stop_timeout = terms.map_or(DEFAULT_STOP_TIMEOUT, |terms| terms.stop_timeout);
        let ran = supervised(&record)? || !tagged(&ctx.instance_id, &record.dir).is_empty();
        if ran {
            run::stop(ctx, &record, stop_timeout).await?;
        }
        // What is left of a record names a process that has ended, and harms nobody.
        let _ = record.remove();
        Ok(if ran { Applied::Deleted } else { Applied::Gone })
    }
}

/// All that are here.
pub(crate) fn providers(companion: &Companion) -> Vec<Arc<dyn Provider>> {
    vec![Arc::new(ProcessProvider::new(companion.clone()))]
}

#[async_trait]
impl Provider for ProcessProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut found = self.schemas[0].check(properties, unknown);
        if found.is_empty() {
            found.extend(health::check(properties, unknown));
        }
        found
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut compared = Comparison::new(&request);
        if let Some(was) = from_private::<Told>(prior.private) {
            compared.recorded(&was.made_of, &self.schemas[0], request.properties, |_| {
                OnChange::InPlace
            });
        }
        Ok(compared.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                self.create(ctx, &Told::of(ctx, properties)?).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => self.update(ctx, prior, &Told::of(ctx, properties)?).await,
            ApplyRequest::Delete { prior, .. } => self.delete(ctx, prior).await,
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let record = Record::of(ctx);
        // What can't be sealed now is at the next look.
        let _ = record.seal_earlier();
        let prior = request.prior;
        let aimed = request.aim.and_then(|aim| aim.properties);
        let told = aimed
            .map(|properties| Told::of(ctx, properties))
            .transpose()?;
        let told = told.or_else(|| from_private(prior.private));
        let is_supervised = supervised_for_good(&record).await?;
        if !is_supervised && tagged(&ctx.instance_id, &record.dir).is_empty() {
            return Ok(Observed::Absent {
                because: record.state().ended,
            });
        }
        let mut differences = Vec::new();
        let mut differ = |name: &str, desired: Value, found: Value| {
            let path = PropertyPath::property(name);
            differences.push(PropertyDifference {
                path,
                desired,
                found,
            });
        };
        let Some(told) = told else {
            differ("command", Value::Null, "something runs".into());
            let made = Made {
                physical_id: id_of(ctx, prior),
                ..Made::default()
            };
            return Ok(Observed::present(made, differences));
        };
        if !is_supervised {
            // Gone would mean that nobody ends what is left.
            differ("supervisor", "alive".into(), "killed".into());
            let made = told.made(id_of(ctx, prior), &record.state());
            return Ok(Observed::present(made, differences));
        }
        // What it runs may hold secrets, so it is not told.
        if !runs_as_told(&record, &told)? {
            differ(
                "command",
                "as told".into(),
                "another, or with another environment".into(),
            );
        }
        let state = match self.healthy_now(ctx, &record, &told).await {
            Ok(state) => state,
            Err(wrong) => {
                differ("health", "healthy".into(), wrong.into());
                record.state()
            }
        };
        let made = told.made(id_of(ctx, prior), &state);
        let known = prior
            .attributes
            .and_then(|attributes| attributes.get("pid"));
        if let (Some(known), Some(found)) = (known, made.attributes.get("pid"))
            && known != found
        {
            differ("pid", known.clone(), found.clone());
        }
        Ok(Observed::present(made, differences))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let record = Record::of(ctx);
        let there = supervised(&record)? || !tagged(&ctx.instance_id, &record.dir).is_empty();
        Ok(there.then(|| physical_name(ctx)))
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        left::find(ctx)
    }

    fn duplicate_risk(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        None
    }

    /// What another cluster has left is ended, and started as this one's: its supervisor goes by the old name.
    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let told = Told::of(ctx, request.properties)?;
        let left = left::named(ctx, request.physical_id)?;
        run::stop(&left.call(ctx), &left.record, left.terms.stop_timeout).await?;
        // What is left of the record names a process that has ended, and harms nobody.
        let _ = left.record.remove();
        let record = Record::of(ctx);
        let state = self.brought_about(ctx, &record, &told).await?;
        Ok(told.made(physical_name(ctx), &state))
    }

    async fn watch(&self, host_dir: &Path, attention: &dyn Attention) {
        let Err(error) = watch::run(host_dir, attention).await;
        attention.cannot_watch(&format!(
            "processes that end are found at the next observation only: {error}"
        ));
    }

    async fn restart(&self, ctx: &CallContext, prior: Prior<'_>) -> Result<bool, Failure> {
        let record = Record::of(ctx);
        let told = from_private::<Told>(prior.private)
            .ok_or_else(|| Failure::refused("it has never been started"))?;
        run::restart(&self.companion, ctx, &record, &told).await?;
        Ok(true)
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        output::of(ctx, request).map_err(unreadable)
    }
}
