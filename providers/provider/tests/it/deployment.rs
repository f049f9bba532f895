//! A deployment gives a configuration to the agent on a server, and waits for its signal.

use crate::support::{Call, Host, create, done, prior, update, values};
use anneal_provider::{
    Applied, ApplyRequest, ConfigProvider, DeploymentProvider, Failure, Heard, Made, Provider,
    Signal, Values,
};
use serde_json::{Value, json};

const CONFIG: &str = "OS::Heat::SoftwareConfig";
const DEPLOYMENT: &str = "OS::Heat::SoftwareDeployment";
const STRUCTURED: &str = "OS::Heat::StructuredDeployment";
const GROUP: &str = "OS::Heat::SoftwareDeploymentGroup";

fn waits(applied: Result<Applied, Failure>) -> Made {
    match applied {
        Ok(Applied::Waits { made, .. }) => made,
        other => panic!("{other:?}"),
    }
}

fn input(to_do: &Value, name: &str) -> Value {
    let mut inputs = to_do["inputs"].as_array().unwrap().iter();
    let found = inputs.find(|input| input["name"] == name);
    found.unwrap_or_else(|| panic!("no {name}"))["value"].clone()
}

async fn hear(
    (provider, call): (&DeploymentProvider, &Call),
    (type_name, properties): (&str, &Values),
    made: &Made,
    signals: &[(&str, u64, Value)],
) -> Result<Applied, Failure> {
    let signals: Vec<Signal> = signals
        .iter()
        .map(|(id, number, said)| Signal {
            id: (*id).to_owned(),
            number: *number,
            said: said.clone(),
        })
        .collect();
    let request = ApplyRequest::Update {
        type_name,
        prior: prior(made),
        properties,
        heard: Some(Heard {
            signals: &signals,
            time_is_over: false,
        }),
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn the_agent_is_told_and_what_it_signals_becomes_attributes() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let config = values(json!({
        "config": "echo $who",
        "group": "script",
        "inputs": [{"name": "who", "default": "nobody"}],
        "outputs": [{"name": "greeting"}, {"name": "trouble", "error_output": true}],
    }));
    let config = done(create(&ConfigProvider::default(), &call, CONFIG, &config).await);
    let definition = &config.attributes["definition"];
    let wanted = |who: &str| {
        values(
            json!({"config": definition, "server": "s-1", "input_values": {"who": who, "more": 1}}),
        )
    };
    let ann = wanted("ann");
    let made = waits(create(&provider, &call, DEPLOYMENT, &ann).await);
    let to_do = &made.attributes["deployments"]["s-1"];
    assert_eq!(
        (&to_do["group"], &to_do["config"]),
        (&json!("script"), &json!("echo $who"))
    );
    assert_eq!(
        (input(to_do, "who"), input(to_do, "more")),
        (json!("ann"), json!(1))
    );
    assert_eq!(input(to_do, "deploy_action"), "CREATE");
    let url = input(to_do, "deploy_signal_id");
    assert!(
        url.as_str().unwrap().contains("/v1/signal/signal_7_"),
        "{url}"
    );

    let asked = (&provider, &call);
    let early = [("1", 9, json!({"deploy_status_code": 0}))];
    let still = waits(hear(asked, (DEPLOYMENT, &ann), &made, &early).await);
    assert_eq!(still.attributes, made.attributes);
    let good = json!({"deploy_stdout": "hi ann\n", "deploy_status_code": 0, "greeting": "hi"});
    let ready = done(hear(asked, (DEPLOYMENT, &ann), &made, &[("1", 11, good)]).await);
    assert_eq!(ready.attributes["deploy_stdout"], "hi ann\n");
    assert_eq!(ready.attributes["greeting"], "hi");

    for (said, wanted) in [
        (
            json!({"deploy_status_code": "7"}),
            "non-zero status code: 7",
        ),
        (
            json!({"deploy_status_code": 0, "trouble": "no disk"}),
            "trouble : no disk",
        ),
    ] {
        let failed = hear(asked, (DEPLOYMENT, &ann), &made, &[("1", 11, said)]).await;
        let failed = failed.unwrap_err();
        assert!(failed.message.contains(wanted), "{failed}");
    }

    // Another value is another thing to do, and what was signalled before says nothing of it.
    let later = host.call("7", 20);
    let bob = wanted("bob");
    let again = waits(update(&provider, &later, DEPLOYMENT, &ready, &bob).await);
    let next = &again.attributes["deployments"]["s-1"];
    assert_ne!(next["id"], to_do["id"]);
    assert_eq!(input(next, "deploy_action"), "UPDATE");
    let old = [("1", 11, json!({}))];
    waits(hear((&provider, &later), (DEPLOYMENT, &bob), &again, &old).await);
}

#[tokio::test]
async fn without_a_signal_it_is_done_at_once_and_inputs_are_put_into_a_structure() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let config = json!({"config": {"port": {"get_input": "port"}, "all": [{"get_input": "none"}]}});
    let mut wanted = values(json!({
        "config": config,
        "server": "s-1",
        "input_values": {"port": 80},
        "signal_transport": "NO_SIGNAL",
    }));
    let made = done(create(&provider, &call, STRUCTURED, &wanted).await);
    let to_do = &made.attributes["deployments"]["s-1"];
    assert_eq!(to_do["config"], json!({"port": 80, "all": [null]}));
    wanted.insert("input_values_validate".to_owned(), "STRICT".into());
    let strict = create(&provider, &call, STRUCTURED, &wanted)
        .await
        .unwrap_err();
    assert_eq!(strict.message, "the input none has no value");
    let never = values(json!({"server": "s-1", "actions": ["DELETE"]}));
    let never = provider.validate(DEPLOYMENT, &never, &[]).await;
    assert_eq!(never[0].path.to_string(), "actions[0]");
}

