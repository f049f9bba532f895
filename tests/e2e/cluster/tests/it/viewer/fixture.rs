//! Test fixture with a member whose stacks contain every kind of secret.

use std::fs;

use anneal_client::{Client, NewToken, RequestId, v1};
use anneal_test_harness::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The main stack, which holds most of the secrets. It has two revisions and a snapshot of the
/// first.
pub(super) const STACK: &str = "vault";
/// A stack in CloudFormation's format.
pub(super) const CFN_STACK: &str = "legacy";
/// A stack that failed and was then deleted.
pub(super) const DELETED_STACK: &str = "deleted";
/// The server that software is deployed to.
pub(super) const SERVER: &str = "PUBLIC-server";
/// Resource name prefixes that identify the nested stacks of [`STACK`].
pub(super) const NESTED: [&str; 4] = ["nested/", "conditional/", "inline/", "group/"];

/// Names of the secrets that the test supplies. Each secret's value is `PLANTED-` followed by its
/// name.
const PLANTED: [&str; 15] = [
    "old-parameter",
    "new-parameter",
    "default",
    "top-parameter-default",
    "nested-default",
    "old-nested-parameter-default",
    "new-nested-parameter-default",
    "nested-literal",
    "member-literal",
    "inline-default",
    "excluded-default",
    "provider-password",
    "header-literal",
    "header-file",
    "no-echo",
];

/// Non-secret values that a viewer must still see. These catch redaction that masks too much.
pub(super) const PUBLIC: [&str; 8] = [
    "PUBLIC-parameter",
    "PUBLIC-parameter-default",
    "PUBLIC-output",
    "PUBLIC-log",
    "PUBLIC-failure",
    "PUBLIC-file",
    "PUBLIC-id",
    SERVER,
];

const TEMPLATE: &str = r#"
heat_template_version: 2021-04-16
parameters:
  password: {type: string, hidden: true}
  fallback: {type: string, hidden: true, default: PLANTED-default}
  shared: {type: string, hidden: true}
  salt: {type: string, default: PUBLIC-parameter}
resources:
  random: {type: OS::Heat::RandomString}
  rotated: {type: OS::Heat::RandomString, properties: {salt: {get_param: salt}}}
  handle: {type: OS::Heat::WaitConditionHandle}
  url_handle: {type: AWS::CloudFormation::WaitConditionHandle}
  wait: {type: OS::Heat::WaitCondition, properties: {handle: {get_resource: handle}, timeout: 3000}}
  plain: {type: Anneal::Command, properties: {create: 'echo {\"id\": \"PUBLIC-id\"}'}}
  page: {type: OS::Heat::Value, properties: {value: {get_file: page.txt}}}
  copies:
    type: OS::Heat::Value
    properties: {value: [{get_param: password}, {get_param: fallback}, {get_param: shared}]}
  secret_id:
    type: Anneal::Command
    properties: {create: 'echo {\"id\": \"id-$P\"}', environment: {P: {get_param: password}}}
  secret_path:
    type: Anneal::File
    properties: {path: {list_join: ['-', [HOME/file, {get_attr: [rotated, value]}]]}, content: {get_param: password}}
  reader:
    type: Anneal::Command
    depends_on: secret_path
    properties: {create: 'echo {\"content\": \"$(cat HOME/file-*)\"}'}
  printer:
    type: Anneal::Command
    properties:
      create: &print 'echo PUBLIC-log $P $R'
      update: *print
      environment: {P: {get_param: password}, R: {get_attr: [random, value]}}
  rotated_printer:
    type: Anneal::Command
    properties: {create: 'echo $R', update: 'echo $R', environment: {R: {get_attr: [rotated, value]}}}
  http:
    type: Anneal::Http
    condition: false
    properties:
      url: http://127.0.0.1
      headers: {Authorization: PLANTED-header-literal, X-Key: {get_file: key.txt}}
      read: {path: /}
  config: {type: OS::Heat::SoftwareConfig, properties: {config: {get_param: password}}}
  deployment:
    type: OS::Heat::SoftwareDeployment
    properties: {server: PUBLIC-server, config: {get_resource: config}, signal_transport: NO_SIGNAL}
  nested: {type: nested.yaml, properties: {literal: PLANTED-nested-literal}}
  conditional: {type: conditional.yaml, properties: {password: {get_attr: [random, value]}}}
  excluded: {type: excluded.yaml, condition: false}
  group:
    type: OS::Heat::ResourceGroup
    properties: {resource_def: {type: excluded.yaml, properties: {key: PLANTED-member-literal}}}
  inline:
    type: OS::Heat::Stack
    properties:
      template: |
        heat_template_version: 2021-04-16
        parameters: {pin: {type: string, hidden: true, default: PLANTED-inline-default}}
        resources: {copy: {type: OS::Heat::Value, properties: {value: {get_param: pin}}}}
