//! Checks the authorization of every RPC, allowed and denied, for every role and authentication
//! method.

use crate::callers::{Caller, test_cases};
use crate::cluster::{start, until_leading};
use anneal_node::access::calls::{CALLS, RequiredAccess};
use anneal_statemachine::access::Role;

/// Returns whether the documented rules allow `caller` to make a call in the default namespace.
fn is_allowed(caller: &Caller, needs: RequiredAccess) -> bool {
    let has = |role: Role, cluster_wide: bool| {
        caller.grants.iter().any(|grant| match &grant.namespace {
            None => grant.role >= role,
            Some(namespace) => !cluster_wide && &**namespace == "default" && grant.role >= role,
        })
    };
    match needs {
        RequiredAccess::Public => true,
        RequiredAccess::InAnyNamespace(role) => {
            caller.grants.iter().any(|grant| grant.role >= role)
        }
        // `RoleOrResourceToken` also accepts a per-resource token, but no caller in this test has
        // such a token. Only the caller's role in the namespace matters.
        RequiredAccess::InNamespace(role) | RequiredAccess::RoleOrResourceToken(role) => {
            has(role, false)
        }
        RequiredAccess::InAllNamespaces(role) => has(role, true),
        RequiredAccess::Member => caller.is_member,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_is_let_in_only_for_authorized_callers() {
    let directory = tempfile::tempdir().unwrap();
    let mut mismatches = Vec::new();
    let (mut allowed, mut denied) = (0, 0);
    for (config, ways) in test_cases(directory.path()) {
        let member = start(config).await;
        until_leading(member.replica()).await;
        for caller in ways {
            let caller = caller.connect(&member).await;
            for (service, methods) in CALLS {
                for (method, needs) in *methods {
                    let result = caller.call(service, method).await;
                    let expected = is_allowed(&caller, *needs);
                    if expected {
                        allowed += 1
                    } else {
                        denied += 1
                    }
                    if result.is_denied() == expected {
                        mismatches.push(format!("{}: {service}/{method}: {result:?}", caller.name));
                    }
                }
            }
        }
        member.shutdown().await.unwrap();
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert!(
        allowed > 200 && denied > 200,
        "{allowed} allowed, {denied} denied"
    );
}
