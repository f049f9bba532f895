//! Tests what a cluster records about the last apply, and when that record proves a plan needless.
//!
//! The tests call the API, so that they choose the digest. A proof that is withheld is then the
//! member's doing, whatever the command line would have put into the digest.

mod later_plans;
mod missing_objects;
mod sources;

use anneal_client::{
    Client, ConfigurationPlan, ConfigurationRequest, Read, RequestId, StackName, Text, v1,
};
use anneal_test_configurations::Project;
use anneal_test_support::{TEST_TIMEOUT, eventually};
use tokio::runtime::Runtime;

use crate::incremental::served_with;
use crate::lifecycle::thing;

const DIGEST: &[u8] = b"a digest that nobody may get back";
const CHANGED: &str = "changed or failed since";

/// A member, and a client that plans configurations which exist only in memory.
struct Api {
    project: Project,
    client: Client,
    runtime: Runtime,
}

fn settings(request: &mut ConfigurationRequest) -> &mut v1::Configuration {
    request.header.configuration.get_or_insert_default()
}

fn name(stack: &str) -> StackName {
    let (namespace, name) = stack.split_once('/').unwrap_or(("default", stack));
    StackName::within(namespace, name)
}

impl Api {
    fn start() -> Self {
        // Only a member with a key stores secrets.
        let key = "0123456789abcdef".repeat(4);
        Self::of(served_with("on", &[("ANNEAL_ENCRYPTION_KEY", &key)]))
    }

    fn of(project: Project) -> Self {
        let runtime = Runtime::new().unwrap();
        let address = project.member.as_ref().unwrap().address().to_string();
        let client = runtime.block_on(async { Client::connect(&address).unwrap() });
        Self {
            project,
            client,
            runtime,
        }
    }

    /// Makes all later calls with a new token, which has the roles in the flags `grants`.
    fn sign_in(&mut self, grants: &str) {
        let command = format!("token create {grants}");
        let token = self.project.ok(&Vec::from_iter(command.split(' '))).out;
        let address = self.project.member.as_ref().unwrap().address().to_string();
        let _entered = self.runtime.enter();
        let builder = Client::builder(&address).unwrap();
        self.client = builder.token(token.trim()).unwrap().build().unwrap();
    }

