//! Tests for projects with several users, some of whom leave or are programs.

use std::{fs, path::Path, time::Duration};

use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_test_harness::{TEST_TIMEOUT, eventually};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{KeystoneUser, NETWORK, networks, start_cloud, start_cluster};

const KEY_PAIR: &str = "  key: { type: OS::Nova::KeyPair, properties: { name: KEY } }\n";

impl KeystoneUser {
    /// Creates a stack, waits for it, and returns its path.
    fn created(&self, name: &str, template: &str) -> String {
        let (status, body) = self.create(name, template);
        assert_eq!(status, StatusCode::CREATED, "{body}");
        self.wait_for(name, "CREATE_COMPLETE");
        format!("/stacks/{name}/{}", body["stack"]["id"].as_str().unwrap())
    }

    fn update(&self, path: &str, template: &str) {
        let (status, body) = self.call(Method::PUT, path, json!({ "template": template }));
        assert_eq!(status, StatusCode::ACCEPTED, "{body}");
        self.wait_for(&path["/stacks/".len()..], "UPDATE_COMPLETE");
    }

    /// Checks a stack, and returns its status and status reason.
    fn check(&self, path: &str) -> (String, String) {
        let actions = format!("{path}/actions");
        let (status, body) = self.call(Method::POST, &actions, json!({ "check": null }));
        assert_eq!(status, StatusCode::OK, "{body}");
        self.outcome(&path["/stacks/".len()..])
    }

    /// Waits until a stack's action ends, and returns its status and status reason.
    fn outcome(&self, name: &str) -> (String, String) {
        eventually(name, TEST_TIMEOUT, || {
            let state = self.state(name);
            let has_ended = !state.0.ends_with("IN_PROGRESS");
            has_ended.then(|| state.clone()).ok_or(state.0)
        })
    }

    fn delete(&self, path: &str) {
        let (status, body) = self.call(Method::DELETE, path, Value::Null);
        assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
        self.wait_for(&path["/stacks/".len()..], "DELETE_COMPLETE");
    }

    /// Sends a request to a service of the cloud. Returns the issued token, if any, and the body.
    fn cloud_call(
        &self,
        cloud: &FakeOpenStack,
        method: Method,
        path: &str,
        body: Value,
    ) -> (String, Value) {
        let url = cloud.auth_url().replace("/identity/v3", path);
        let request = self
            .http
            .request(method, url)
            .header("X-Auth-Token", &self.token);
        let request = request.header("X-Subject-Token", &self.token);
        self.runtime.block_on(async {
            let response = request.body(body.to_string()).send().await.unwrap();
            assert!(response.status().is_success(), "{response:?}");
            let token = response.headers().get("x-subject-token");
            let token = token.map(|token| token.to_str().unwrap().to_owned());
            let body = serde_json::from_str(&response.text().await.unwrap());
            (token.unwrap_or_default(), body.unwrap_or_default())
        })
    }

    /// Logs in with another identity or scope.
    fn with_login(&self, cloud: &FakeOpenStack, auth: Value) -> Self {
        let body = json!({ "auth": auth });
        let (token, _) = self.cloud_call(cloud, Method::POST, "/identity/v3/auth/tokens", body);
        Self {
            token,
            project: self.project.clone(),
            ..Self::log_in(cloud, "admin", &self.member)
        }
    }

    fn colleague(&self, cloud: &FakeOpenStack, name: &str) -> Self {
        let user = json!({ "name": name, "password": "secret" });
        let identity = json!({ "methods": ["password"], "password": { "user": user } });
        self.with_login(cloud, json!({ "identity": identity }))
    }

    fn with_application_credential(&self, cloud: &FakeOpenStack) -> Self {
        let (_, own) = self.cloud_call(cloud, Method::GET, "/identity/v3/auth/tokens", Value::Null);
        let user = own["token"]["user"]["id"].as_str().unwrap();
        let path = format!("/identity/v3/users/{user}/application_credentials");
        let body = json!({ "application_credential": { "name": "robot" } });
        let (_, created) = self.cloud_call(cloud, Method::POST, &path, body);
        let mut identity = created;
        identity["methods"] = json!(["application_credential"]);
        self.with_login(cloud, json!({ "identity": identity }))
    }
}

