//! Tests for `anneal namespace credentials`.

use std::fs::{self, File};
use std::time::Duration;

use anneal_client::{RequestId, v1};
use anneal_test_harness::Cluster;
use serde_json::json;

const ISSUER: &str = "https://id.example.com";
const SET: &str = "namespace credentials set web vault --stacks prod-* --plan-role read \
                   --apply-role write --env VAULT_ADDR=https://a?b=c --check-env A=1";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn only_the_administrator_of_a_namespace_changes_its_rules() {
    let cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    for (name, role, namespace) in [
        ("owner", "admin", "web"),
        ("operator", "operator", "web"),
        ("neighbour", "admin", "shop"),
    ] {
        let create = format!("token create {name} --role {role} --namespace {namespace}");
        fs::write(cluster.dir().join(name), anneal.ok(&words(&create)).out).unwrap();
    }
    let run = |user: &str, line: &str| anneal.run(&words(&format!("{line} --token-file {user}")));
    let fails = |user: &str, line: &str, reason: &str| {
        let result = run(user, line);
        assert!(
            result.code != 0 && result.err.contains(reason),
            "{result:?}"
        );
    };
    let list = "namespace credentials list web";
    let unset = "namespace credentials unset web vault --stacks prod-*";
    fails("owner", SET, "anneal cluster issuer enable");
    anneal.ok(&["cluster", "issuer", "enable", ISSUER]);
    for (user, line) in [("operator", SET), ("operator", unset), ("neighbour", SET)] {
        fails(user, line, "admin");
    }
    fails("neighbour", list, "viewer");
    fails("owner", &format!("{SET} --env HOME=/"), "HOME");
    assert_eq!(run("operator", list).out, "no credential rules\n");

    fs::write(cluster.dir().join("value"), "stored").unwrap();
    for name in ["VAULT_TOKEN", "VAULT_CACERT"] {
        let mut store = anneal.command(&["secret", "set", name, "--namespace", "web"]);
        let value = File::open(cluster.dir().join("value")).unwrap();
        assert!(store.stdin(value).output().unwrap().status.success());
    }
    fs::create_dir(cluster.dir().join("app")).unwrap();
    let source = "resource \"terraform_data\" \"a\" {}";
    fs::write(cluster.dir().join("app/main.tf"), source).unwrap();
    anneal.ok(&words("apply app --yes --stack prod-a --namespace web"));

    let set = run("owner", SET);
    let expected = "\
Rule set. The trust policy must name this issuer, audience and subjects.
rule           vault
stacks         prod-*
issuer         https://id.example.com
audience       vault
plan subject   namespace:web:stack:prod-*:phase:plan
plan role      read
apply subject  namespace:web:stack:prod-*:phase:apply
apply role     write
check subject  namespace:web:stack:prod-*:phase:check
check role     read
env            VAULT_ADDR=https://a?b=c
check env      A=1
";
    assert_eq!(set.out, expected, "{set:?}");
    for warning in [": VAULT_TOKEN\n", "--plan-user", "any provider: prod-a\n"] {
        assert!(set.err.contains(warning), "{set:?}");
    }
    assert!(run("owner", SET).out.starts_with("No changes."));
    assert!(expected.ends_with(&format!("subjects.\n{}", run("operator", list).out)));
    let check = json!({
        "subject": "namespace:web:stack:prod-*:phase:check",
        "role": "read",
        "env": {"A": "1", "VAULT_ADDR": "https://a?b=c"},
    });
    assert_eq!(
        anneal.json(&words(list)).unwrap()["rules"][0]["check"],
        check
    );

    // Removing a rule must not depend on the issuer.
    anneal.ok(&["cluster", "issuer", "disable"]);
    assert!(
        run("owner", list)
            .err
            .contains("runs that need a token fail")
    );
    let other = run("owner", "namespace credentials unset web vault");
    assert!(other.out.contains("'prod-*' remains"), "{other:?}");
    let removed = run("owner", unset);
    assert!(removed.err.contains("no rule is left"), "{removed:?}");
    assert_eq!(run("owner", list).out, "no credential rules\n");
    let audit = anneal.json(&words("cluster audit --namespace web"));
    let audit = audit.unwrap().to_string();
    for entry in ["\"set_credential_rule", "unset_credential_rule"] {
        assert_eq!(audit.matches(entry).count(), 1, "{audit}");
    }
}

#[test]
fn concurrent_edits_through_a_follower_all_apply_once() {
    const RULES: usize = 12;
    let cluster = Cluster::start_secure(Vec::new(), 2, &[]);
    cluster
        .anneal()
        .ok(&["cluster", "issuer", "enable", ISSUER]);
    let follower = &cluster.members[1 - cluster.leader()];
    let connector = cluster.connector().at(follower.address());
    let rule = |number: usize| v1::CredentialRule {
        name: "vault".into(),
        stacks: format!("s{number}"),
        ..Default::default()
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = connector.client(Duration::from_secs(30)).unwrap();
        let mut edits = tokio::task::JoinSet::new();
        for number in 0..RULES {
            let client = client.clone();
            edits.spawn(async move {
                let request = RequestId::fresh();
                let reply = (client.set_credential_rule(&request, "web", &rule(number))).await;
                (number, request, reply.unwrap().index)
            });
        }
        let (number, request, index) = edits.join_all().await.remove(0);
        let listed = client.list_credential_rules("web").await.unwrap();
        assert_eq!(listed.rules.len(), RULES);

        // A late retry does not bring back a rule that has been removed since.
        let rule = rule(number);
        let removal = RequestId::fresh();
        let removed = client.unset_credential_rule(&removal, "web", "vault", &rule.stacks);
        assert!(removed.await.unwrap().index > index);
        let retry = client.set_credential_rule(&request, "web", &rule).await;
        let retry = retry.unwrap();
        assert_eq!((retry.index, retry.rules.len()), (index, RULES - 1));
    });
}
