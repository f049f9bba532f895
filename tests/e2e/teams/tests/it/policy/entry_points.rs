//! Tests that namespace policies apply to every API through which a stack can be submitted. Each
//! stack is submitted under a policy that forbids it, and then under a policy that allows it.

use std::io::{Read, Write};
use std::net::TcpStream;

use anneal_client::worker::{Context, Step, Worker};
use anneal_client::{Client, StackName, Submission, Text};
use anneal_openstack_fake::FakeOpenStack;
use anneal_test_configurations::Project;
use anneal_test_support::{Launch, MemberProcess};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{assert_contains, assert_forbidden, query, run, submit, template, wait_for_output};

/// A test case for a policy rule: `(rule name, forbidding flags, allowing flags, stack source)`.
///
/// The flags are arguments for `anneal namespace set`. With `--preset restricted` and the
/// forbidding flags, submitting the source must fail. With the allowing flags, the submission must
/// succeed.
type Case = (&'static str, &'static str, &'static str, &'static str);

const COMMAND: &str = "resources: {a: {type: 'Anneal::Command', properties: {create: 'true'}}}";
const PAIR: &str = "resources: {a: {type: 'OS::Heat::None'}, b: {type: 'OS::Heat::None'}}";
const NETWORK: &str = "providers: {os: {source: openstack, config: {cloud: site}}}
resources: {a: {type: 'OS::Neutron::Net'}}";
const ENVIRONMENT: &str = "resource_registry: {'OS::Site::Setup': 'Anneal::Command'}";

