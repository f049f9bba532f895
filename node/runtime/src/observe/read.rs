//! The engine's side of observation: reads what the leader asks for, and says what is different.
//!
//! Only settled instances with no action on them are read. What is read here is not yet drift: the state machine
//! drops it if the instance has changed since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anneal_definition::Evaluated;
use anneal_proto::engine::v1 as proto;
use anneal_provider::{
    BootTime, CallContext, Observed, Prior, PropertyDifference, ReadRequest, Registry,
    Values as Properties,
};
use anneal_resource::{
    config::Configured,
    mask::{Masked, masked},
    secrets::{self, Secrets},
    values::{Produced, Stored, Values},
};
use anneal_statemachine::command::{ObserveItem, Reference, Seen};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::message;
use anneal_statemachine::row::DefinitionRow;
use anneal_statemachine::view::Phase;
use anneal_store::{
    cluster_id::when_made,
    codec,
    replica::{Replica, Rows},
};
use prost::Message;
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::execute::order::Surroundings;
use crate::lease::Engine;

/// Reads at a time: some wait for something outside, and none may crowd out actions.
const READS_AT_A_TIME: usize = 16;
/// How long one read may take: a thing that does not answer for that long is not seen at all.
const READ_TIME: Duration = Duration::from_secs(30);

/// The leader may ask an engine that has yet to hear of its lease.
const LEASE_TIME: Duration = Duration::from_secs(5);

/// What reading needs.
pub(super) struct Reader {
    pub(super) replica: Replica,
    pub(super) engine: Arc<Engine>,
    pub(super) surroundings: Surroundings,
    pub(super) answers: mpsc::Sender<proto::ObservationAnswer>,
    pub(super) room: Room,
}

/// One instance, as memory has it.
pub(super) struct Settled {
    instance: InstanceId,
    origin: InstanceId,
    pub(super) last_change: u64,
    stack_id: String,
    stack: Text,
    resource: Text,
    physical_id: Option<Text>,
    /// It differs, and that was told before.
    pub(super) drifted: bool,
    host_bound: bool,
    /// The stack's parameter values.
    parameters: Option<Digest>,
    definition: Arc<DefinitionRow>,
    sources: Vec<(Reference, Option<InstanceId>)>,
}

/// What a read came to.
pub(super) enum Outcome {
    Same,
    Different(Seen, Vec<Masked>),
    Failed(String),
    PassedOver(String),
}

/// Reads what is asked for, for as long as the member runs.
pub(super) async fn run(
    reader: Arc<Reader>,
    mut requests: mpsc::Receiver<proto::ObservationRequest>,
) {
    while let Some(request) = requests.recv().await {
        for asked in request.instances {
            let instance = InstanceId(asked.instance);
            let room = reader.room.of(&reader.replica, instance);
            let Ok(permit) = room.acquire_owned().await else {
                return;
            };
            let reader = Arc::clone(&reader);
            let sequence = request.sequence;
            tokio::spawn(async move {
                reader.answer(sequence, instance).await;
                drop(permit);
            });
        }
    }
}

/// How many more may be read at a time: of types whose reads are answered together, and of all others.
pub(super) struct Room {
    together: BTreeMap<Text, Arc<Semaphore>>,
    others: Arc<Semaphore>,
}

impl Room {
    pub(super) fn new(registry: &Registry) -> Self {
        let together = registry.schemas().filter_map(|schema| {
            let reads = usize::try_from(schema.limits.reads_at_a_time?).ok()?;
            let room = Arc::new(Semaphore::new(reads.max(1)));
            Some((schema.name.as_str().into(), room))
        });
        Self {
            together: together.collect(),
            others: Arc::new(Semaphore::new(READS_AT_A_TIME)),
        }
    }

    pub(super) fn of(&self, replica: &Replica, instance: InstanceId) -> Arc<Semaphore> {
        if self.together.is_empty() {
            return Arc::clone(&self.others);
        }
        let room = replica.read(|machine| {
            let definition = machine.instance(instance)?.row.definition;
            let (type_name, _) = machine.definition(definition)?;
            self.together.get(type_name).cloned()
        });
        room.unwrap_or_else(|| Arc::clone(&self.others))
    }
}

impl Reader {
    async fn answer(&self, sequence: u64, instance: InstanceId) {
        // Without one in the end, the read fails, and that is told.
        let _ = tokio::time::timeout(LEASE_TIME, self.leased()).await;
        let (seen, outcome) = match self.settled(instance) {
            Ok(settled) => {
                let seen = settled.last_change;
                (
                    seen,
                    self.read(&settled).await.unwrap_or_else(|error| {
                        Outcome::Failed(format!("this member can't read its rows: {error}"))
                    }),
                )
            }
            Err(outcome) => (0, outcome),
        };
        self.tell(sequence, instance, seen, outcome).await;
    }

