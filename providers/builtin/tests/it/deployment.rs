//! Tests for software deployments, which pass a configuration to a server's agent and wait for its
//! signal.

use crate::support::{Call, Host, create, delete, expect_done, prior, update, values};
use anneal_provider::{
    Applied, ApplyRequest, ConfigProvider, ContinueDeleteRequest, DeploymentProvider, Failure,
    ObjectState, Provider, ReceivedSignals, Signal, Values,
};
use serde_json::{Value, json};

const CONFIG: &str = "OS::Heat::SoftwareConfig";
const DEPLOYMENT: &str = "OS::Heat::SoftwareDeployment";
const STRUCTURED: &str = "OS::Heat::StructuredDeployment";
const GROUP: &str = "OS::Heat::SoftwareDeploymentGroup";

fn expect_waiting(applied: Result<Applied, Failure>) -> ObjectState {
    match applied {
        Ok(Applied::Waits { made: object, .. }) => object,
        other => panic!("{other:?}"),
    }
}

fn input(deployment: &Value, name: &str) -> Value {
    let mut inputs = deployment["inputs"].as_array().unwrap().iter();
    let found = inputs.find(|input| input["name"] == name);
    found.unwrap_or_else(|| panic!("no {name}"))["value"].clone()
}

async fn deliver_signals(
    (provider, call): (&DeploymentProvider, &Call),
    (type_name, properties): (&str, &Values),
    object: &ObjectState,
    signals: &[(&str, u64, Value)],
) -> Result<Applied, Failure> {
    let signals: Vec<Signal> = signals
        .iter()
        .map(|(id, number, payload)| Signal {
            id: (*id).to_owned(),
            number: *number,
            said: payload.clone(),
        })
        .collect();
    let request = ApplyRequest::Update {
        type_name,
        prior: prior(object),
        properties,
        heard: Some(ReceivedSignals {
            signals: &signals,
            time_is_over: false,
        }),
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn agent_receives_config_and_signal_sets_attributes() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let config = values(json!({
        "config": "echo $who",
        "group": "script",
        "inputs": [{"name": "who", "default": "nobody"}],
        "outputs": [{"name": "greeting"}, {"name": "errors", "error_output": true}],
    }));
    let config = expect_done(create(&ConfigProvider::default(), &call, CONFIG, &config).await);
    let definition = &config.attributes["definition"];
    let wanted = |who: &str| {
        values(
            json!({"config": definition, "server": "s-1", "input_values": {"who": who, "more": 1}}),
        )
    };
    let ann = wanted("ann");
    let created = expect_waiting(create(&provider, &call, DEPLOYMENT, &ann).await);
    let deployment = &created.attributes["deployments"]["s-1"];
    assert_eq!(
        (&deployment["group"], &deployment["config"]),
        (&json!("script"), &json!("echo $who"))
    );
    assert_eq!(
        (input(deployment, "who"), input(deployment, "more")),
        (json!("ann"), json!(1))
    );
    assert_eq!(input(deployment, "deploy_action"), "CREATE");
    let url = input(deployment, "deploy_signal_id");
    assert!(
        url.as_str().unwrap().contains("/v1/signal/signal_7_"),
        "{url}"
    );

    let target = (&provider, &call);
    let early = [("1", 9, json!({"deploy_status_code": 0}))];
    let still = expect_waiting(deliver_signals(target, (DEPLOYMENT, &ann), &created, &early).await);
    assert_eq!(still.attributes, created.attributes);
    let good = json!({"deploy_stdout": "hi ann\n", "deploy_status_code": 0, "greeting": "hi"});
    let ready = expect_done(
        deliver_signals(target, (DEPLOYMENT, &ann), &created, &[("1", 11, good)]).await,
    );
    assert_eq!(ready.attributes["deploy_stdout"], "hi ann\n");
    assert_eq!(ready.attributes["greeting"], "hi");

    for (payload, wanted) in [
        (
            json!({"deploy_status_code": "7"}),
            "non-zero status code: 7",
        ),
        (
            json!({"deploy_status_code": 0, "errors": "no disk"}),
            "errors : no disk",
        ),
        (
            json!({"deploy_status_code": 0, "errors": ["no disk"]}),
            r#"errors : ["no disk"]"#,
        ),
    ] {
        let failed =
            deliver_signals(target, (DEPLOYMENT, &ann), &created, &[("1", 11, payload)]).await;
        let failed = failed.unwrap_err();
        assert!(failed.message.contains(wanted), "{failed}");
    }

    // A changed input starts a new deployment, for which earlier signals do not count.
    let later = host.call("7", 20);
    let bob = wanted("bob");
    let again = expect_waiting(update(&provider, &later, DEPLOYMENT, &ready, &bob).await);
    let next = &again.attributes["deployments"]["s-1"];
    assert_ne!(next["id"], deployment["id"]);
    assert_eq!(input(next, "deploy_action"), "UPDATE");
    let old = [("1", 11, json!({}))];
    expect_waiting(deliver_signals((&provider, &later), (DEPLOYMENT, &bob), &again, &old).await);
}

#[tokio::test]
async fn no_signal_completes_immediately_and_substitutes_structured_inputs() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let config = json!({"config": {"port": {"get_input": "port"}, "all": [{"get_input": "none"}]}});
    let mut wanted = values(json!({
        "config": config,
        "server": "s-1",
        "input_values": {"port": 80},
        "signal_transport": "NO_SIGNAL",
    }));
    let created = expect_done(create(&provider, &call, STRUCTURED, &wanted).await);
    let deployment = &created.attributes["deployments"]["s-1"];
    assert_eq!(deployment["config"], json!({"port": 80, "all": [null]}));
    wanted.insert("input_values_validate".to_owned(), "STRICT".into());
    let strict = create(&provider, &call, STRUCTURED, &wanted)
        .await
        .unwrap_err();
    assert_eq!(strict.message, "the input none has no value");
    let never = values(json!({"server": "s-1", "actions": ["DELETE", "REBOOT"]}));
    let never = provider.validate(DEPLOYMENT, &never, &[]).await;
    assert_eq!(never[0].path.to_string(), "actions[1]");
    assert_eq!(input(deployment, "deploy_signal_transport"), "NO_SIGNAL");
    assert!(!deployment.to_string().contains("deploy_signal_id"));
}