outputs:
  mixed: {value: {public: PUBLIC-output, random: {get_attr: [random, value]}, password: {get_param: password}}}
  signal: {value: [{get_attr: [handle, curl_cli]}, {get_resource: url_handle}]}
  read: {value: {get_attr: [reader, content]}}
  nested: {value: [{get_attr: [nested, id]}, {get_attr: [conditional, copy]}]}
"#;

/// A nested template that embeds secrets in scripts. Tests the redaction of a secret that is only
/// part of a sensitive property's value.
const NESTED_TEMPLATE: &str = r#"
heat_template_version: 2021-04-16
parameters:
  own: {type: string, hidden: true, default: PLANTED-nested-default}
  inherited: {type: string, hidden: true, default: unset}
  literal: {type: string, hidden: true}
  colour: {type: string, default: grey}
resources:
  printer:
    type: Anneal::Command
    properties:
      create: &print
        str_replace:
          template: 'echo OWN INHERITED LITERAL; echo {\"id\": \"$$-OWN\", \"copy\": \"INHERITED\"}'
          params: &secrets {OWN: {get_param: own}, INHERITED: {get_param: inherited}, LITERAL: {get_param: literal}}
      update: *print
  failing:
    type: Anneal::Command
    properties:
      create: {str_replace: {template: 'echo PUBLIC-failure OWN INHERITED LITERAL >&2; exit 1', params: *secrets}}
      read: exit 1
outputs:
  id: {value: {get_attr: [printer, id]}}
"#;

const CONDITIONAL_TEMPLATE: &str = "
heat_template_version: 2021-04-16
parameters: {password: {type: string}}
conditions: {is_set: {not: {equals: [{get_param: password}, '']}}}
resources: {copy: {type: OS::Heat::Value, condition: is_set, properties: {value: {get_param: password}}}}
outputs: {copy: {value: {get_attr: [copy, value]}}}
";

const EXCLUDED_TEMPLATE: &str = "
heat_template_version: 2021-04-16
parameters: {key: {type: string, hidden: true, default: PLANTED-excluded-default}}
resources: {copy: {type: OS::Heat::Value, properties: {value: {get_param: key}}}}
";

const FAILING_TEMPLATE: &str = "
heat_template_version: 2021-04-16
resources: {nested: {type: nested.yaml, properties: {literal: PLANTED-nested-literal}}}
";

const CFN_TEMPLATE: &str = "
HeatTemplateFormatVersion: '2012-12-12'
Parameters: {Key: {Type: String, NoEcho: 'true', Default: PLANTED-no-echo}}
Resources: {Copy: {Type: OS::Heat::TestResource, Properties: {value: {Ref: Key}}}}
Outputs: {Copy: {Value: {'Fn::GetAtt': [Copy, output]}}}
";

const ENVIRONMENT: &str = "
parameters: {password: PLANTED-AGE-parameter}
parameter_defaults:
  shared: PLANTED-top-parameter-default
  inherited: PLANTED-AGE-nested-parameter-default
  colour: PUBLIC-parameter-default
providers: {cloud: {source: openstack, config: {password: PLANTED-provider-password}}}
";

pub(super) struct Fixture {
    member: MemberProcess,
    home: TempDir,
    http: reqwest::Client,
    /// Access token for a user with the viewer role. The user is also an operator in a different
    /// namespace.
    pub(super) viewer: String,
    pub(super) operator: String,
    /// Every secret, as a `(kind, value)` pair.
    pub(super) secrets: Vec<(String, String)>,
    /// The resources of [`STACK`].
    pub(super) resources: Vec<String>,
    pub(super) deleted_stack_id: u64,
    /// The id of a pending review. If approved and applied, its plan would change the secrets of
    /// [`STACK`] back to their earlier values.
    pub(super) review_id: String,
}