    /// Tells the leader what a read came to. `seen` is the index of the entry that had changed the instance last when it began.
    pub(super) async fn tell(
        &self,
        sequence: u64,
        instance: InstanceId,
        seen: u64,
        outcome: Outcome,
    ) {
        let answer = proto::ObservationAnswer {
            sequence,
            instance: instance.0,
            seen,
            found: Some(found(instance, seen, outcome)),
        };
        // The link has gone, and with it whoever asked.
        let _ = self.answers.send(answer).await;
    }

    /// Waits until the engine may act.
    async fn leased(&self) {
        let mut lease_end = self.engine.lease_end();
        while !self.engine.holds_lease() {
            if lease_end.changed().await.is_err() {
                return;
            }
        }
    }

    /// The instance, if it is to be read at all.
    pub(super) fn settled(&self, instance: InstanceId) -> Result<Settled, Outcome> {
        let over = |why: &str| Outcome::PassedOver(why.to_owned());
        if !self.engine.holds_lease() {
            return Err(Outcome::Failed("its engine has no lease".to_owned()));
        }
        let digest = self
            .replica
            .read(|machine| machine.instance(instance).map(|found| found.row.definition));
        let digest = digest.ok_or_else(|| over("it is gone"))?;
        let reader = self.replica.rows();
        let definition = reader.newest().definition(digest);
        let definition = match definition {
            Ok(Some(definition)) => Arc::new(definition),
            Ok(None) => return Err(over("its definition is gone")),
            Err(error) => return Err(Outcome::Failed(error.to_string())),
        };
        self.replica.read(|machine| {
            let gone = || over("it is gone");
            let row = machine.instance(instance).ok_or_else(gone)?.row;
            let resource = machine.resource(row.resource).ok_or_else(gone)?;
            let stack = machine.stack(resource.stack).ok_or_else(gone)?;
            let readable = row.assignment.is_none()
                && resource
                    .current
                    .is_some_and(|current| current.id == instance)
                && resource.phase == Some(Phase::Settled);
            if !readable {
                return Err(over("it is not settled"));
            }
            let source = |reference: &Reference| {
                (
                    reference.clone(),
                    machine.built_on(instance, &reference.resource),
                )
            };
            Ok(Settled {
                instance,
                origin: row.origin,
                last_change: row.last_change,
                stack_id: resource.stack.to_string(),
                stack: stack.row.name.clone(),
                resource: resource.name.clone(),
                physical_id: row.physical_id.clone(),
                drifted: row.drift.is_some(),
                host_bound: row.traits.host_bound,
                parameters: stack.row.parameters,
                sources: definition.references.iter().map(source).collect(),
                definition: Arc::clone(&definition),
            })
        })
    }

    pub(super) async fn read(&self, settled: &Settled) -> std::io::Result<Outcome> {
        let type_name = &settled.definition.type_name;
        let Some(provider) = self.surroundings.registry.provider(type_name) else {
            return Ok(Outcome::Failed(format!(
                "no provider has the type {type_name}"
            )));
        };
        let (before, configured) = {
            let reader = self.replica.rows();
            let rows = reader.newest();
            let schema = self.surroundings.registry.schema(type_name);
            let body = &settled.definition.body;
            let configured = Configured::read(&rows, schema, body, settled.parameters)?;
            (Before::read(&rows, settled.instance)?, configured)
        };
        let Some(configured) = configured else {
            let why = "the stack has just been changed";
            return Ok(Outcome::PassedOver(why.to_owned()));
        };
        let external_id = anneal_definition::body::external_id(&settled.definition.body);
        let request = ReadRequest {
            type_name,
            prior: Prior {
                properties: before.properties.as_ref(),
                attributes: Some(&before.attributes),
                physical_id: external_id.as_deref().or(settled.physical_id.as_deref()),
                private: &before.private,
            },
            aim: None,
        };
        let ctx = self.context(settled, configured.config);
        let read = match external_id {
            Some(_) => provider.read_external(&ctx, request),
            None => provider.read(&ctx, request),
        };
        let read = tokio::time::timeout(READ_TIME, read);
        Ok(match read.await {
            Err(_) => Outcome::Failed(format!("no answer within {} s", READ_TIME.as_secs())),
            Ok(Err(failure)) => {
                let hidden = self.secrets_of(settled, configured.secrets)?;
                Outcome::Failed(secrets::masked(failure.message, &hidden))
            }
            Ok(Ok(Observed::Absent { because })) => {
                let hidden = self.secrets_of(settled, configured.secrets)?;
                let because = because.map(|because| secrets::masked(because, &hidden));
                anneal_telemetry::info!(instance = %settled.instance, ?because, "an instance has vanished");
                Outcome::Different(Seen::Vanished, Vec::new())
            }
            Ok(Ok(Observed::Present(mut found))) => {
                if external_id.is_some() {
                    // What the template says nothing of is as somebody else wants it.
                    let said = before.properties.unwrap_or_default();
                    let is_said = |name: &str| said.contains_key(name);
                    found
                        .differences
                        .retain(|it| it.path.top().is_some_and(is_said));
                }
                if !found.differences.is_empty() {
                    let differences =
                        self.masked(settled, &found.differences, configured.secrets)?;
                    return Ok(Outcome::Different(changed(&differences), differences));
                }
                // Sameness is only worth telling where a difference was told before.
                if settled.drifted {
                    Outcome::Different(Seen::Same, Vec::new())
                } else {
                    Outcome::Same
                }
            }
        })
    }