fn network(name: &str) -> String {
    NETWORK.replace("NAME", name)
}

/// Returns whether any file at or below `path` contains `text`.
fn is_on_disk(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => (entries.flatten()).any(|entry| is_on_disk(&entry.path(), text)),
        Err(_) => {
            path.is_file()
                && String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text)
        }
    }
}

fn key_pairs(cloud: &FakeOpenStack) -> usize {
    cloud.inventory()["keypairs"].as_array().unwrap().len()
}

#[test]
fn stack_is_checked_and_deleted_with_the_callers_credentials() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    cloud.add_project_member("ann");
    let ann = demo.colleague(&cloud, "ann");
    let with_key = |name: &str| network(name) + &KEY_PAIR.replace("KEY", name);
    let [shared, left, foreign] =
        ["shared", "left", "foreign"].map(|name| ann.created(name, &with_key(name)));
    let kept = ann.created("kept", &network("kept"));
    let hidden = "heat_template_version: 2021-04-16\nresources:\n  \
        first: { type: OS::Swift::Container }\n  second: { type: OS::Swift::Container }\n";
    let hidden = ann.created("hidden", hidden);

    // Only its owner's trust reaches a key pair.
    demo.update(
        &shared,
        &with_key("shared").replace("name: shared } }\n  key", "name: new } }\n  key"),
    );
    demo.delete(&shared);
    assert_eq!(key_pairs(&cloud), 2);

    cloud.set_user_enabled("ann", false);
    assert_eq!(demo.check(&left).0, "CHECK_COMPLETE");
    assert_eq!(demo.check(&kept).0, "CHECK_COMPLETE");
    let report = ["stack", "check", "kept", "--namespace", &demo.project];
    let unchecked = cluster.anneal().run(&report);
    assert!(
        format!("{unchecked:?}").contains("lost a role"),
        "the check's credentials were kept: {unchecked:?}"
    );
    cloud.fault(Fault::on("network", "DELETE", "/networks/").refused(403));
    demo.call(Method::DELETE, &left, Value::Null);
    demo.wait_for("left", "DELETE_FAILED");
    let listed = demo.call(Method::GET, "/stacks?name=left", Value::Null).1;
    let reason = listed["stacks"][0]["stack_status_reason"].to_string();
    assert!(reason.contains("403"), "{reason}");
    cloud.clear_faults();
    demo.delete(&left);

    let mut admin = KeystoneUser::log_in(&cloud, "admin", &demo.member);
    admin.project = demo.project.clone();
    admin.delete(&foreign);

    // Swift hides containers from an administrator, who must not forget them by accident.
    admin.call(Method::DELETE, &hidden, Value::Null);
    admin.wait_for("hidden", "DELETE_FAILED");
    let reason = admin.state("hidden").1;
    assert!(reason.contains("openstack stack abandon"), "{reason}");
    let abandon = ["resource", "resolve", "hidden", "first", "--absent"];
    let abandon = [&abandon[..], &["--namespace", &demo.project]].concat();
    eventually("the container is abandoned", TEST_TIMEOUT, || {
        let resolved = cluster.anneal().run(&abandon);
        (resolved.code == 0).then_some(()).ok_or(resolved.err)
    });
    demo.delete(&hidden);
    assert_eq!(cloud.inventory()["containers"].as_array().unwrap().len(), 1);
    assert!(networks(&cloud, "left").is_empty() && networks(&cloud, "foreign").is_empty());
    assert_eq!(
        key_pairs(&cloud),
        1,
        "only the pair that nobody could reach remains"
    );

    // A rejected trust is paused only briefly, unlike a rejected password.
    cloud.set_user_enabled("ann", true);
    eventually("the trust works again", Duration::from_secs(30), || {
        let checked = cluster.anneal().run(&report);
        (checked.code == 0).then_some(()).ok_or(checked.err)
    });
}