#[tokio::test]
async fn client_inputs_are_kept_except_signal_transport() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = values(
        json!({"server": "s-1", "config": {"config": "true", "inputs": [
            {"name": "who", "value": "ann", "default": "nobody"},
            {"name": "deploy_action", "value": "RESIZE"},
            {"name": "deploy_signal_transport", "value": "NO_SIGNAL"},
        ]}}),
    );
    let created = expect_waiting(create(&provider, &call, DEPLOYMENT, &wanted).await);
    let deployment = &created.attributes["deployments"]["s-1"];
    assert_eq!(input(deployment, "who"), "ann");
    assert_eq!(input(deployment, "deploy_action"), "RESIZE");
    assert_eq!(input(deployment, "deploy_signal_transport"), "CFN_SIGNAL");
    assert_eq!(deployment["inputs"].as_array().unwrap().len(), 8);

    // A later success signal overrides an earlier failure signal.
    let signals = [
        ("1", 11, json!({"deploy_status_code": 1})),
        ("2", 12, json!({"deploy_stdout": "hi"})),
    ];
    let ready = expect_done(
        deliver_signals(
            (&provider, &call),
            (DEPLOYMENT, &wanted),
            &created,
            &signals,
        )
        .await,
    );
    assert_eq!(ready.attributes["deploy_stdout"], "hi");
}

