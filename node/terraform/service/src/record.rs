//! Records what a plan was computed from, so that the apply can reproduce and verify the plan.
//!
//! A preview returns the encoded `Record`, whose digest is the plan id. The client sends the record
//! back with the apply request. [`anneal_plan_summary`] decides whether the plan is stale.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use anneal_plan_summary::{Base, RecordedChange, Reviewed, Stale};
use anneal_planner::{
    ConfigurationRequest, InstanceAction, PlannedInstance, Purpose, RecordedDrift, SubmitError,
};
use anneal_proto::v1;
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_modules::{InputValues, Loaded};
use anneal_tf_plan::{PlannedChanges, ResourceChange};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Name, Value, json};
use prost::Message;

use crate::deposed;
use crate::directory::RecordedFile;
use crate::stored::Stored;

/// The recorded action for a deposed object that no longer exists.
const GONE: &str = "gone";

/// The planner's record of a plan, together with the values that only a configuration needs.
#[derive(Clone, Default)]
pub(crate) struct Record {
    pub(crate) plan: anneal_plan_summary::Record,
    pub(crate) run: RunRecord,
}

/// What evaluating the configuration read and generated. Shares its tags with [`anneal_plan_summary::Record`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RunRecord {
    /// The time of the preview, in seconds since the Unix epoch.
    #[prost(int64, tag = "4")]
    pub(crate) time: i64,
    /// The random seed for the `uuid` and `bcrypt` functions. Also salts the plan id, so that the
    /// id cannot reveal a secret.
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) seed: Vec<u8>,
    /// Whether the plan skips refreshing objects whose configuration is unchanged, and trusts the
    /// last background drift check instead.
    #[prost(bool, tag = "6")]
    pub(crate) trusts_observations: bool,
    /// The digest of each file that a function has read.
    #[prost(btree_map = "string, bytes", tag = "8")]
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    #[prost(btree_map = "string, string", tag = "9")]
    pub(crate) data_sources: BTreeMap<String, String>,
    /// Whether the stack's working directory was lost, so that the apply starts with an empty
    /// directory.
    #[prost(bool, tag = "12")]
    is_directory_lost: bool,
    /// The names of the ephemeral variables that were set for the plan. The apply must set the same
    /// variables, but their values may differ.
    #[prost(string, repeated, tag = "20")]
    pub(crate) ephemeral_variables: Vec<String>,
    /// The digest of the outputs that were read from other stacks.
    #[prost(bytes = "vec", tag = "30")]
    pub(crate) sources: Vec<u8>,
    /// The digest of Terraform's state that the stack's first publication will overwrite.
    #[prost(string, optional, tag = "40")]
    pub(crate) overwritten: Option<String>,
    /// Whether a new stack was offered a backend, but does not publish there.
    #[prost(bool, tag = "43")]
    pub(crate) declines_publishing: bool,
    /// The digest of the files that the preview's programs wrote. Empty if there are none.
    #[prost(string, tag = "41")]
    pub(crate) written_files: String,
    /// The files that the preview's data sources wrote, unless they stay on the host that planned.
    #[prost(message, repeated, tag = "42")]
    pub(crate) preview_files: Vec<RecordedFile>,
    /// Whether the preview had `apply` tokens.
    #[prost(bool, tag = "70")]
    pub(crate) has_apply_role: bool,
}

impl Record {
    /// Decodes the plan record that the client sent with an apply request. Returns `None` for a
    /// preview request.
    pub(crate) fn reviewed(
        request: &ConfigurationRequest<'_>,
    ) -> Result<Option<Self>, SubmitError> {
        let Purpose::Apply { record } = request.purpose else {
            return Ok(None);
        };
        let plan = anneal_plan_summary::Record::returned(record, request.header.plan_id())?;
        let run = RunRecord::decode(record).map_err(|_| Stale::Corrupt)?;
        Ok(Some(Self { plan, run }))
    }

