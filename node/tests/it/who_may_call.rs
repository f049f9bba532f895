//! Who may call what: the whole table of calls, both ways, over every way in.

use crate::callers::{Way, ways};
use crate::cluster::{start, until_leading};
use anneal_node::access::calls::{CALLS, Needs};
use anneal_statemachine::access::Role;

/// Whether a caller may make the call about something in the default namespace, as the page says.
fn may(way: &Way, needs: Needs) -> bool {
    let has = |role: Role, only_all: bool| {
        way.grants.iter().any(|grant| match &grant.namespace {
            None => grant.role >= role,
            Some(namespace) => !only_all && &**namespace == "default" && grant.role >= role,
        })
    };
    match needs {
        Needs::Nothing => true,
        Needs::Somewhere(role) => way.grants.iter().any(|grant| grant.role >= role),
        // Shown no token of a resource.
        Needs::InNamespace(role) | Needs::OfResource(role) => has(role, false),
        Needs::Everywhere(role) => has(role, true),
        Needs::Member => way.is_member,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_is_let_in_from_whoever_may_and_refused_to_everybody_else() {
    let directory = tempfile::tempdir().unwrap();
    let mut wrong = Vec::new();
    let (mut let_in, mut refused) = (0, 0);
    for (config, ways) in ways(directory.path()) {
        let member = start(config).await;
        until_leading(member.replica()).await;
        for way in ways {
            let way = way.open(&member).await;
            for (service, methods) in CALLS {
                for (method, needs) in *methods {
                    let answer = way.call(service, method).await;
                    let expected = may(&way, *needs);
                    match expected {
                        true => let_in += 1,
                        false => refused += 1,
                    }
                    if answer.is_refused() == expected {
                        wrong.push(format!("{}: {service}/{method}: {answer:?}", way.name));
                    }
                }
            }
        }
        member.shutdown().await.unwrap();
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(let_in > 200 && refused > 200, "{let_in} and {refused}");
}