#[tokio::test]
async fn group_waits_for_every_server() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = values(json!({"config": "true", "servers": {"a": "s-1", "b": "s-2"}}));
    let created = expect_waiting(create(&provider, &call, GROUP, &wanted).await);
    let url = input(
        &created.attributes["deployments"]["s-2"],
        "deploy_signal_id",
    );
    assert!(url.as_str().unwrap().ends_with(".b"), "{url}");
    let (target, group) = ((&provider, &call), (GROUP, &wanted));
    let one = ("a", 11, json!({"deploy_stdout": "one"}));
    expect_waiting(deliver_signals(target, group, &created, std::slice::from_ref(&one)).await);
    let both = [one, ("b", 12, json!({"deploy_stdout": "two"}))];
    let ready = expect_done(deliver_signals(target, group, &created, &both).await);
    assert_eq!(
        ready.attributes["deploy_stdouts"],
        json!({"a": "one", "b": "two"})
    );
}

#[tokio::test]
async fn changing_a_group_server_does_not_redeploy_the_rest() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let group = |servers: Value| values(json!({"config": "true", "servers": servers}));
    let two = group(json!({"a": "s-1", "b": "s-2"}));
    let created = expect_waiting(create(&provider, &call, GROUP, &two).await);
    let good = |id: &'static str, number: u64| (id, number, json!({"deploy_stdout": id}));
    let both = [good("a", 11), good("b", 12)];
    let ready =
        expect_done(deliver_signals((&provider, &call), (GROUP, &two), &created, &both).await);

    let later = host.call("7", 20);
    let three = group(json!({"a": "s-1", "b": "s-3", "c/d?": "s-4"}));
    let grown = expect_waiting(update(&provider, &later, GROUP, &ready, &three).await);
    let deployment =
        |created: &ObjectState, server: &str| created.attributes["deployments"][server].clone();
    assert_eq!(
        deployment(&grown, "s-1"),
        deployment(&created, "s-1"),
        "the unchanged server should keep its deployment"
    );
    assert_eq!(input(&deployment(&grown, "s-4"), "deploy_action"), "CREATE");
    let url = input(&deployment(&grown, "s-4"), "deploy_signal_id");
    assert!(url.as_str().unwrap().ends_with(".c%2Fd%3F"), "{url}");
    let target = (&provider, &later);
    // The group member `b` now refers to a different server. Signal 12 came from the old server, so
    // the deployment keeps waiting until the new server signals.
    let mut received = vec![good("a", 11), good("b", 12), good("c/d?", 21)];
    expect_waiting(deliver_signals(target, (GROUP, &three), &grown, &received).await);
    received[1] = good("b", 22);
    let ready = expect_done(deliver_signals(target, (GROUP, &three), &grown, &received).await);
    assert_eq!(
        ready.attributes["deploy_stdouts"],
        json!({"a": "a", "b": "b", "c/d?": "c/d?"})
    );

    // Shrink the group to a single server. That server has already signalled, so the update
    // completes without a new signal.
    let one = group(json!({"a": "s-1"}));
    let last = host.call("7", 30);
    let less = expect_waiting(update(&provider, &last, GROUP, &ready, &one).await);
    let ready =
        expect_done(deliver_signals((&provider, &last), (GROUP, &one), &less, &received).await);
    assert_eq!(ready.attributes["deploy_stdouts"], json!({"a": "a"}));
}