impl Fixture {
    /// Starts a member without stacks.
    pub(super) async fn empty() -> Self {
        let home = TempDir::with_prefix("anneal-test-").expect("a directory");
        let host_dir = home.path().join("host").display().to_string();
        let member = MemberProcess::start(Launch {
            variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
            ..Launch::new(home.path().join("member"))
        });
        let client = Client::connect(member.address()).expect("an address");
        let create_token = async |name: &str, grants: &[(&str, &str)]| {
            let grants = grants.iter().map(|(role, namespace)| v1::Grant {
                role: (*role).to_owned(),
                namespace: Some((*namespace).to_owned()),
            });
            let (request, token) = (RequestId::fresh(), NewToken::generate());
            let created = client.create_token(&request, &token, name, grants.collect(), None);
            created.await.expect("a token");
            token.text().to_owned()
        };
        Self {
            viewer: create_token("viewer", &[("viewer", "default"), ("operator", "other")]).await,
            operator: create_token("operator", &[("operator", "default")]).await,
            member,
            home,
            http: anneal_test_harness::http_client(),
            secrets: Vec::new(),
            resources: Vec::new(),
            deleted_stack_id: 0,
            review_id: String::new(),
        }
    }

    pub(super) async fn plant() -> Self {
        let mut fixture = Self::empty().await;
        for (name, text) in [
            ("vault.yaml", TEMPLATE),
            ("nested.yaml", NESTED_TEMPLATE),
            ("conditional.yaml", CONDITIONAL_TEMPLATE),
            ("excluded.yaml", EXCLUDED_TEMPLATE),
            ("failing.yaml", FAILING_TEMPLATE),
            ("legacy.yaml", CFN_TEMPLATE),
            ("old.yaml", &ENVIRONMENT.replace("AGE", "old")),
            ("new.yaml", &ENVIRONMENT.replace("AGE", "new")),
            (
                "defaults.yaml",
                "parameter_defaults: {inherited: PLANTED-default, colour: red}",
            ),
            ("key.txt", "PLANTED-header-file\n"),
            ("page.txt", "PUBLIC-file\n"),
        ] {
            fixture.write(name, text);
        }
        let planted = PLANTED.map(|name| (name.to_owned(), format!("PLANTED-{name}")));
        fixture.secrets.extend(planted);
        fixture.plant_other_stacks();
        fixture.plant_main_stack();
        fixture.deploy_secret_config().await;
        let plan = ["plan", "vault.yaml", "-e", "old.yaml", "--request-review"];
        let review = fixture.cli().json(&plan).expect("a review");
        fixture.review_id = review["id"].as_str().expect("an id").to_owned();
        fixture
    }

    fn plant_other_stacks(&mut self) {
        self.run("up legacy -f legacy.yaml --wait");
        self.submit("deleted -f failing.yaml -e defaults.yaml");
        self.wait_for_resources(DELETED_STACK, "nested/printer");
        let stack = self.cli().json(&["stack", "show", DELETED_STACK]);
        self.deleted_stack_id = stack.expect("a stack")["id"].as_u64().expect("an id");
        self.run("stack delete deleted --wait");
    }

    fn plant_main_stack(&mut self) {
        self.submit("vault -f vault.yaml -e old.yaml");
        self.wait_for_resources(STACK, "conditional/copy");
        self.note_generated("rotated", "value");
        self.run("stack snapshot take vault");
        self.submit("vault -f vault.yaml -e new.yaml -p salt=PUBLIC-parameter-2");
        // Check that the `id` and `reason` fields of a signal are redacted too. The server that
        // sends a signal could put a secret in any field.
        let secret = "PLANTED-new-parameter";
        let reason = format!("{secret} {}", self.attribute("handle", "token"));
        let signal = json!({ "id": secret, "status": "FAILURE", "reason": reason }).to_string();
        self.cli()
            .ok(&["resource", "signal", STACK, "handle", "--data", &signal]);
        eventually(
            "the signal has failed the wait condition",
            TEST_TIMEOUT,
            || {
                let wait = self.cli().json(&["resource", "show", STACK, "wait"])?;
                (wait["phase"] == "failed")
                    .then_some(())
                    .ok_or(wait.to_string())
            },
        );
        self.resources = self.wait_for_resources(STACK, "conditional/copy");
        for (resource, attribute) in [
            ("random", "value"),
            ("rotated", "value"),
            ("handle", "token"),
            ("url_handle", "token"),
            ("deployment", "signal_token"),
        ] {
            self.note_generated(resource, attribute);
        }
    }