    /// Returns a request for `stack`, which is `NAME` or `NAMESPACE/NAME`.
    fn request(&self, stack: &str, source: &str) -> ConfigurationRequest {
        let settings = v1::Configuration {
            root: "root".to_owned(),
            location: format!("infra/{stack}"),
            commit: "c1".to_owned(),
            inputs: Some(v1::RootInputs {
                digest: DIGEST.into(),
                variable_files: vec!["prod.tfvars".to_owned()],
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut request = ConfigurationRequest::new(&name(stack), settings);
        let mut source = source.to_owned();
        if source.contains("rehearsal_") {
            let endpoint = self.project.cloud.endpoint();
            source += &format!("\nprovider \"rehearsal\" {{ endpoint = {endpoint:?} }}\n");
        }
        request.files.push(Text::new("root/main.tf", source));
        request
    }

    #[track_caller]
    fn plan(&self, request: &ConfigurationRequest) -> ConfigurationPlan {
        let planned = self.client.plan_configuration(request);
        self.runtime.block_on(planned).unwrap()
    }

    #[track_caller]
    fn submit(&self, request: &ConfigurationRequest, plan: &ConfigurationPlan) {
        let id = RequestId::fresh();
        let applied = self.client.apply_configuration(&id, request, plan);
        self.runtime.block_on(applied).unwrap();
    }

    /// Plans and applies `request`, and returns the stack once it has converged or failed.
    #[track_caller]
    fn apply(&self, request: &ConfigurationRequest) -> v1::Stack {
        self.submit(request, &self.plan(request));
        self.settled(&request.stack())
    }

    fn settled(&self, stack: &StackName) -> v1::Stack {
        eventually("the apply ends", TEST_TIMEOUT, || {
            let shown = self.show(stack);
            if shown.status == "converging" {
                return Err(shown.reason);
            }
            Ok(shown)
        })
    }

    fn show(&self, stack: &StackName) -> v1::Stack {
        let shown = self.client.show_stack(stack, Read::default());
        self.runtime.block_on(shown).unwrap()
    }

    fn set_secret(&self, name: &str) {
        let id = RequestId::fresh();
        let set = self.client.set_secret(&id, "default", name, "a value");
        self.runtime.block_on(set).unwrap();
    }

    fn compare(&self, stacks: &[(&str, &[u8])]) -> Vec<v1::InputComparison> {
        let stacks = stacks.iter().map(|(stack, digest)| v1::StackInputs {
            namespace: name(stack).namespace,
            name: name(stack).name,
            digest: digest.to_vec().into(),
        });
        let request = v1::CompareInputsRequest {
            stacks: stacks.collect(),
        };
        let reply = self.runtime.block_on(self.client.compare_inputs(&request));
        reply.unwrap().results
    }

    #[track_caller]
    fn assert_unchanged(&self, stack: &str) {
        let result = self.compare(&[(stack, DIGEST)]).remove(0);
        assert!(result.is_unchanged, "{}", result.reason);
    }

    #[track_caller]
    fn assert_needs_plan(&self, stack: &str, reason: &str) {
        let result = self.compare(&[(stack, DIGEST)]).remove(0);
        assert!(!result.is_unchanged, "expected {reason}");
        assert!(result.reason.contains(reason), "{}", result.reason);
    }
}

const TWO_VALUES: &str =
    "resource \"terraform_data\" \"a\" {}\nresource \"terraform_data\" \"b\" {}";

#[test]
fn apply_without_changes_updates_the_record_and_nothing_else() {
    let api = Api::start();
    let mut request = api.request("web", TWO_VALUES);
    api.apply(&request);
    let results = api.compare(&[
        ("web", DIGEST),
        ("web", b"new"),
        ("web", b""),
        ("no", DIGEST),
    ]);
    let unchanged = Vec::from_iter(results.iter().map(|result| result.is_unchanged));
    assert_eq!(unchanged, [true, false, false, false]);

    "c2".clone_into(&mut settings(&mut request).commit);
    // The inputs are not a part of the plan, which therefore stays valid.
    let plan = api.plan(&request);
    assert!(!plan.summary.has_changes);
    settings(&mut request).inputs.as_mut().unwrap().digest = b"new"[..].into();
    api.submit(&request, &plan);
    api.assert_needs_plan("web", "the inputs have changed");
    assert!(api.compare(&[("web", b"new")])[0].is_unchanged);

    let stack = api.show(&name("web"));
    assert_eq!((stack.revision, &*stack.commit), (1, "c2"));
    assert_eq!(stack.directory, "infra/web");
    assert_eq!(stack.workspace, "default");
    let inputs = stack.inputs.unwrap();
    assert!(inputs.digest.is_empty());
    assert_eq!(inputs.variable_files, ["prod.tfvars"]);

    "infra/moved".clone_into(&mut settings(&mut request).location);
    api.apply(&request);
    for with_inputs in [false, true] {
        let list = v1::ListStacksRequest {
            with_inputs,
            ..Default::default()
        };
        let listed = api.runtime.block_on(api.client.find_stacks(list).all());
        let stack = listed.unwrap().remove(0);
        assert_eq!((&*stack.directory, &*stack.commit), ("infra/moved", "c2"));
        assert_eq!(stack.inputs, with_inputs.then(|| inputs.clone()));
    }
}

#[test]
fn any_other_change_withholds_the_proof_and_keeps_the_variable_files() {
    let api = Api::start();
    let whole = api.request("web", TWO_VALUES);
    api.apply(&whole);
    let check = |reason: &str| {
        api.assert_needs_plan("web", reason);
        let inputs = api.show(&name("web")).inputs.unwrap();
        assert_eq!(inputs.variable_files, ["prod.tfvars"]);
        api.apply(&whole);
        api.assert_unchanged("web");
    };
    let apply_with = |edit: &dyn Fn(&mut v1::Configuration)| {
        let mut request = whole.clone();
        let inputs = settings(&mut request).inputs.as_mut().unwrap();
        inputs.variable_files.clear();
        edit(settings(&mut request));
        api.apply(&request);
    };
    apply_with(&|it| it.targets.push("terraform_data.a".to_owned()));
    check("only a part");
    apply_with(&|it| it.inputs = None);
    check("did not send its inputs");
    apply_with(&|it| it.refresh_only = true);
    check(CHANGED);
    apply_with(&|it| {
        it.state_edits.push(v1::StateEdit {
            kind: v1::state_edit::Kind::Forget.into(),
            address: "terraform_data.b".to_owned(),
            ..Default::default()
        });
    });
    check(CHANGED);
    (api.project).ok(&["resource", "mark", "web", "terraform_data.a"]);
    check("marked for replacement");
    (api.project).ok(&["resource", "mark", "web", "terraform_data.a", "--healthy"]);
    check(CHANGED);
    api.set_secret("TOKEN");
    check("secrets");
    api.project.ok(&["stack", "pause", "web"]);
    api.assert_needs_plan("web", "paused");
    api.project.ok(&["stack", "resume", "web"]);
    api.assert_unchanged("web");
}

#[test]
fn failure_withholds_the_proof_but_reported_drift_does_not() {
    let api = Api::start();
    api.project.write("../broken", "");
    let broken = api.project.path("../broken");
    let fault = format!("fault = \"fail_before\"\nwhile_file = {broken:?}");
    let request = api.request("web", &(thing("a", &fault) + &thing("b", "")));
    let failed = api.apply(&request);
    assert_eq!(failed.inputs.unwrap().variable_files, ["prod.tfvars"]);
    api.assert_needs_plan("web", "has failed");
    std::fs::remove_file(broken).unwrap();
    (api.project).ok(&["resource", "retry", "web", "rehearsal_thing.a", "--wait"]);
    api.assert_needs_plan("web", CHANGED);

    api.apply(&request);
    api.project.cloud.set_value("a", 7);
    api.project.cloud.remove("b");
    api.project.anneal().run(&["stack", "check", "web"]);
    let stack = api.show(&name("web"));
    assert_eq!((stack.drifted, stack.missing), (2, 1));
    api.assert_unchanged("web");
}

#[test]
fn stack_that_the_caller_may_not_plan_looks_like_a_missing_one() {
    let mut api = Api::start();
    for stack in ["web", "other/web"] {
        api.apply(&api.request(stack, TWO_VALUES));
    }
    api.sign_in("--role planner --namespace default");
    let stacks = ["web", "other/web", "other/missing"];
    let results = api.compare(&stacks.map(|stack| (stack, DIGEST)));
    assert!(results[0].is_unchanged && !results[1].is_unchanged);
    assert_eq!(results[1], results[2]);
}

#[test]
fn review_names_its_directory_hides_the_digest_and_records_it_when_applied() {
    let mut api = Api::start();
    api.sign_in("--role operator --namespace default");
    let mut request = api.request("web", TWO_VALUES);
    // Only such a review returns its settings.
    "{}".clone_into(&mut settings(&mut request).backend_precondition);
    let details = api.runtime.block_on(async {
        let create = request.review_request();
        let created = api.client.create_review(&RequestId::fresh(), create).await;
        let id = created.unwrap().review.unwrap().id;
        let show = v1::ShowReviewRequest {
            id: id.clone(),
            show_secrets: true,
            ..Default::default()
        };
        let details = api.client.show_review(show).await.unwrap();
        api.project.ok(&["review", "approve", &id, "--yes"]);
        let apply = v1::ApplyReviewRequest {
            id,
            is_backend_precondition_checked: true,
            ..Default::default()
        };
        (api.client.apply_review(&RequestId::fresh(), apply).await).unwrap();
        details
    });
    assert_eq!(details.configuration.unwrap().inputs, None);
    let review = details.review.unwrap();
    assert_eq!(review.directory, "infra/web");
    assert_eq!(review.workspace, "default");
    api.settled(&name("web"));
    api.assert_unchanged("web");
}