#[rustfmt::skip]
const TEMPLATES: [Case; 11] = [
    ("types", "", "--allow-type Anneal::Command", COMMAND),
    ("types", "--deny-type *::None", "--allow-type *::None", PAIR),
    ("types", "", "--allow-type Anneal::Http",
     "resources: {a: {type: 'Anneal::Http', properties: {url: '@KEYSTONE@', read: {path: ''}}}}"),
    ("types", "", "--allow-type Anneal::Command",
     "resources: {a: {type: 'OS::Heat::ResourceGroup', properties: {resource_def: {type: nested.yaml}}}}"),
    ("types", "", "--allow-type Anneal::Command",
     "resources: {a: {type: 'OS::Site::Setup', properties: {create: 'true'}}}"),
    ("types", "", "--allow-type shop::*", "resources: {a: {type: 'shop::Invoice'}}"),
    ("providers", "--allow-provider acme/*", "--allow-provider hashicorp/*",
     "providers: {r: {source: registry.opentofu.org/hashicorp/rehearsal, config: {endpoint: '@ENDPOINT@'}}}
resources: {a: {type: rehearsal_thing, properties: {name: '@NAME@'}}}"),
    ("providers", "", "--allow-provider openstack --host-access allow", NETWORK),
    ("host-access", "--allow-provider openstack", "--host-access allow", NETWORK),
    ("max-stacks", "--max-stacks 0", "--max-stacks 3", PAIR),
    ("max-resources", "--max-resources 1", "--max-resources 6", PAIR),
];

const PROVIDER: &str = "provider \"rehearsal\" { endpoint = \"@ENDPOINT@\" }\n";
const DATA: &str = r#"resource "terraform_data" "a" { count = 2 }"#;

#[rustfmt::skip]
const CONFIGURATIONS: [Case; 8] = [
    ("providers", "", "--allow-provider hashicorp/rehearsal",
     r#"resource "rehearsal_thing" "a" { name = "a" }"#),
    ("types", "--allow-provider * --deny-type data.*", "--allow-type data.rehearsal_*",
     r#"data "rehearsal_thing" "a" { name = "a" }"#),
    ("types", "--deny-type terraform_data", "--allow-type terraform_data", DATA),
    ("provisioners", "--allow-provisioner file", "--allow-provisioner local-exec",
     r#"resource "terraform_data" "a" {
          provisioner "local-exec" { command = "true" }
        }"#),
    ("host-access", "", "--host-access allow",
     r#"data "terraform_remote_state" "a" {
          backend = "local"
          config  = { path = "@STATE@" }
        }"#),
    ("max-stacks", "--max-stacks 0", "--max-stacks 1", DATA),
    ("max-resources", "--max-resources 1", "--max-resources 2", DATA),
    ("pool", "--pool red", "--pool blue", DATA),
];

/// Test fixture with one member, whose engine is in the pool `blue`. The member's `clouds.yaml`
/// lists a fake OpenStack under the name `site`.
struct Site {
    project: Project,
    openstack: FakeOpenStack,
    client: Client,
    runtime: Runtime,
}

/// A function that creates a stack through a particular API, such as gRPC or Heat's REST API. The
/// string arguments are the namespace and the template. Returns the error message if the request is
/// rejected.
type EntryPoint = fn(&Site, &str, &str) -> Result<(), String>;

const ENTRY_POINTS: [(&str, EntryPoint); 3] =
    [("grpc", Site::grpc), ("heat", Site::heat), ("ui", Site::ui)];

impl Site {
    fn start() -> Self {
        let runtime = Runtime::new().unwrap();
        let openstack = runtime.block_on(FakeOpenStack::start());
        let mut project = Project::new("");
        let setting = |(name, value): (&str, String)| (name["OS_".len()..].to_lowercase(), value);
        let auth: Value = openstack.env().into_iter().map(setting).collect();
        let clouds = json!({"clouds": {"site": {"auth": auth}}});
        project.write("../clouds.yaml", &clouds.to_string());
        let mut launch = Launch::new(project.path("../member")).with_flags(&["--label=pool=blue"]);
        let path = project.path("../clouds.yaml").display().to_string();
        launch.variables = project.variables();
        (launch.variables).push(("OS_CLIENT_CONFIG_FILE".into(), path));
        let member = project.member.insert(MemberProcess::start(launch));
        member.wait_until_serving();
        let client = runtime.block_on(async { Client::connect(member.address()).unwrap() });
        Self {
            project,
            openstack,
            client,
            runtime,
        }
    }

    fn post(&self, path: &str, content_type: &str, body: &Value) -> String {
        let address = self.project.member.as_ref().unwrap().address();
        let (mut stream, body) = (TcpStream::connect(address).unwrap(), body.to_string());
        let request = format!(
            "POST {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-type: \
             application/{content_type}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    fn grpc(&self, namespace: &str, source: &str) -> Result<(), String> {
        let stack = StackName::within(namespace, "grpc");
        let mut submission = Submission::up(stack, "main.yaml", source.to_owned());
        submission.environments = vec![Text::new("env.yaml", ENVIRONMENT)];
        submission.files = vec![Text::new("nested.yaml", template(COMMAND))];
        let describe = |error: anneal_client::Error| {
            let refusal = error.refusal().expect("the member responds");
            assert_eq!(refusal.reason, "policy_violation", "{refusal:?}");
            refusal.message.clone()
        };
        self.runtime.block_on(async {
            let validated = self.client.validate(&submission).await.map_err(describe);
            let previewed = self.client.preview(&submission).await.map_err(describe);
            let result = self.client.submit(&submission).await.map_err(describe);
            assert_eq!(previewed.as_ref().err(), result.as_ref().err());
            // `validate` and `submit` must return the same error. The exception is the `max-stacks`
            // limit, which `validate` does not check because it creates no stack.
            let expected = (result.as_ref().err()).filter(|it| !it.contains("max-stacks"));
            assert_eq!(validated.as_ref().err(), expected);
            result.map(drop)
        })
    }

    fn heat(&self, namespace: &str, source: &str) -> Result<(), String> {
        let body = json!({
            "stack_name": "heat",
            "template": source,
            "environment": ENVIRONMENT,
            "files": {"nested.yaml": template(COMMAND)},
        });
        let response = self.post(&format!("/v1/{namespace}/stacks"), "json", &body);
        if response.starts_with("HTTP/1.1 201") {
            return Ok(());
        }
        assert_contains(&response, "HTTP/1.1 403");
        Err(response)
    }

    fn ui(&self, namespace: &str, source: &str) -> Result<(), String> {
        let texts = [
            ("KIND_TEMPLATE", "main.yaml", source),
            ("KIND_ENVIRONMENT", "env.yaml", ENVIRONMENT),
            ("KIND_FILE", "nested.yaml", &template(COMMAND)),
        ]
        .map(|(kind, name, text)| {
            let data = BASE64_STANDARD.encode(text);
            json!({"kind": kind, "name": name, "data": data})
        });
        let id = anneal_client::RequestId::fresh().to_string();
        let header =
            json!({"request_id": id, "namespace": namespace, "name": "ui", "verb": "VERB_CREATE"});
        let body = json!({"whole": {"header": header, "texts": texts}});
        let response = self.post("/ui/call/anneal.v1.Stacks/Submit", "x-ndjson", &body);
        if response.contains(r#"{"end":{"code":0"#) {
            return Ok(());
        }
        assert_contains(&response, "policy_violation");
        Err(response)
    }

    /// Sets the namespace policy that forbids `case`, runs `submit`, and asserts that no provider
    /// was called and no stack was created. Then sets the policy that allows `case`.
    fn while_forbidden(&self, namespace: &str, case: Case, submit: impl FnOnce()) {
        let (project, (_, forbidding, allowing, _)) = (&self.project, case);
        let set = format!("namespace set {namespace}");
        run(project, &format!("{set} --preset restricted {forbidding}"));
        project.take_calls();
        let requests = self.openstack.journal().len();
        submit();
        assert_eq!(project.take_calls(), [].into(), "{case:?}");
        assert_eq!(self.openstack.journal().len(), requests, "{case:?}");
        let usage = query(project, &format!("namespace show {namespace}"));
        assert_eq!(usage["stacks"], 0, "{case:?}");
        run(project, &format!("{set} {allowing}"));
    }
}

#[test]
fn every_rule_applies_to_templates_from_grpc_heat_and_the_ui() {
    let site = Site::start();
    let invoice = Step::new(|_: Context, _: Value| async { Ok(json!({"number": 7})) });
    let worker = Worker::named("billing").step("shop::Invoice", invoice);
    let _worker = site.runtime.block_on(worker.serve(&site.client)).unwrap();
    for (index, case @ (rule, _, _, body)) in TEMPLATES.into_iter().enumerate() {
        let namespace = format!("team-{index}");
        let source = template(body)
            .replace("@KEYSTONE@", &site.openstack.auth_url())
            .replace("@ENDPOINT@", site.project.cloud.endpoint());
        site.while_forbidden(&namespace, case, || {
            for (_, submit) in ENTRY_POINTS {
                let error = submit(&site, &namespace, &source).expect_err(body);
                assert_contains(&error, &format!("(rule `{rule}`)"));
            }
        });
        for (name, submit) in ENTRY_POINTS {
            submit(&site, &namespace, &source.replace("@NAME@", name)).expect(body);
            let show = format!("stack show {name} --namespace {namespace}");
            wait_for_output(&site.project, &show, "converged");
        }
        // Switch back to the restrictive policy to stop background drift checks of the new stacks.
        // Drift checks call providers, and the next test case asserts that no provider is called.
        let freeze = format!("namespace set {namespace} --preset restricted");
        run(&site.project, &freeze);
    }
}

/// The `--pool` and `--user` policy rules restrict where, and as which user, actions run. Unlike
/// most rules, they do not reject a stack on submission. Instead, the stack's actions wait until
/// they can run as required.
#[test]
fn pool_and_user_apply_to_templates_from_grpc_heat_and_the_ui() {
    let site = Site::start();
    let invoice = Step::new(|_: Context, _: Value| async { Ok(json!({"number": 7})) });
    let worker = Worker::named("billing")
        .label("pool", "green")
        .step("shop::Invoice", invoice);
    let _worker = site.runtime.block_on(worker.serve(&site.client)).unwrap();
    let invoice = "resources: {a: {type: 'shop::Invoice'}}";
    let cases = [
        ("--pool red", COMMAND, "explain", "pool=red"),
        ("--pool blue", COMMAND, "show", "converged"),
        ("--pool blue", invoice, "explain", "pool=blue"),
        ("--pool green", invoice, "show", "converged"),
        (
            "--user no-such-account",
            COMMAND,
            "explain",
            "cannot run as the user",
        ),
    ];
    for (index, (flags, body, verb, expected)) in cases.into_iter().enumerate() {
        let namespace = format!("team-{index}");
        run(&site.project, &format!("namespace set {namespace} {flags}"));
        for (name, submit) in ENTRY_POINTS {
            submit(&site, &namespace, &template(body)).expect(body);
            let show = format!("stack {verb} {name} --namespace {namespace}");
            wait_for_output(&site.project, &show, expected);
        }
    }
}

#[test]
fn every_rule_applies_to_terraform_configurations() {
    let site = Site::start();
    let project = &site.project;
    let state = r#"{"version": 4, "serial": 1, "lineage": "a", "outputs": {}, "resources": []}"#;
    project.write("../other.tfstate", state);
    let state = project.path("../other.tfstate").display().to_string();
    for (index, case @ (rule, _, _, source)) in CONFIGURATIONS.into_iter().enumerate() {
        let namespace = format!("team-{index}");
        let provider = source.find("rehearsal").map_or("", |_| PROVIDER);
        let source = format!("{provider}{}\n", source.replace("@STATE@", &state));
        project.write("main.tf", &source);
        let apply = format!("apply --yes --namespace {namespace}");
        site.while_forbidden(&namespace, case, || {
            assert_forbidden(project, &format!("plan --namespace {namespace}"), rule);
            assert_forbidden(project, &apply, rule);
        });
        run(project, &apply);
        let freeze = format!("namespace set {namespace} --preset restricted");
        let warnings = run(project, &freeze);
        if matches!(rule, "providers" | "provisioners") {
            assert_contains(&warnings, "stack app is frozen");
        }
    }
    assert_forbidden(project, "destroy --yes --namespace team-0", "providers");
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn template_cannot_reach_a_forbidden_provider_indirectly() {
    let site = Site::start();
    let project = &site.project;
    run(
        project,
        "namespace set default --allow-provider hashicorp/*",
    );
    let constraint = format!(
        "providers: {{os: {{source: openstack, config: {{cloud: site}}}}}}
parameters: {{size: {{type: string, default: a, constraints: [{{custom_constraint: nova.flavor}}]}}}}
{PAIR}"
    );
    project.write("constraint.yaml", &template(&constraint));
    let output = submit(project, "a -f constraint.yaml");
    assert_contains(&output, "no provider supports these constraints");
    assert!(site.openstack.journal().is_empty());

    for key in ["$program", "$computed"] {
        let body = format!(
            "parameters: {{c: {{type: json, hidden: true, default: {{{key}: a}}}}}}
providers: {{r: {{source: registry.opentofu.org/hashicorp/rehearsal, config: {{get_param: c}}}}}}\n{PAIR}"
        );
        project.write("key.yaml", &template(&body));
        let error = project.fails(&["up", "b", "-f", "key.yaml"]);
        assert_contains(&error, "is reserved");
    }
}