#[tokio::test]
async fn create_only_deployment_keeps_outputs_and_reruns_only_after_failure() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = |who: &str| {
        values(json!({
            "config": "true", "server": "s-1", "actions": ["CREATE"], "input_values": {"who": who},
        }))
    };
    let (ann, bob) = (wanted("ann"), wanted("bob"));
    let created = expect_waiting(create(&provider, &call, DEPLOYMENT, &ann).await);
    let good = [("1", 11, json!({"deploy_stdout": "hi"}))];
    let ready =
        expect_done(deliver_signals((&provider, &call), (DEPLOYMENT, &ann), &created, &good).await);
    let later = host.call("7", 20);
    let ready = expect_done(update(&provider, &later, DEPLOYMENT, &ready, &bob).await);
    assert_eq!(
        ready.attributes["deployments"],
        created.attributes["deployments"]
    );
    assert_eq!(ready.attributes["deploy_stdout"], "hi");

    // Retrying a failed deployment starts a new deployment.
    let again = expect_waiting(update(&provider, &later, DEPLOYMENT, &created, &bob).await);
    let deployment = &again.attributes["deployments"]["s-1"];
    assert_ne!(
        deployment["id"],
        created.attributes["deployments"]["s-1"]["id"]
    );
    assert_eq!(input(deployment, "who"), "bob");
}

fn action(object: &ObjectState) -> Value {
    input(&object.attributes["deployments"]["s-1"], "deploy_action")
}

#[tokio::test]
async fn component_runs_for_the_actions_of_its_configs() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let configs = json!([{"tool": "script"}, {"tool": "script", "actions": ["SUSPEND", "DELETE"]}]);
    let config = json!({"group": "component", "config": {"configs": configs}});
    let mut wanted = values(json!({"config": config, "server": "s-1", "actions": ["RESUME"]}));
    let call = host.call("7", 10);
    let object = expect_waiting(create(&provider, &call, DEPLOYMENT, &wanted).await);
    let published = &object.attributes["deployments"]["s-1"]["config"]["configs"];
    assert_eq!(published[0]["actions"], json!(["CREATE", "UPDATE"]));

    // Suspend the deployment while its create still waits for a signal from the server. Two signals
    // are then needed: the first completes the create and starts the `SUSPEND` action, and the
    // second completes that action.
    wanted.insert("suspended".to_owned(), true.into());
    let (call, mut signals) = (
        host.call("7", 20),
        vec![("1", 11, json!({"deploy_stdout": "hi"}))],
    );
    let (target, declared) = ((&provider, &call), (DEPLOYMENT, &wanted));
    let object = expect_waiting(deliver_signals(target, declared, &object, &signals).await);
    assert_eq!(action(&object), "SUSPEND");
    expect_waiting(deliver_signals(target, declared, &object, &signals).await);
    signals.push(("2", 21, json!({"deploy_stdout": "bye"})));
    let object = expect_done(deliver_signals(target, declared, &object, &signals).await);
    assert_eq!(object.attributes["deploy_stdout"], "hi");

    wanted.remove("suspended");
    let object = expect_done(update(&provider, &call, DEPLOYMENT, &object, &wanted).await);
    let object = expect_waiting(delete(&provider, &call, DEPLOYMENT, &object).await);
    assert_eq!(action(&object), "DELETE");
}

#[tokio::test]
async fn group_delete_waits_only_for_servers_that_exist() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = values(json!({"servers": {"a": "s-1", "b": "s-2"}, "actions": ["DELETE"]}));
    let object = expect_done(create(&provider, &call, GROUP, &wanted).await);
    let object = expect_waiting(delete(&provider, &call, GROUP, &object).await);
    let signals = [Signal {
        id: "a".to_owned(),
        number: 11,
        said: json!({}),
    }];
    let mut request = ContinueDeleteRequest::new(GROUP, prior(&object), &signals);
    expect_waiting(provider.continue_delete(&call.ctx, request).await);
    let missing = ["s-2".to_owned()];
    request.missing_servers = &missing;
    let deleted = provider.continue_delete(&call.ctx, request).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
}

#[tokio::test]
async fn only_an_input_with_replace_on_change_replaces_the_deployment() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = |disk: &str, port: u16| {
        let inputs = json!([{"name": "disk", "replace_on_change": true}, {"name": "port"}]);
        let given = json!({"disk": disk, "port": port});
        values(json!({"config": {"inputs": inputs}, "server": "s-1", "input_values": given}))
    };
    let created = expect_waiting(create(&provider, &call, DEPLOYMENT, &wanted("a", 1)).await);
    expect_waiting(update(&provider, &call, DEPLOYMENT, &created, &wanted("a", 2)).await);
    let replaced = update(&provider, &call, DEPLOYMENT, &created, &wanted("b", 1)).await;
    assert!(matches!(replaced, Ok(Applied::NeedsReplace { .. })));
}