#[test]
fn trusts_and_application_credentials_change_stacks_without_gaining_roles() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let path = demo.created("s", &network("first"));
    cloud.add_project_member("ann");
    let robot = demo
        .colleague(&cloud, "ann")
        .with_application_credential(&cloud);

    let (status, body) = robot.create("other", &network("other"));
    assert_eq!(status, StatusCode::FORBIDDEN, "{body}");
    let validated = robot.call(
        Method::POST,
        "/validate",
        json!({ "template": network("v") }),
    );
    assert_eq!(validated.0, StatusCode::OK, "{validated:?}");
    robot.update(
        &path,
        &(network("second") + &KEY_PAIR.replace("KEY", "robot")),
    );
    let pair = cloud.inventory()["keypairs"][0].clone();
    assert_ne!(
        pair["user_id"],
        cloud.inventory()["trusts"][0]["trustor_user_id"],
        "{pair}"
    );
    // Removing a provider retains its credentials, which include the token.
    let provider = "providers: { old: { source: openstack, config: { interface: public } } }\n";
    robot.update(&path, &(network("second") + provider));
    robot.update(&path, &network("second"));
    let export = [
        "stack",
        "export",
        "s",
        "--show-secrets",
        "--namespace",
        &demo.project,
    ];
    assert!(!cluster.anneal().ok(&export).out.contains("delegated"));
    assert!(is_on_disk(cluster.dir(), "second"));
    assert!(!is_on_disk(cluster.dir(), &robot.token));

    // The stack's trust takes over when the token is gone.
    cloud.expire_tokens();
    eventually("a check through the trust", TEST_TIMEOUT, || {
        let checked =
            (cluster.anneal()).run(&["stack", "check", "s", "--namespace", &demo.project]);
        (checked.code == 0).then_some(()).ok_or(checked.err)
    });

    let demo = KeystoneUser::log_in(&cloud, "demo", &demo.member);
    let service = json!({ "name": "admin", "password": "secret" });
    let auth = json!({
        "identity": { "methods": ["password"], "password": { "user": service } },
        "scope": { "OS-TRUST:trust": { "id": cloud.inventory()["trusts"][0]["id"] } },
    });
    let trustee = demo.with_login(&cloud, auth);
    trustee.update(&path, &network("third"));
    assert_eq!(networks(&cloud, "third").len(), 1);
    trustee.delete(&path);
}

#[test]
fn heat_stacks_report_drift_unless_configured_and_a_check_never_repairs() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let anneal = cluster.anneal();
    let reports = demo.created("reports", &network("reports"));
    assert_eq!(
        anneal.ok(&["cluster", "settings"]).out,
        "heat-drift: report\n"
    );
    anneal.ok(&["cluster", "settings", "--heat-drift", "heal"]);
    let heals = demo.created("heals", &network("heals"));
    demo.update(&reports, &(network("reports") + "description: changed\n"));

    for (name, path) in [("reports", &reports), ("heals", &heals)] {
        let object = format!("/network/v2.0/networks/{}", networks(&cloud, name)[0].0);
        demo.cloud_call(
            &cloud,
            Method::PUT,
            &object,
            json!({ "network": { "name": "by hand" } }),
        );
        let failed = (
            "CHECK_FAILED".to_owned(),
            "Resource CHECK failed: net has drifted".to_owned(),
        );
        assert_eq!(demo.check(path), failed);
        // A repair would have finished or been skipped by the end of a second check.
        assert_eq!(demo.check(path), failed);
        anneal.run(&["stack", "check", name, "--namespace", &demo.project]);
    }
    eventually("the repair", TEST_TIMEOUT, || {
        (networks(&cloud, "heals").len() == 1)
            .then_some(())
            .ok_or(String::new())
    });
    assert!(networks(&cloud, "reports").is_empty());

    let patch = |body: Value| {
        let (status, body) = demo.call(Method::PATCH, &reports, body);
        assert_eq!(status, StatusCode::ACCEPTED, "{body}");
        demo.wait_for("reports", "UPDATE_COMPLETE");
        networks(&cloud, "reports").pop().map(|(id, _)| id)
    };
    assert_eq!(patch(json!({})), None);
    let repaired = patch(json!({ "converge": true })).expect("the name is repaired");

    // The update after a check recreates a missing object.
    let object = format!("/network/v2.0/networks/{repaired}");
    demo.cloud_call(&cloud, Method::DELETE, &object, Value::Null);
    assert_eq!(demo.check(&reports).0, "CHECK_FAILED");
    patch(json!({})).expect("the network is recreated");
}

