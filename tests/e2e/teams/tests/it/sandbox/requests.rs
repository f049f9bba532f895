//! Tests for requests that the member process itself sends on behalf of a namespace, such as
//! OpenStack API calls.

use anneal_test_harness::openstack::OpenStack;
use anneal_test_harness::{TEST_TIMEOUT, eventually};
use serde_json::json;
use tokio::runtime::Runtime;

use super::{SharedCluster, assert_contains, resource};

#[test]
fn member_does_not_trust_its_own_requests_for_a_namespace() {
    let shared = SharedCluster::start(1, Vec::new());
    shared.set_policy("red", &["--host-access", "deny"]);
    let url = format!("http://{}/v1/default/stacks", shared.cluster.endpoints());
    let list = resource("Anneal::Http", json!({ "url": url, "read": {} }));
    shared
        .up("default", "list", json!({ "list": list }))
        .unwrap();
    let health = json!({ "http": url, "timeout_seconds": 3 });
    let process = resource(
        "Anneal::Process",
        json!({ "command": "sleep 20", "health": health }),
    );
    let file = shared.template(
        "list",
        json!({ "resources": { "list": list, "process": process } }),
    );
    let anneal = shared.cluster.anneal();
    anneal.submit(&["list", "-f", &file, "--namespace", "red"]);
    for name in ["list", "process"] {
        eventually("the request is rejected", TEST_TIMEOUT, || {
            let shown = shared.run("red", &["resource", "show", "list", name])?;
            shown
                .contains("401 Unauthorized")
                .then_some(())
                .ok_or(shown)
        });
    }
    shared.run("red", &["destroy", "list", "--yes"]).unwrap();
}

#[test]
fn openstack_uses_the_secrets_of_the_namespace_instead_of_the_members_credentials() {
    let runtime = Runtime::new().unwrap();
    let [of_member, of_team] = [(); 2].map(|()| runtime.block_on(OpenStack::fake()).unwrap());
    let inventory = |cloud: &OpenStack| cloud.fake.as_ref().unwrap().inventory().to_string();
    let shared = SharedCluster::start(1, of_member.variables.clone());
    let network = |name| json!({ "net": resource("OS::Neutron::Net", json!({ "name": name })) });
    for team in ["red", "blue"] {
        shared.set_policy(team, &["--host-access", "deny"]);
    }
    for (name, value) in &of_team.variables {
        shared.set_secret("red", name, value);
    }
    // Check that namespaces do not share cached OpenStack sessions, even with identical (empty)
    // provider configurations. `default` uses the member's credentials, and `red` must use its own.
    // `blue` has no credentials and must fail.
    shared.up("default", "net", network("plain-net")).unwrap();
    shared.up("red", "net", network("red-net")).unwrap();
    let error = shared.up("blue", "net", network("blue-net")).unwrap_err();
    assert_contains(&error, "namespace blue cannot use the member's");
    assert!(!inventory(&of_member).contains("red-net"));
    let before = inventory(&of_team);
    assert_contains(&before, "red-net");

    // The `neutron.network` constraint queries OpenStack, and must do so with the namespace's
    // credentials. `plain-net` exists only in the cloud that `default` uses. So the constraint must
    // pass for `default`, and fail for `red`, which uses another cloud.
    let parameter = json!({
        "type": "string",
        "default": "plain-net",
        "constraints": [{ "custom_constraint": "neutron.network" }],
    });
    let file = shared.template("check", json!({ "parameters": { "net": parameter } }));
    shared.run("default", &["up", &file]).unwrap();
    assert_contains(&shared.run("red", &["up", &file]).unwrap_err(), "red-net");

    let trust = json!({ "source": "openstack", "config": { "delegated": { "trust": "t1" } } });
    let file = shared.template("trust", json!({ "providers": { "openstack": trust } }));
    assert_contains(
        &shared.run("red", &["up", &file]).unwrap_err(),
        "`delegated` is reserved",
    );

    let check = || shared.run("red", &["stack", "check", "net"]);
    let user = of_team.variables.iter().find(|it| it.0 == "OS_USERNAME");
    let fake = of_team.fake.as_ref().unwrap();
    fake.set_password(&user.unwrap().1, "rotated-password");
    fake.expire_tokens();
    shared.set_secret("red", "OS_PASSWORD", "rotated-password");
    check().unwrap();
    assert_contains(
        &shared.up("red", "net", network("red-net")).unwrap(),
        "No changes",
    );
    assert_eq!(
        inventory(&of_team).matches("red-net").count(),
        before.matches("red-net").count()
    );

    let certificate = shared.cluster.dir().join("net.yaml");
    shared.set_secret("red", "OS_CACERT", certificate.to_str().unwrap());
    let (Ok(report) | Err(report)) = check();
    assert_contains(&report, "forbids reading a member's files");
}