#[tokio::test]
async fn deployment_stored_by_an_earlier_release_does_not_run_again() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let mut wanted = values(json!({"config": "true", "server": "s-1"}));
    let config = json!({"id": "old", "inputs": []});
    let private = json!({
        "made_of": anneal_provider::PropertyDigests::of(&wanted),
        "token": "t", "base": "http://b", "servers": {"": "s-1"},
        "to_do": {"": config}, "since": {"": 3}, "outputs": [],
    });
    let stored = ObjectState {
        attributes: values(json!({"deploy_status_code": 0})),
        private: private.to_string().into(),
        ..ObjectState::named("d-1")
    };
    wanted.insert("suspended".to_owned(), true.into());
    let full = json!({"config": "true", "group": "script"});
    wanted.insert("config".to_owned(), full);
    let object = expect_done(update(&provider, &call, DEPLOYMENT, &stored, &wanted).await);
    assert_eq!(object.attributes["deployments"]["s-1"], config);
    let deleted = delete(&provider, &call, DEPLOYMENT, &stored).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
}

#[tokio::test]
async fn structured_config_can_refer_to_standard_and_unset_inputs() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let names = [
        "deploy_server_id",
        "deploy_action",
        "deploy_signal_id",
        "unset",
    ];
    let body = names.map(|name| json!({"get_input": name}));
    let wanted = values(json!({
        "config": {"config": {"all": body}, "inputs": [{"name": "unset"}]},
        "server": "s-1",
        "input_values_validate": "STRICT",
    }));
    let created = expect_waiting(create(&provider, &host.call("7", 10), STRUCTURED, &wanted).await);
    let deployment = &created.attributes["deployments"]["s-1"];
    let url = input(deployment, "deploy_signal_id");
    assert_eq!(
        deployment["config"]["all"],
        json!(["s-1", "CREATE", url, null])
    );
}

#[tokio::test]
async fn empty_name_is_replaced_with_a_generated_name() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let wanted = values(json!({"config": "true", "server": "s-1", "name": ""}));
    let created = expect_waiting(create(&provider, &host.call("7", 10), DEPLOYMENT, &wanted).await);
    assert_ne!(created.attributes["deployments"]["s-1"]["name"], "");
}

#[tokio::test]
async fn default_of_a_string_input_is_a_string_and_replaces_no_earlier_deployment() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let inputs = json!([
        {"name": "port", "default": 8080, "replace_on_change": true},
        {"name": "debug", "default": true},
        {"name": "workers", "type": "Number", "default": 2},
    ]);
    let wanted = values(json!({
        "config": {"config": "true", "inputs": inputs},
        "server": "s-1",
        "signal_transport": "NO_SIGNAL",
    }));
    let mut created = expect_done(create(&provider, &call, DEPLOYMENT, &wanted).await);
    let deployment = &created.attributes["deployments"]["s-1"];
    let published = ["port", "debug", "workers"].map(|name| input(deployment, name));
    assert_eq!(json!(published), json!(["8080", "True", 2]));

    // Simulate private data from an earlier release, which stored the port as a number instead of a
    // string. The difference must not start a new deployment.
    let mut stored: Value = serde_json::from_slice(&created.private).unwrap();
    let port = stored.pointer_mut("/to_do//inputs/0/value");
    *port.expect("the published value") = 8080.into();
    created.private = stored.to_string().into();
    let target = (&provider, &call);
    expect_done(deliver_signals(target, (DEPLOYMENT, &wanted), &created, &[]).await);
}