#[tokio::test]
async fn what_a_client_has_put_in_stays_but_for_where_to_signal() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = values(
        json!({"server": "s-1", "config": {"config": "true", "inputs": [
            {"name": "who", "value": "ann", "default": "nobody"},
            {"name": "deploy_action", "value": "RESIZE"},
            {"name": "deploy_signal_transport", "value": "NO_SIGNAL"},
        ]}}),
    );
    let made = waits(create(&provider, &call, DEPLOYMENT, &wanted).await);
    let to_do = &made.attributes["deployments"]["s-1"];
    assert_eq!(input(to_do, "who"), "ann");
    assert_eq!(input(to_do, "deploy_action"), "RESIZE");
    assert_eq!(input(to_do, "deploy_signal_transport"), "CFN_SIGNAL");
    assert_eq!(to_do["inputs"].as_array().unwrap().len(), 8);

    // Whoever has told of a failure may think better of it.
    let signals = [
        ("1", 11, json!({"deploy_status_code": 1})),
        ("2", 12, json!({"deploy_stdout": "hi"})),
    ];
    let ready = done(hear((&provider, &call), (DEPLOYMENT, &wanted), &made, &signals).await);
    assert_eq!(ready.attributes["deploy_stdout"], "hi");
}

#[tokio::test]
async fn a_group_waits_for_every_server() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = values(json!({"config": "true", "servers": {"a": "s-1", "b": "s-2"}}));
    let made = waits(create(&provider, &call, GROUP, &wanted).await);
    let url = input(&made.attributes["deployments"]["s-2"], "deploy_signal_id");
    assert!(url.as_str().unwrap().ends_with(".b"), "{url}");
    let (asked, group) = ((&provider, &call), (GROUP, &wanted));
    let one = ("a", 11, json!({"deploy_stdout": "one"}));
    waits(hear(asked, group, &made, std::slice::from_ref(&one)).await);
    let both = [one, ("b", 12, json!({"deploy_stdout": "two"}))];
    let ready = done(hear(asked, group, &made, &both).await);
    assert_eq!(
        ready.attributes["deploy_stdouts"],
        json!({"a": "one", "b": "two"})
    );
}

