//! Verifies that the plan being applied is the plan that the user reviewed.
//!
//! A preview returns a `Record` that summarizes the plan, and whose digest is the plan id. The
//! client sends the record back with the apply request. The plan is then recomputed, and rejected
//! as stale if it does not match the record.
//!
//! Earlier changes keep running between the preview and the apply. An instance that had pending
//! work may therefore get a different action, as long as no additional object is destroyed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_config::{InputValues, Loaded};
use anneal_hcl_plan::{Plan, ResourceChange};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::json;
use anneal_planner::configuration::{
    ConfigurationRequest, InstanceAction, PlannedInstance, Purpose,
};
use anneal_planner::submit::SubmitError;
use anneal_proto::v1;
use prost::Message;

use crate::stored::Stored;

/// Version of `Record`. Increment when the format or the meaning of a field changes. A plan
/// recorded with another version is rejected as stale.
const VERSION: u32 = 1;

/// Length of a plan id, in hexadecimal digits.
const PLAN_ID_DIGITS: usize = 32;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    stack_id: u64,
    #[prost(uint64, tag = "3")]
    revision: u64,
    /// The time of the preview, in seconds since the Unix epoch.
    #[prost(int64, tag = "4")]
    pub(crate) time: i64,
    /// The random seed for the `uuid` and `bcrypt` functions. Also salts the plan id, so that the
    /// id cannot reveal a secret.
    #[prost(bytes = "vec", tag = "5")]
    seed: Vec<u8>,
    /// Whether the plan skips refreshing objects whose configuration is unchanged, and trusts the
    /// last background drift check instead.
    #[prost(bool, tag = "6")]
    pub(crate) trusts_observations: bool,
    /// The digest of the user's inputs to the plan: source files, variables and options.
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) inputs: Vec<u8>,
    /// The digest of each file that a function has read.
    #[prost(btree_map = "string, bytes", tag = "8")]
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    #[prost(btree_map = "string, string", tag = "9")]
    pub(crate) data_sources: BTreeMap<String, String>,
    #[prost(btree_map = "string, message", tag = "10")]
    changes: BTreeMap<String, Change>,
    /// The names of the resources with pending or running actions when the plan was computed.
    #[prost(string, repeated, tag = "11")]
    unfinished: Vec<String>,
    /// Whether the stack's working directory was lost, so that the apply starts with an empty
    /// directory.
    #[prost(bool, tag = "12")]
    is_directory_lost: bool,
    /// [`ConfigurationRequest::deleted_stack`], or zero. `None` in the records of earlier releases.
    #[prost(uint64, optional, tag = "13")]
    deleted_stack: Option<u64>,
    /// The names of the ephemeral variables that were set for the plan. The apply must set the same
    /// variables, but their values may differ.
    #[prost(string, repeated, tag = "20")]
    pub(crate) ephemeral_variables: Vec<String>,
    /// The digest of the outputs that were read from other stacks.
    #[prost(bytes = "vec", tag = "30")]
    pub(crate) sources: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Change {
    #[prost(string, tag = "1")]
    action: String,
    #[prost(uint64, optional, tag = "2")]
    instance: Option<u64>,
    /// The attributes whose planned value was partly or entirely unknown until the apply.
    #[prost(string, repeated, tag = "3")]
    unknown: Vec<String>,
    /// Digest of the changed attributes, excluding those listed in `unknown`.
    #[prost(bytes = "vec", tag = "4")]
    digest: Vec<u8>,
}