#[test]
fn update_after_a_check_replaces_an_object_that_still_has_an_error_status() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let path = demo.created("shop", &network("shop"));
    let id = || networks(&cloud, "shop")[0].0.clone();
    let original = id();
    let fail_check = || {
        let failed = json!({ "network": { "id": original, "name": "shop", "status": "ERROR" } });
        cloud.fault(Fault::on("network", "GET", &original).responds(200, failed));
        let (_, reason) = demo.check(&path);
        assert!(reason.contains("has status \"ERROR\""), "{reason}");
    };

    // A rejected update must not condemn an object that recovers.
    fail_check();
    let (status, body) = demo.call(Method::PUT, &path, json!({ "template": "resources: 1" }));
    assert_eq!(status, StatusCode::BAD_REQUEST, "{body}");
    cloud.clear_faults();
    demo.update(&path, &network("shop"));
    assert_eq!(id(), original);

    fail_check();
    let (status, body) = demo.call(Method::PATCH, &path, json!({}));
    assert_eq!(status, StatusCode::ACCEPTED, "{body}");
    cloud.clear_faults();
    demo.wait_for("shop", "UPDATE_COMPLETE");
    assert_eq!(networks(&cloud, "shop").len(), 1);
    assert_ne!(id(), original);
}

#[test]
fn marked_server_is_replaced_create_first_if_the_update_can_roll_back() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let template = "heat_template_version: 2021-04-16
resources:
  web:
    type: OS::Nova::Server
    properties: { image: tiny, flavor: m1.nano, networks: [{ network: private }] }
";
    let path = demo.created("shop", template);
    demo.call(
        Method::PATCH,
        &format!("{path}/resources/web"),
        json!({ "mark_unhealthy": true }),
    );
    demo.call(Method::PATCH, &path, json!({ "disable_rollback": false }));
    demo.wait_for("shop", "UPDATE_COMPLETE");
    let mut requests = cloud.journal();
    requests.retain(|request| request.service == "compute" && request.method != "GET");
    let methods = Vec::from_iter(requests.iter().map(|request| &*request.method));
    assert_eq!(methods, ["POST", "POST", "DELETE"]);
}

#[test]
fn ids_attributes_and_addresses_are_those_of_heat() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let template = "heat_template_version: 2021-04-16
resources:
  port: { type: OS::Neutron::Port, properties: { network: private, name: { get_param: OS::stack_id } } }
  router: { type: OS::Neutron::Router, properties: { external_gateway_info: { network: public } } }
  uplink:
    type: OS::Neutron::RouterInterface
    properties: { router: { get_resource: router }, subnet: { get_attr: [port, fixed_ips, 0, subnet_id] } }
  server:
    type: OS::Nova::Server
    properties: { image: tiny, flavor: m1.nano, networks: [{ port: { get_resource: port } }] }
  ip:
    type: OS::Neutron::FloatingIP
    depends_on: [server, uplink]
    properties: { floating_network: public, port_id: { get_resource: port } }
  group:
    type: OS::Heat::ResourceGroup
    properties: { count: 2, resource_def: { type: member.yaml } }
outputs:
  a_members: { value: { get_attr: [group, id] } }
  b_floating: { value: { get_attr: [ip, floating_ip_address] } }
  c_listed: { value: { get_attr: [server, networks, private, 1] } }
  d_detailed: { value: { get_attr: [server, addresses, private, 1, addr] } }
";
    let member = "heat_template_version: 2021-04-16