#[tokio::test]
async fn another_server_in_a_group_leaves_the_others_alone() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let group = |servers: Value| values(json!({"config": "true", "servers": servers}));
    let two = group(json!({"a": "s-1", "b": "s-2"}));
    let made = waits(create(&provider, &call, GROUP, &two).await);
    let good = |id: &'static str, number: u64| (id, number, json!({"deploy_stdout": id}));
    let both = [good("a", 11), good("b", 12)];
    let ready = done(hear((&provider, &call), (GROUP, &two), &made, &both).await);

    let later = host.call("7", 20);
    let three = group(json!({"a": "s-1", "b": "s-3", "c/d?": "s-4"}));
    let grown = waits(update(&provider, &later, GROUP, &ready, &three).await);
    let to_do = |made: &Made, server: &str| made.attributes["deployments"][server].clone();
    assert_eq!(
        to_do(&grown, "s-1"),
        to_do(&made, "s-1"),
        "it is not told again"
    );
    assert_eq!(input(&to_do(&grown, "s-4"), "deploy_action"), "CREATE");
    let url = input(&to_do(&grown, "s-4"), "deploy_signal_id");
    assert!(url.as_str().unwrap().ends_with(".c%2Fd%3F"), "{url}");
    let asked = (&provider, &later);
    // Another server of the same name has not signalled yet.
    let mut heard = vec![good("a", 11), good("b", 12), good("c/d?", 21)];
    waits(hear(asked, (GROUP, &three), &grown, &heard).await);
    heard[1] = good("b", 22);
    let ready = done(hear(asked, (GROUP, &three), &grown, &heard).await);
    assert_eq!(
        ready.attributes["deploy_stdouts"],
        json!({"a": "a", "b": "b", "c/d?": "c/d?"})
    );

    // Without one of them nothing is left to be done, which the signals say that have come.
    let one = group(json!({"a": "s-1"}));
    let last = host.call("7", 30);
    let less = waits(update(&provider, &last, GROUP, &ready, &one).await);
    let ready = done(hear((&provider, &last), (GROUP, &one), &less, &heard).await);
    assert_eq!(ready.attributes["deploy_stdouts"], json!({"a": "a"}));
}

#[tokio::test]
async fn what_is_deployed_once_keeps_its_outputs_and_is_done_again_only_if_it_failed() {
    let (host, provider) = (Host::new(), DeploymentProvider::default());
    let call = host.call("7", 10);
    let wanted = |who: &str| {
        values(json!({
            "config": "true", "server": "s-1", "actions": ["CREATE"], "input_values": {"who": who},
        }))
    };
    let (ann, bob) = (wanted("ann"), wanted("bob"));
    let made = waits(create(&provider, &call, DEPLOYMENT, &ann).await);
    let good = [("1", 11, json!({"deploy_stdout": "hi"}))];
    let ready = done(hear((&provider, &call), (DEPLOYMENT, &ann), &made, &good).await);
    let later = host.call("7", 20);
    let again = waits(update(&provider, &later, DEPLOYMENT, &ready, &bob).await);
    assert_eq!(
        again.attributes["deployments"],
        made.attributes["deployments"]
    );
    let ready = done(hear((&provider, &later), (DEPLOYMENT, &bob), &again, &good).await);
    assert_eq!(ready.attributes["deploy_stdout"], "hi");

    // It had failed, and somebody asks for another attempt.
    let again = waits(update(&provider, &later, DEPLOYMENT, &made, &bob).await);
    let to_do = &again.attributes["deployments"]["s-1"];
    assert_ne!(to_do["id"], made.attributes["deployments"]["s-1"]["id"]);
    assert_eq!(input(to_do, "who"), "bob");
}