    pub(crate) fn repeated(request: &ConfigurationRequest<'_>) -> Option<Self> {
        Some(Self {
            plan: anneal_plan_summary::Record::decode(request.repeats?).ok()?,
            run: RunRecord::decode(request.repeats?).ok()?,
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [self.plan.encode_to_vec(), self.run.encode_to_vec()].concat()
    }

    /// Starts recording a new plan.
    ///
    /// An apply must reproduce the `reviewed` preview. The new record therefore reuses the
    /// preview's timestamp, its random seed, and its choice of whether to refresh objects.
    pub(crate) fn begin(
        request: &ConfigurationRequest<'_>,
        reviewed: Option<&Self>,
        is_directory_lost: bool,
    ) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |elapsed| elapsed.as_secs().cast_signed());
        let settings = request.header.configuration.as_ref();
        // Without a refresh, the stored objects count as current. Only a stack with records gains
        // from that, because any other stack lets its providers plan every object.
        let skips_refresh = settings.is_some_and(|it| it.skip_refresh);
        let is_observed = (request.stack)
            .is_some_and(|it| it.observed_ms.is_some() || (skips_refresh && it.modules.is_some()));
        // If the working directory was lost, refresh instead of trusting earlier drift checks.
        // Their results may be based on files that no longer exist.
        let reads_all = request.header.refresh || settings.is_some_and(|it| it.refresh_only);
        let trusts = is_observed && !is_directory_lost && !reads_all;
        let run = RunRecord {
            time: reviewed.map_or(now, |it| it.run.time),
            seed: reviewed.map_or_else(rand::random, Self::seed).to_vec(),
            trusts_observations: reviewed.map_or(trusts, |it| it.run.trusts_observations),
            is_directory_lost,
            has_apply_role: (request.sandbox.run_credentials())
                .and_then(|run| run.issued.as_ref())
                .is_some_and(|issued| issued.is_for_changes),
            ..RunRecord::default()
        };
        let mut plan = anneal_plan_summary::Record::new(base(request));
        if let Some((reviewed, stack)) = reviewed.zip(request.stack) {
            plan.skip_idle_revisions(&reviewed.plan, stack.idle_revisions);
        }
        Self { plan, run }
    }

    pub(crate) fn seed(&self) -> [u8; 32] {
        self.run.seed[..].try_into().unwrap_or_default()
    }

    /// Records the names of the ephemeral variables in `given`.
    ///
    /// Ephemeral values are never saved, so the user must supply them again at apply time. Returns
    /// an error if `given` lacks a variable that was set for the `reviewed` plan.
    pub(crate) fn set_ephemeral_variables(
        &mut self,
        given: &InputValues,
        reviewed: Option<&Self>,
    ) -> Result<(), Diagnostic> {
        self.run.ephemeral_variables = given.keys().map(ToString::to_string).collect();
        let mut expected = reviewed
            .into_iter()
            .flat_map(|it| &it.run.ephemeral_variables);
        let Some(name) = expected.find(|name| !given.contains_key(name.as_str())) else {
            return Ok(());
        };
        let summary = format!("the ephemeral variable `{name}` must be set again");
        Err(Diagnostic::error(summary).with_detail(format!(
            "A saved plan contains no ephemeral values. Pass -var {name}=VALUE or -var-file to \
             `anneal apply`, or set TF_VAR_{name}."
        )))
    }

    /// Records each planned action and a digest of the attributes that the action changes, so that
    /// the apply can be compared with the preview. Attributes that were unknown in the `reviewed`
    /// plan are left out of the digest, because they may be known by now.
    pub(crate) fn set_changes(
        &mut self,
        plan: &PlannedChanges,
        instances: &[PlannedInstance],
        stored: &Stored<'_>,
        reviewed: Option<&Self>,
    ) {
        let planned: BTreeMap<_, _> = plan.resources.iter().map(|it| (&it.address, it)).collect();
        for instance in instances {
            let Some(action) = action_name(instance) else {
                continue;
            };
            let mut change = RecordedChange {
                action: action.to_owned(),
                instance: instance.instance,
                is_missing: Some(instance.drift == Some(RecordedDrift::Vanished)),
                ..RecordedChange::default()
            };
            let address = InstanceAddress::from_resource_name(&instance.name);
            if let Some(planned) = address.and_then(|address| planned.get(&address).copied()) {
                let earlier = reviewed.and_then(|it| it.plan.changes.get(&instance.name));
                describe(&mut change, planned, earlier.map_or(&[], |it| &it.unknown));
            }
            self.plan.changes.insert(instance.name.clone(), change);
        }
        if plan.is_refresh_only {
            self.set_drift(plan);
        }
        let names = stored.stack.declared.iter().map(String::as_str);
        let names: BTreeSet<_> = names.chain(stored.current.keys().copied()).collect();
        let is_unfinished = |name: &&str| stored.current.get(name).is_none_or(|it| !it.is_settled);
        let unfinished = names.into_iter().filter(is_unfinished);
        self.plan.unfinished = unfinished.map(str::to_owned).collect();
    }

