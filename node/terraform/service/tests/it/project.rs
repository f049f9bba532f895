//! The inputs of a plan, and an in-memory stack that applies plans as a member and an engine would.

use std::path::PathBuf;
use std::sync::Arc;

use anneal_definition::{Files, Limits};
use anneal_planner::{
    ConfigurationPlan, ConfigurationPlanner as _, ConfigurationRequest, DirectoryStore, FileId,
    InstanceAction, Purpose, StoredHome, StoredInstance, StoredStack, SubmitError,
};
use anneal_policy::Policy;
use anneal_proto::v1;
use anneal_provider_core::{Sandbox, Seals};
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_service::{Configurations, Settings};
use prost::Message;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::store::MemoryFiles;

pub(crate) const CLUSTER: &str = "cluster";
const HOST: &str = "host-a";

pub(crate) type Outcome = Result<ConfigurationPlan, SubmitError>;

/// The stack `default/web`, and the request that is submitted for that stack.
pub(crate) struct Project {
    pub(crate) host_directory: TempDir,
    pub(crate) allows_local_directory: bool,
    pub(crate) policy: Policy,
    pub(crate) sandbox: Sandbox,
    pub(crate) configuration: v1::Configuration,
    pub(crate) replace: Vec<String>,
    pub(crate) accepted_conflicts: Vec<String>,
    pub(crate) files: Files,
    /// A Terraform state file to import.
    pub(crate) terraform_state: Option<String>,
    pub(crate) stack: Option<StoredStack>,
    pub(crate) deleted_stack: Option<u64>,
    pub(crate) stored_files: Arc<MemoryFiles>,
    /// The home of `stack`. Has no meaning without a stack.
    home: Option<StoredHome>,
}

/// The private data of an instance, as an engine stores it.
#[derive(Message)]
struct StoredObject {
    #[prost(string, tag = "2")]
    state: String,
}

impl Project {
    /// Creates a project that uploads `source` as `main.tf`, and has no stack yet.
    pub(crate) fn new(source: &str) -> Self {
        Self {
            host_directory: tempfile::tempdir().unwrap(),
            allows_local_directory: false,
            policy: Policy::default(),
            sandbox: Sandbox::default(),
            configuration: v1::Configuration::default(),
            replace: Vec::new(),
            accepted_conflicts: Vec::new(),
            files: [("main.tf".to_owned(), source.as_bytes().into())].into(),
            terraform_state: None,
            stack: None,
            deleted_stack: None,
            stored_files: Arc::default(),
            home: None,
        }
    }

    pub(crate) fn applied(source: &str) -> Self {
        let mut project = Self::new(source);
        project.converge();
        project
    }

    pub(crate) fn write(&mut self, path: &str, content: &str) {
        self.files
            .insert(path.to_owned(), content.as_bytes().into());
    }

    pub(crate) fn set_variable(&mut self, name: &str, text: &str) {
        self.configuration.variables.push(v1::VariableSource {
            kind: v1::variable_source::Kind::Flag.into(),
            name: name.to_owned(),
            text: text.to_owned(),
        });
    }

    pub(crate) fn stack(&mut self) -> &mut StoredStack {
        self.stack.as_mut().unwrap()
    }

    /// Sets the input and the output of the first stored object to a value of the Terraform type
    /// `ty`. [`Self::converge`] stores only strings.
    pub(crate) fn store_input(&mut self, value: &Json, ty: &Json) {
        let instance = &mut self.stack().instances[0];
        let input = json!({"value": value, "type": ty});
        let id = instance.id.to_string();
        let state = json!({"id": id, "input": input, "output": input, "triggers_replace": null});
        let state = state.to_string();
        instance.private = StoredObject { state }.encode_to_vec().into();
    }

    /// Returns a path in the directory that holds the stack's copies of the upload.
    pub(crate) fn storage(&self, path: &str) -> PathBuf {
        let stack = format!("configurations/{CLUSTER}/default/web");
        self.host_directory.path().join(stack).join(path)
    }

    pub(crate) fn preview(&self) -> Outcome {
        self.submit(None, |planner, request| planner.plan(request)?.complete())
    }

    pub(crate) fn display(&self) -> Outcome {
        self.submit(None, Configurations::display)
    }

    /// Plans the apply of `reviewed`, without committing the result.
    pub(crate) fn apply(&self, reviewed: &ConfigurationPlan) -> Outcome {
        self.submit(Some(reviewed), |planner, request| {
            planner.plan(request)?.complete()
        })
    }

    /// Returns whether an apply may commit the result of `preview` without planning again.
    pub(crate) fn confirms(&self, preview: &ConfigurationPlan) -> bool {
        preview.reusable.as_deref().is_some_and(|inputs| {
            self.submit(Some(preview), |planner, request| {
                planner.confirm(request, inputs)
            })
        })
    }