    /// Creates a Heat software deployment from the software config that contains a secret, then
    /// updates the deployment without naming the config.
    ///
    /// Creating the deployment copies the config, including the secret, into a new stack.
    async fn deploy_secret_config(&self) {
        let call = async |method: &str, path: &str, body: Value| {
            let path = format!("/v1/default/{path}");
            let (status, response) = self.http(&self.operator, method, &path, &body).await;
            assert_eq!(status, 200, "{method} {path}: {response}");
            serde_json::from_str::<Value>(&response).expect("JSON")
        };
        let configs = call("GET", "software_configs", Value::Null).await;
        let body =
            json!({ "server_id": "other", "config_id": configs["software_configs"][0]["id"] });
        let created = call("POST", "software_deployments", body).await;
        let id = created["software_deployment"]["id"]
            .as_str()
            .expect("an id");
        let body = json!({ "input_values": { "size": "2" } });
        call("PUT", &format!("software_deployments/{id}"), body).await;
        anneal_test_harness::eventually_async(
            "the agent gets the input and the config",
            async || {
                let metadata =
                    call("GET", "software_deployments/metadata/other", Value::Null).await;
                let text = metadata.to_string();
                let is_complete =
                    text.contains("\"size\"") && text.contains("PLANTED-new-parameter");
                is_complete.then_some(()).ok_or(text)
            },
        )
        .await;
    }

    /// Waits until the resource `expected` exists and all resources have settled, except those
    /// designed to fail or block. Returns the names of all resources.
    fn wait_for_resources(&self, stack: &str, expected: &str) -> Vec<String> {
        eventually("the resources are at rest", TEST_TIMEOUT, || {
            let listing = self.cli().json(&["stack", "resources", stack])?;
            let resources = listing.as_array().into_iter().flatten();
            let name = |resource: &Value| resource["name"].as_str().unwrap_or_default().to_owned();
            let is_at_rest = |resource: &Value| match &*name(resource) {
                "nested/failing" => resource["reason"].to_string().contains("PUBLIC-failure"),
                "nested" | "wait" => true,
                _ => resource["phase"] == "settled",
            };
            let names: Vec<String> = resources.clone().map(name).collect();
            let pending: Vec<&Value> = resources.filter(|it| !is_at_rest(it)).collect();
            if pending.is_empty() && names.iter().any(|name| name == expected) {
                Ok(names)
            } else {
                Err(json!(pending).to_string())
            }
        })
    }

    fn note_generated(&mut self, resource: &str, attribute: &str) {
        let secret = self.attribute(resource, attribute);
        self.secrets
            .push((format!("{resource}.{attribute}"), secret));
    }

    pub(super) fn attribute(&self, resource: &str, attribute: &str) -> String {
        let shown = self
            .cli()
            .json(&["resource", "show", STACK, resource, "--show-secrets"]);
        let shown = shown.expect("a resource");
        let value = shown["attributes"][attribute].as_str();
        value
            .unwrap_or_else(|| panic!("no {attribute} in {shown}"))
            .to_owned()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        let text = text.replace("HOME", &self.home.path().display().to_string());
        fs::write(self.home.path().join(name), text).expect("a file");
    }

    /// Returns a CLI runner with administrator access.
    pub(super) fn cli(&self) -> Anneal {
        Anneal::against(self.member.address(), self.home.path())
    }

    /// Returns a CLI runner that authenticates with `token`.
    pub(super) fn cli_with(&self, token: &str) -> Anneal {
        self.cli()
            .with_variables(vec![("ANNEAL_TOKEN".to_owned(), token.to_owned())])
    }

    pub(super) fn log(&self) -> String {
        self.member.log()
    }

    pub(super) fn address(&self) -> &str {
        self.member.address()
    }

    fn run(&self, command: &str) {
        self.cli().ok(&command.split(' ').collect::<Vec<_>>());
    }

    fn submit(&self, arguments: &str) {
        self.cli().submit(&Vec::from_iter(arguments.split(' ')));
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.member.address())
    }

    /// Sends an HTTP request with an access token, and returns the status and the body.
    pub(super) async fn http(
        &self,
        token: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> (u16, String) {
        let method = method.parse().expect("an HTTP method");
        let request = self.http.request(method, self.url(path)).bearer_auth(token);
        let response = request
            .body(body.to_string())
            .send()
            .await
            .expect("a response");
        (
            response.status().as_u16(),
            response.text().await.expect("a body"),
        )
    }
}