    /// Records the deposed objects that are `gone`, so that an apply neither deletes an object that
    /// its preview has found missing, nor forgets one that its preview deletes.
    pub(crate) fn set_gone(
        &mut self,
        gone: &BTreeSet<u64>,
        stored: &Stored<'_>,
        reviewed: Option<&Self>,
    ) {
        for (id, name) in deposed::names(stored.stack, gone) {
            let change = RecordedChange {
                action: GONE.to_owned(),
                instance: Some(id),
                is_missing: Some(true),
                ..RecordedChange::default()
            };
            self.plan.changes.insert(name, change);
        }
        // An earlier apply may have finished the deletion since the preview, to the same effect.
        for (name, change) in reviewed.iter().flat_map(|it| &it.plan.changes) {
            let mut instances = stored.stack.instances.iter();
            if change.action == GONE && !instances.any(|it| Some(it.id) == change.instance) {
                self.plan.changes.insert(name.clone(), change.clone());
            }
        }
    }

    /// Records the changed arguments that a refresh-only plan shows. Read-only attributes do not
    /// count, because some have a different value at every read.
    fn set_drift(&mut self, plan: &PlannedChanges) {
        for drift in plan.drift.iter().filter(|drift| !drift.after.is_null()) {
            let attributes = drift.schema.block.attributes.iter();
            let read_only = attributes.filter(|(_, it)| !it.optional && !it.required);
            let read_only = Vec::from_iter(read_only.map(|(name, _)| name.to_string()));
            let is_changed = |(name, after): (&Name, &Value)| {
                let before = drift.before.get(name);
                before.is_none_or(|before| before.known_equals(after) != Some(true))
                    && !read_only.iter().any(|other| **other == **name)
            };
            if drift.after.entries().iter().any(is_changed) {
                let mut change = RecordedChange {
                    action: "refresh".to_owned(),
                    ..RecordedChange::default()
                };
                describe(&mut change, drift, &read_only);
                (self.plan.changes).insert(drift.address.to_resource_name(), change);
            }
        }
    }

    /// Fails if this plan differs from the `reviewed` plan.
    pub(crate) fn check(&self, reviewed: &Self) -> Result<(), SubmitError> {
        if let Some(reason) = self.run.difference(&reviewed.run) {
            return Err(SubmitError::PlanOutdated(reason));
        }
        match self.plan.check(Reviewed::Record(&reviewed.plan)) {
            Err(Stale::ActionChanged(name)) => {
                let address = InstanceAddress::from_resource_name(&name);
                Err(Stale::ActionChanged(address.map_or(name, |it| it.to_string())).into())
            }
            result => Ok(result?),
        }
    }
}

impl RunRecord {
    /// Returns how the files and outputs that were read differ from those of `reviewed`.
    fn difference(&self, reviewed: &Self) -> Option<String> {
        if self.is_directory_lost != reviewed.is_directory_lost {
            return Some(
                "the stack's working directory was lost or recovered after the plan was created"
                    .to_owned(),
            );
        }
        if self.overwritten != reviewed.overwritten {
            return Some("the state in Terraform's backend has changed".to_owned());
        }
        if self.written_files != reviewed.written_files {
            return Some("the files that the plan's programs wrote are no longer kept".to_owned());
        }
        let is_modified = |(path, digest): &(&String, &Vec<u8>)| {
            reviewed.files.get(*path).is_some_and(|it| it != *digest)
        };
        if let Some((path, _)) = self.files.iter().find(is_modified) {
            return Some(format!("the file {path} has changed"));
        }
        (self.sources != reviewed.sources)
            .then(|| "an output of another stack has changed".to_owned())
    }
}