    /// What is not to be told of a resource: these texts, and what is secret among its properties.
    fn secrets_of(
        &self,
        settled: &Settled,
        mut secrets: Vec<String>,
    ) -> std::io::Result<Vec<String>> {
        if let Some(evaluated) = self.evaluated(settled)? {
            let properties = evaluated.properties.into();
            secrets.extend(secrets::texts_at(&properties, &evaluated.sensitive));
        }
        Ok(secrets)
    }

    /// Its definition with all values put in, if they are known.
    fn evaluated(&self, settled: &Settled) -> std::io::Result<Option<Evaluated>> {
        let reader = self.replica.rows();
        let rows = reader.newest();
        let values = Values::collect(
            settled.stack_id.clone(),
            &settled.definition.references,
            &Produced::default(),
            |reference| {
                let (_, source) = settled
                    .sources
                    .iter()
                    .find(|(asked, _)| asked == reference)?;
                let row = rows
                    .attribute((*source)?, reference.attribute.as_ref())
                    .ok()?;
                Some(row.map(Stored::from))
            },
        );
        let values = values.ok();
        let evaluator = &self.surroundings.evaluator;
        Ok(values.and_then(|values| evaluator.evaluate(&settled.definition.body, &values).ok()))
    }

    /// The differences with what is secret in this resource masked, whoever it came from.
    fn masked(
        &self,
        settled: &Settled,
        differences: &[PropertyDifference],
        of_provider: Vec<String>,
    ) -> std::io::Result<Vec<Masked>> {
        let evaluated = self.evaluated(settled)?;
        let schema = self
            .surroundings
            .registry
            .schema(&settled.definition.type_name);
        let mut secrets = evaluated.map(|it| Secrets::at(&it.properties, &it.sensitive));
        if let Some(secrets) = &mut secrets {
            secrets.texts.extend(of_provider);
        }
        Ok(masked(differences, secrets.as_ref(), schema))
    }

    fn context(&self, settled: &Settled, config: Arc<Value>) -> CallContext {
        let cluster = |instance| when_made(&self.surroundings.cluster_id, instance);
        CallContext {
            instance_id: format!("{}-{}", cluster(settled.origin), settled.origin),
            idempotency_key: format!("{}-{}-read", cluster(settled.instance), settled.instance),
            // A read that nobody was assigned fences nobody.
            fencing_token: 0,
            host_bound: settled.host_bound,
            stack: settled.stack.clone(),
            resource: settled.resource.clone(),
            not_after: BootTime::now().after(READ_TIME),
            lease: self.surroundings.lease.clone(),
            cancel: CancellationToken::new(),
            host_dir: Arc::clone(&self.surroundings.host_dir),
            seals: self.surroundings.seals.clone(),
            signal_url: Arc::clone(&self.surroundings.signal_url),
            config,
            nested_id: None,
            progress: None,
        }
    }
}

fn changed(differences: &[Masked]) -> Seen {
    let differences = differences.iter().map(|it| message::PropertyDifference {
        path: &it.path,
        values: (!it.is_hidden()).then_some((it.desired.as_str(), it.found.as_str())),
    });
    Seen::Changed {
        difference: message::encode_differences(differences).into(),
    }
}

fn found(
    instance: InstanceId,
    last_change: u64,
    outcome: Outcome,
) -> proto::observation_answer::Found {
    use proto::observation_answer::Found;
    match outcome {
        Outcome::Same => Found::Same(proto::Sameness {}),
        Outcome::Failed(reason) => Found::Failed(proto::NotRead { reason }),
        Outcome::PassedOver(reason) => Found::PassedOver(proto::NotRead { reason }),
        Outcome::Different(seen, differences) => {
            let item = ObserveItem {
                instance,
                last_change,
                seen,
            };
            Found::Different(proto::ObservedDifference {
                observed: codec::observed(&item).encode_to_vec().into(),
                differences: differences
                    .into_iter()
                    .map(
                        |Masked {
                             path,
                             desired,
                             found,
                         }| proto::PropertyDifference {
                            path,
                            desired,
                            found,
                        },
                    )
                    .collect(),
            })
        }
    }
}

/// What was known of the instance.
struct Before {
    properties: Option<Properties>,
    attributes: Properties,
    private: bytes::Bytes,
}

impl Before {
    fn read(rows: &Rows<'_>, instance: InstanceId) -> std::io::Result<Self> {
        let properties = rows.properties(instance)?;
        Ok(Self {
            properties: properties.and_then(|bytes| serde_json::from_slice(&bytes).ok()),
            attributes: rows
                .attributes(instance)?
                .into_iter()
                .filter_map(|(name, row)| {
                    Some((name.to_string(), serde_json::from_slice(&row.bytes).ok()?))
                })
                .collect(),
            private: rows.private(instance)?.unwrap_or_default(),
        })
    }
}