impl Record {
    /// Decodes the plan record that the client sent with an apply request, and fails if the plan is
    /// stale. Returns `None` for a preview request.
    pub(crate) fn reviewed(
        request: &ConfigurationRequest<'_>,
    ) -> Result<Option<Self>, SubmitError> {
        let Purpose::Apply { record } = request.purpose else {
            return Ok(None);
        };
        let decoded = Self::decode(record).ok();
        let decoded = decoded.filter(|_| request.header.plan_id == Some(plan_id(record)));
        let decoded = decoded.ok_or_else(|| {
            stale(
                "the saved plan data is corrupt or belongs to \
            another plan",
            )
        })?;
        if decoded.version != VERSION {
            return Err(stale("another version of Anneal created the plan"));
        }
        if (decoded.stack_id, decoded.revision) != base(request) {
            return Err(stale("the stack has changed since the plan was created"));
        }
        // The plan for a new stack also matches after that stack is gone again. The stack may have
        // been abandoned, in which case its objects still exist.
        if decoded.deleted_stack.is_some() && decoded.deleted_stack < request.deleted_stack {
            return Err(stale(
                "the stack was created and then deleted or abandoned after the plan was created",
            ));
        }
        Ok(Some(decoded))
    }

    pub(crate) fn repeated(request: &ConfigurationRequest<'_>) -> Option<Self> {
        Self::decode(request.repeats?).ok()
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
        let (stack_id, revision) = base(request);
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |elapsed| elapsed.as_secs().cast_signed());
        let is_observed = request.stack.is_some_and(|it| it.observed_ms.is_some());
        // If the working directory was lost, refresh instead of trusting earlier drift checks.
        // Their results may be based on files that no longer exist.
        let trusts = is_observed && !is_directory_lost && !request.header.refresh;
        Self {
            version: VERSION,
            stack_id,
            revision,
            time: reviewed.map_or(now, |it| it.time),
            seed: reviewed.map_or_else(rand::random, Self::seed).to_vec(),
            trusts_observations: reviewed.map_or(trusts, |it| it.trusts_observations),
            is_directory_lost,
            deleted_stack: request.deleted_stack.or(Some(0)),
            ..Self::default()
        }
    }

    pub(crate) fn seed(&self) -> [u8; 32] {
        self.seed[..].try_into().unwrap_or_default()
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
        self.ephemeral_variables = given.keys().map(ToString::to_string).collect();
        let mut expected = reviewed.into_iter().flat_map(|it| &it.ephemeral_variables);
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
        plan: &Plan,
        instances: &[PlannedInstance],
        stored: &Stored<'_>,
        reviewed: Option<&Self>,
    ) {
        let planned: BTreeMap<_, _> = plan.resources.iter().map(|it| (&it.address, it)).collect();
        for instance in instances {
            let Some(action) = action_name(instance) else {
                continue;
            };
            let mut change = Change {
                action: action.to_owned(),
                instance: instance.instance,
                ..Change::default()
            };
            let address = InstanceAddress::from_resource_name(&instance.name);
            if let Some(planned) = address.and_then(|address| planned.get(&address).copied()) {
                let earlier = reviewed.and_then(|it| it.changes.get(&instance.name));
                change.describe(planned, earlier.map_or(&[], |it| &it.unknown));
            }
            self.changes.insert(instance.name.clone(), change);
        }
        let names = stored.stack.declared.iter().map(String::as_str);
        let names: BTreeSet<_> = names.chain(stored.current.keys().copied()).collect();
        let is_unfinished = |name: &&str| stored.current.get(name).is_none_or(|it| !it.is_settled);
        let unfinished = names.into_iter().filter(is_unfinished);
        self.unfinished = unfinished.map(str::to_owned).collect();
    }

    /// Returns why this plan differs from the `reviewed` plan, if the plans differ.
    pub(crate) fn difference(&self, reviewed: &Self) -> Option<String> {
        if self.is_directory_lost != reviewed.is_directory_lost {
            return Some(
                "the stack's working directory was lost or recovered after the plan was created"
                    .to_owned(),
            );
        }
        let is_modified = |(path, digest): &(&String, &Vec<u8>)| {
            reviewed.files.get(*path).is_some_and(|it| it != *digest)
        };
        if let Some((path, _)) = self.files.iter().find(is_modified) {
            return Some(format!("the file {path} has changed"));
        }
        if self.sources != reviewed.sources {
            return Some("an output of another stack has changed".to_owned());
        }
        let mut names = self.changes.keys().chain(reviewed.changes.keys());
        let name = names.find(|name| !reviewed.allows(name, self.changes.get(*name)))?;
        let address = InstanceAddress::from_resource_name(name);
        let address = address.map_or_else(|| name.clone(), |it| it.to_string());
        Some(format!(
            "{address} now needs a different change than the plan shows"
        ))
    }

    fn allows(&self, name: &String, now: Option<&Change>) -> bool {
        let reviewed = self.changes.get(name);
        let is_same_action = now.zip(reviewed).is_some_and(|(now, reviewed)| {
            now.action == reviewed.action && now.instance == reviewed.instance
        });
        if now.is_some_and(Change::is_destructive) && !is_same_action {
            return false;
        }
        if self.unfinished.binary_search(name).is_ok() {
            return true;
        }
        let Some(reviewed) = reviewed else {
            return false;
        };
        // Values that were "known after apply" in the preview may be known now, because earlier
        // actions have since finished. A replacement may then turn into an update, or a change may
        // disappear. Accept both outcomes.
        let may_shrink = !self.unfinished.is_empty() && !reviewed.unknown.is_empty();
        match now {
            Some(now) if is_same_action => now.digest == reviewed.digest,
            Some(now) => may_shrink && now.action == "update" && reviewed.action == "replace",
            None => may_shrink,
        }
    }
}