/// Fingerprints `planned`. Stores the names of its unknown attributes in `change.unknown`, and a
/// hash of its changed attributes (except `skipped`) in `change.digest`. `change.prior` covers the
/// old values of those attributes, or the arguments of an object that is deleted.
///
/// Attributes that the plan does not change are not hashed, because providers report a
/// different value for some attributes at every refresh.
fn describe(change: &mut RecordedChange, planned: &ResourceChange, skipped: &[String]) {
    let (mut hasher, mut prior) = (blake3::Hasher::new(), blake3::Hasher::new());
    let add_value = |hasher: &mut blake3::Hasher, name: &Name, value: &Value| {
        let text = json::encode(&value.unmark_deep().0).unwrap_or_default();
        add(hasher, name.as_bytes());
        add(hasher, text.as_bytes());
    };
    if planned.after.is_null() {
        let attributes = &planned.schema.block.attributes;
        for (name, before) in planned.before.entries() {
            let is_read_only =
                (attributes.get(&**name)).is_some_and(|it| !it.optional && !it.required);
            if !is_read_only {
                add_value(&mut prior, name, before);
            }
        }
    }
    for (name, after) in planned.after.entries() {
        let before = planned.before.get(name);
        let is_unchanged = before.is_some_and(|it| it.known_equals(after) == Some(true));
        if !after.is_wholly_known() {
            change.unknown.push(name.to_string());
        } else if !is_unchanged && !skipped.iter().any(|it| **it == **name) {
            add_value(&mut hasher, name, after);
            if let Some(before) = before {
                add_value(&mut prior, name, before);
            }
        }
    }
    change.digest = hasher.finalize().as_bytes().to_vec();
    change.prior = prior.finalize().as_bytes().to_vec();
}

/// Returns the action's name as stored in the plan record, or `None` if the instance is neither
/// changed nor imported.
fn action_name(instance: &PlannedInstance) -> Option<&'static str> {
    Some(match instance.action {
        InstanceAction::Unchanged => instance.is_imported().then_some("import")?,
        InstanceAction::Create => "create",
        InstanceAction::Update => "update",
        InstanceAction::Replace { .. } => "replace",
        InstanceAction::Delete => "delete",
        InstanceAction::Forget => "forget",
    })
}

fn base(request: &ConfigurationRequest<'_>) -> Base {
    match request.stack {
        Some(stack) => Base::Existing {
            stack: stack.id,
            revision: stack.revision,
        },
        None => Base::New {
            predecessor: request.deleted_stack,
        },
    }
}

/// Hashes the user's inputs to a plan. Excludes the values of ephemeral variables, and any files
/// read by functions such as `file()`.
pub(crate) fn digest_inputs(
    request: &ConfigurationRequest<'_>,
    loaded: &Loaded,
    lock_file: Option<&str>,
) -> Vec<u8> {
    let header = request.header;
    let mut configuration = header.configuration.clone().map(|it| v1::Configuration {
        color: false,
        terraform_json: false,
        extra_documents: Vec::new(),
        allows_partial_json: false,
        repeats_plan: false,
        is_discarded: false,
        accept_changes: false,
        is_auto_approved: false,
        is_part_of_apply: false,
        has_derived_name: false,
        executables: Vec::new(),
        file_metadata: Vec::new(),
        variables: Vec::new(),
        passed: None,
        cluster_credentials: 0,
        requires_encryption: false,
        lock_timeout_ms: 0,
        inputs: None,
        caller_inputs: Vec::new(),
        ..it
    });
    // Any checkout that has the stack's identity and the same sources may apply the plan.
    if let Some(settings) = &mut configuration
        && !settings.local_directory.is_empty()
        && !settings.identity.is_empty()
    {
        (settings.local_directory, settings.root, settings.cwd) = Default::default();
    }
    let planned_name = (configuration.as_mut()).map(|it| std::mem::take(&mut it.planned_name));
    let planned_name = planned_name.filter(|name| !name.is_empty());
    let relevant = v1::SubmitHeader {
        name: planned_name.unwrap_or_else(|| header.name.clone()),
        options: header.options,
        tags: header.tags.clone(),
        replace: header.replace.clone(),
        configuration,
        ..v1::SubmitHeader::default()
    };
    let mut hasher = blake3::Hasher::new();
    add(&mut hasher, &relevant.encode_to_vec());
    add(&mut hasher, request.cluster_id.as_bytes());
    add(&mut hasher, request.terraform_state.unwrap_or_default());
    add(&mut hasher, lock_file.unwrap_or_default().as_bytes());
    let declared = &loaded.config.root().module.variables;
    for (name, input) in &loaded.inputs {
        if !declared.get(name).is_some_and(|it| it.ephemeral) {
            add(&mut hasher, name.as_bytes());
            add(
                &mut hasher,
                json::encode(&input.value).unwrap_or_default().as_bytes(),
            );
        }
    }
    for source in loaded
        .config
        .modules()
        .flat_map(|node| &node.module.sources)
    {
        add(&mut hasher, source.name().as_bytes());
        add(&mut hasher, source.text().as_bytes());
    }
    hasher.finalize().as_bytes().to_vec()
}

pub(crate) fn add(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_le_bytes());
    hasher.update(bytes);
}