    fn submit<T>(
        &self,
        reviewed: Option<&ConfigurationPlan>,
        call: impl FnOnce(&Configurations, &ConfigurationRequest<'_>) -> T,
    ) -> T {
        let planner = Configurations::new(Settings {
            host_directory: self.host_directory.path().to_owned(),
            allows_local_directory: self.allows_local_directory,
        });
        let header = v1::SubmitHeader {
            name: "web".to_owned(),
            configuration: Some(self.configuration.clone()),
            replace: self.replace.clone(),
            accepted_conflicts: self.accepted_conflicts.clone(),
            plan_id: reviewed.map(|plan| plan.summary.plan_id.clone()),
            ..Default::default()
        };
        let store = DirectoryStore {
            files: self.stored_files.clone(),
            cluster_id: CLUSTER.to_owned(),
            home: self.stack.as_ref().and_then(|_| self.home.clone()),
            has_equal_paths: true,
            settled_revision: self.stack.as_ref().map_or(0, |stack| stack.revision),
        };
        let request = ConfigurationRequest {
            header: &header,
            files: &self.files,
            credentials: None,
            requested_by: "",
            rules: &[],
            changes_credentials: false,
            forgoes_tokens: false,
            terraform_state: self.terraform_state.as_deref().map(str::as_bytes),
            purpose: reviewed.map_or(Purpose::Preview, |plan| Purpose::Apply {
                record: &plan.record,
            }),
            cluster_id: CLUSTER,
            host: HOST,
            store: Some(&store),
            stack: self.stack.as_ref(),
            publication: None,
            deleted_stack: self.deleted_stack,
            output_reader: None,
            limits: &Limits::default(),
            policy: &self.policy,
            sandbox: &self.sandbox,
            seals: &Seals::default(),
            incremental: None,
            repeats: None,
        };
        call(&planner, &request)
    }

    /// Previews and applies the configuration, and stores the result as a converged revision.
    ///
    /// The arguments of each resource must be known strings, and no resource may be retained.
    pub(crate) fn converge(&mut self) {
        self.configuration.terraform_json = true;
        let reviewed = self.preview().unwrap();
        self.configuration.terraform_json = false;
        let plan = self.apply(&reviewed).unwrap();
        let compiled = plan.compiled.unwrap();
        if self.stack.is_none() {
            self.home = None;
        }
        if let Some(planned) = plan.home {
            let home = self.home.get_or_insert_default();
            home.host = planned.host.to_string();
            home.upload = planned.upload.map(FileId::from).or(home.upload);
            home.version += 1;
        }
        let previous = self.stack.take().unwrap_or_default();
        let revision = previous.revision + 1;
        let document: Json = serde_json::from_slice(&reviewed.document).unwrap();
        let changes = document["resource_changes"].as_array().unwrap().iter();
        let instances = changes
            .zip(revision * 100..)
            .filter_map(|(change, new_id)| {
                let address: InstanceAddress = change["address"].as_str()?.parse().unwrap();
                let name = address.to_resource_name();
                let resource = compiled
                    .resources
                    .iter()
                    .find(|resource| resource.name == name)?;
                let id = match plan.instances.iter().find(|planned| planned.name == name) {
                    Some(planned) if matches!(planned.action, InstanceAction::Replace { .. }) => {
                        None
                    }
                    Some(planned) => planned.instance,
                    None => Some(previous.instances.iter().find(|old| old.name == name)?.id),
                };
                let id = id.unwrap_or(new_id);
                Some(StoredInstance {
                    name,
                    id,
                    type_name: "terraform_data".to_owned(),
                    fragment: resource.fragment.text.clone(),
                    body: resource.definition.as_ref()?.body.clone().into(),
                    private: object(id, &change["change"]["after"]).into(),
                    is_settled: true,
                    ..Default::default()
                })
            });
        let instances: Vec<_> = instances.collect();
        self.stack = Some(StoredStack {
            id: 1,
            revision,
            is_converged: true,
            head: compiled.head.text,
            parameters: compiled.parameters,
            outputs: (compiled.outputs.into_iter())
                .map(|output| (output.name, output.body.into()))
                .collect(),
            declared: (compiled.resources.into_iter())
                .map(|resource| resource.name)
                .collect(),
            instances,
            ..Default::default()
        });
    }
}

/// Encodes the `terraform_data` object that results from applying `arguments`.
pub(crate) fn object(id: u64, arguments: &Json) -> Vec<u8> {
    let typed = |name: &str| {
        let text = arguments[name].as_str();
        text.map(|text| json!({"value": text, "type": "string"}))
    };
    let state = json!({
        "id": id.to_string(),
        "input": typed("input"),
        "output": typed("input"),
        "triggers_replace": typed("triggers_replace"),
    });
    StoredObject {
        state: state.to_string(),
    }
    .encode_to_vec()
}

/// Returns the actions that the preview lists, such as `create a` for `terraform_data.a`.
pub(crate) fn actions(plan: &ConfigurationPlan) -> Vec<String> {
    let describe = |resource: &v1::PreviewResource| {
        format!(
            "{} {}",
            resource.action,
            resource.name.replace("terraform_data.", "")
        )
    };
    plan.resources.iter().map(describe).collect()
}

pub(crate) fn text(plan: &ConfigurationPlan) -> &str {
    str::from_utf8(&plan.document).unwrap()
}

/// Asserts that the configuration is invalid, with a problem that mentions `expected`.
#[track_caller]
pub(crate) fn assert_invalid(outcome: Outcome, expected: &str) {
    let error = outcome.unwrap_err();
    let SubmitError::Invalid(invalid) = &error else {
        panic!("{error:?}");
    };
    let mut problems = invalid.problems.iter();
    assert!(
        problems.any(|problem| problem.rendered.contains(expected)),
        "{error:?}"
    );
}

/// Asserts that the apply was refused as stale, for a reason that mentions `expected`.
#[track_caller]
pub(crate) fn assert_stale(outcome: Outcome, expected: &str) {
    let error = outcome.unwrap_err();
    assert!(
        matches!(&error, SubmitError::PlanOutdated(reason) if reason.contains(expected)),
        "{error:?}"
    );
}