impl Change {
    fn is_destructive(&self) -> bool {
        matches!(&*self.action, "replace" | "delete" | "forget")
    }

    /// Fingerprints `planned`. Stores the names of its unknown attributes in `self.unknown`, and a
    /// hash of its changed attributes (except `skipped`) in `self.digest`.
    ///
    /// Attributes that the plan does not change are not hashed, because providers report a
    /// different value for some attributes at every refresh.
    fn describe(&mut self, planned: &ResourceChange, skipped: &[String]) {
        let mut hasher = blake3::Hasher::new();
        for (name, after) in planned.after.entries() {
            let before = planned.before.get(name);
            let is_unchanged = before.is_some_and(|it| it.known_equals(after) == Some(true));
            if !after.is_wholly_known() {
                self.unknown.push(name.to_string());
            } else if !is_unchanged && !skipped.iter().any(|it| **it == **name) {
                let text = json::encode(&after.unmark_deep().0).unwrap_or_default();
                add(&mut hasher, name.as_bytes());
                add(&mut hasher, text.as_bytes());
            }
        }
        self.digest = hasher.finalize().as_bytes().to_vec();
    }
}

/// Returns the action's name as stored in the plan record, or `None` if the instance is neither
/// changed nor imported.
fn action_name(instance: &PlannedInstance) -> Option<&'static str> {
    Some(match instance.action {
        InstanceAction::Unchanged => instance.import.as_ref().map(|_| "import")?,
        InstanceAction::Create => "create",
        InstanceAction::Update => "update",
        InstanceAction::Replace { .. } => "replace",
        InstanceAction::Delete => "delete",
        InstanceAction::Forget => "forget",
    })
}

fn base(request: &ConfigurationRequest<'_>) -> (u64, u64) {
    request.stack.map_or((0, 0), |it| (it.id, it.revision))
}

pub(crate) fn plan_id(record: &[u8]) -> String {
    blake3::hash(record).to_hex()[..PLAN_ID_DIGITS].to_owned()
}

pub(crate) fn stale(reason: &str) -> SubmitError {
    SubmitError::PlanOutdated(reason.to_owned())
}

/// Hashes the user's inputs to a plan. Excludes the values of ephemeral variables, and any files
/// read by functions such as `file()`.
pub(crate) fn digest_inputs(
    request: &ConfigurationRequest<'_>,
    loaded: &Loaded,
    lock_file: Option<&str>,
) -> Vec<u8> {
    let header = request.header;
    let configuration = header.configuration.clone().map(|it| v1::Configuration {
        color: false,
        terraform_json: false,
        accept_changes: false,
        executables: Vec::new(),
        variables: Vec::new(),
        ..it
    });
    let relevant = v1::SubmitHeader {
        name: header.name.clone(),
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