resources: { none: { type: OS::Heat::None } }
outputs: { id: { value: { get_param: OS::stack_id } } }
";
    let body =
        json!({ "stack_name": "s", "template": template, "files": { "member.yaml": member } });
    let (status, body) = demo.call(Method::POST, "/stacks", body);
    assert_eq!(status, StatusCode::CREATED, "{body}");
    demo.wait_for("s", "CREATE_COMPLETE");
    let get = |path: &str| demo.call(Method::GET, path, Value::Null).1;
    let stack = get("/stacks/s")["stack"].take();
    let output = |index: usize| &stack["outputs"][index]["output_value"];
    for number in 0..2 {
        let nested = get(&format!("/stacks/{}", output(0)[number].as_str().unwrap()));
        let name = nested["stack"]["stack_name"].to_string();
        assert!(name.contains(&format!("-{number}-")), "{nested}");
        assert_eq!(nested["stack"]["id"], output(0)[number]);
    }
    assert!(output(1).is_string());
    assert_eq!((output(2), output(3)), (output(1), output(1)));
    let port = get("/stacks/s/resources/port")["resource"].take();
    assert_eq!(port["attributes"]["id"], port["physical_resource_id"]);
    assert_eq!(port["attributes"]["name"], stack["id"]);
}

#[test]
fn member_cannot_roll_back_with_an_administrators_trust() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let path = demo.created("s", &network("first"));
    let user = json!({ "name": "admin", "password": "secret" });
    let admin = demo.with_login(
        &cloud,
        json!({
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": { "id": demo.project } },
        }),
    );
    admin.update(&path, &network("second"));
    let token = vec![("ANNEAL_TOKEN".to_owned(), demo.token.clone())];
    let anneal = cluster.anneal().with_variables(token);
    let rollback = [
        "stack",
        "rollback",
        "s",
        "--to",
        "1",
        "--yes",
        "--namespace",
        &demo.project,
    ];
    let refused = anneal.run(&rollback);
    assert!(refused.err.contains("you lack some of them"), "{refused:?}");
    demo.update(&path, &network("third"));
    anneal.ok(&rollback);
}

#[test]
fn deleted_trust_fails_only_its_own_stack_until_an_update() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let demo = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let template = "heat_template_version: 2021-04-16
resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 0
      max_size: 1
      resource: { type: OS::Neutron::Net, properties: { name: member } }
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: { get_resource: group }
      adjustment_type: exact_capacity
      scaling_adjustment: 1
";
    let path = demo.created("s", template);
    let trust = cloud.inventory()["trusts"][0]["id"].take();
    let other = demo.created("other", template);
    let trust = format!("/identity/v3/OS-TRUST/trusts/{}", trust.as_str().unwrap());
    demo.cloud_call(&cloud, Method::DELETE, &trust, Value::Null);
    cloud.expire_tokens();

    let demo = KeystoneUser::log_in(&cloud, "demo", &demo.member);
    let signal = format!("{path}/resources/grow/signal");
    assert_eq!(
        demo.call(Method::POST, &signal, json!({})).0,
        StatusCode::OK
    );
    demo.wait_for("s", "UPDATE_FAILED");
    let reason = demo.state("s").1;
    assert!(reason.contains("the trust was deleted"), "{reason}");
    demo.update(&path, template);
    assert_eq!(networks(&cloud, "member").len(), 1);

    // The trusts of all users who have updated a stack are deleted with the stack.
    cloud.add_project_member("ann");
    demo.colleague(&cloud, "ann").update(&path, template);
    demo.delete(&path);
    eventually("only the other stack has a trust", TEST_TIMEOUT, || {
        let trusts = cloud.inventory()["trusts"].take();
        let is_single = trusts.to_string().matches("anneal_stack").count() == 1;
        is_single.then_some(()).ok_or_else(|| trusts.to_string())
    });
    demo.call(
        Method::POST,
        &format!("{other}/resources/grow/signal"),
        json!({}),
    );
    eventually("the other stack scales", TEST_TIMEOUT, || {
        let has_scaled = networks(&cloud, "member").len() == 1;
        has_scaled
            .then_some(())
            .ok_or_else(|| demo.state("other").1)
    });
}
