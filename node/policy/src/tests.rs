use anneal_proto::v1::{NamespacePolicy, namespace_policy::AllowList};
use prost::Message;

use crate::{Approval, Policy, complete_rules, ineffective_exclusions, is_complete};

fn list(patterns: &str) -> Option<AllowList> {
    let patterns = patterns.split_whitespace().map(String::from).collect();
    Some(AllowList { patterns })
}

fn allowing(patterns: &str) -> Policy {
    let rules = NamespacePolicy {
        types: list(patterns),
        providers: list(patterns),
        ..NamespacePolicy::default()
    };
    Policy::new("web", rules)
}

#[test]
fn last_matching_type_pattern_decides() {
    for (patterns, name, is_allowed) in [
        ("", "OS::Heat::None", false),
        ("", "Anneal::Nested", true),
        ("OS::Nova::Server", "OS::Nova::ServerGroup", false),
        ("OS::* !OS::Nova::*", "OS::Nova::Server", false),
        ("OS::* !OS::Nova::* *::Server", "OS::Nova::Server", true),
        ("aws_*", "data.aws_ami", false),
        ("*aws_*_role*", "data.aws_iam_roles", true),
        ("ab*ba", "aba", false),
        ("@providers", "data.aws_ami", true),
        ("@providers", "shop::make_box", false),
    ] {
        let result = allowing(patterns).check_type(name);
        assert_eq!(result.is_ok(), is_allowed, "{patterns}: {name}");
    }
}

#[test]
fn provider_patterns_match_every_spelling_but_no_other_registry() {
    for (patterns, source, is_allowed) in [
        ("acme/dns", "registry.opentofu.org/Acme/DNS", true),
        ("registry.terraform.io/acme/*", "acme/dns", true),
        ("* !acme/dns", "registry.terraform.io:443/acme/dns", false),
        ("acme/dns", "other.example/acme/dns", false),
        ("*/dns", "other.example/acme/dns", false),
        ("acme*/*", "acme.example/a/dns", false),
        ("other.example/*/*", "other.example/acme/dns", true),
        ("*", "other.example/acme/dns", true),
        ("openstack", "acme/openstack", false),
        ("", "terraform.io/builtin/terraform", true),
    ] {
        let result = allowing(patterns).check_provider(source);
        assert_eq!(result.is_ok(), is_allowed, "{patterns}: {source}");
    }
}

#[test]
fn exclusions_that_match_nothing_are_reported() {
    let rules = NamespacePolicy {
        types: list("* !Anneal::command !Anneal::C* !aws_vpc !shop::box"),
        providers: list("!* !aws !*/aws !openstack"),
        ..NamespacePolicy::default()
    };
    let warnings = ineffective_exclusions(&rules, &["Anneal::Command"]);
    let named = warnings
        .iter()
        .filter_map(|(_, text)| text.split(' ').next());
    assert_eq!(Vec::from_iter(named), ["!Anneal::command", "!aws"]);
}

#[test]
fn invalid_rules_are_rejected() {
    let edits: [fn(&mut NamespacePolicy); 8] = [
        |it| it.types = list("!"),
        |it| it.types = list("@provider"),
        |it| it.types = list(&"a ".repeat(257)),
        |it| it.provisioners = list("* !local_exec"),
        |it| it.pool = Some("a=b".into()),
        |it| it.user = Some("00".into()),
        |it| it.max_concurrent_actions = Some(0),
        |it| it.approval = 3,
    ];
    for edit in edits {
        let mut rules = complete_rules(NamespacePolicy::default(), "restricted").unwrap();
        edit(&mut rules);
        assert!(complete_rules(rules.clone(), "").is_err(), "{rules:?}");
    }
    assert!(complete_rules(NamespacePolicy::default(), "strict").is_err());
}

#[test]
fn plan_user_needs_a_different_user() {
    let is_valid = |user: Option<&str>, plan_user: &str| {
        let rules = NamespacePolicy {
            user: user.map(str::to_owned),
            plan_user: Some(plan_user.to_owned()),
            ..NamespacePolicy::default()
        };
        complete_rules(rules, "").is_ok()
    };
    assert!(is_valid(Some("7"), "8") && is_valid(Some("7:70"), "8:80"));
    assert!(!is_valid(None, "8"));
    for plan_user in ["07", "7:80", "8:70", "root", "8:0", ""] {
        assert!(!is_valid(Some("7:70"), plan_user), "{plan_user}");
    }
}

#[test]
fn stored_policy_matches_golden_bytes() {
    let rules = NamespacePolicy {
        types: list("a"),
        providers: list("b"),
        provisioners: list(""),
        deny_host_access: true,
        max_stacks: Some(0),
        max_resources: Some(2),
        max_concurrent_actions: Some(3),
        pool: Some("p".into()),
        user: Some("u".into()),
        approval: Approval::Always.into(),
        ..NamespacePolicy::default()
    };
    let golden = b"\x0a\x03\x0a\x01a\x12\x03\x0a\x01b\x1a\x00\x20\x01\x28\x00\x30\x02\x38\x03\
                   \x42\x01p\x4a\x01u\x50\x02";
    assert_eq!(rules.encode_to_vec(), golden);
}

/// Asserts that `policy` lets nothing touch a member's host, and that each error starts with `reason`.
#[track_caller]
fn assert_restricted(policy: &Policy, reason: &str) {
    assert!(policy.check_type("OS::Heat::Value").is_ok());
    assert!(policy.check_type("terraform_data").is_ok());
    assert!(policy.has_allow_lists() && !policy.allows_host_access());
    for result in [
        policy.check_type("Anneal::Command"),
        policy.check_provider("hashicorp/aws"),
        policy.check_provisioner("local-exec"),
        policy.check_host_access("a file"),
    ] {
        let message = result.unwrap_err().to_string();
        assert!(message.starts_with(reason), "{message}");
        assert!(
            message.ends_with("`anneal namespace set web --user UID`"),
            "{message}"
        );
    }
}

#[test]
fn missing_policy_restricts_a_limited_author() {
    let policy = Policy::for_limited_author("web", None);
    assert_restricted(&policy, "namespace web has no policy");
}

#[test]
fn tightening_a_policy_grants_a_limited_author_nothing() {
    let edits: [fn(&mut NamespacePolicy); 5] = [
        |it| it.max_stacks = Some(1),
        |it| it.approval = Approval::Always.into(),
        |it| it.deny_host_access = true,
        |it| it.types = list("* !aws_iam_*"),
        |it| it.providers = list("* !hashicorp/external"),
    ];
    for edit in edits {
        let mut rules = NamespacePolicy::default();
        edit(&mut rules);
        assert!(!is_complete(&rules));
        let policy = Policy::for_limited_author("web", Some(rules));
        assert_restricted(&policy, "namespace web has no Unix user");
    }
}

#[test]
fn incomplete_policy_keeps_its_limits_and_grants_what_it_names() {
    let mut rules = NamespacePolicy {
        providers: list("hashicorp/aws"),
        max_stacks: Some(1),
        ..NamespacePolicy::default()
    };
    let policy = Policy::for_limited_author("web", Some(rules.clone()));
    assert!(policy.check_provider("hashicorp/aws").is_ok());
    assert!(policy.check_type("aws_instance").is_ok());
    assert!(policy.check_type("Anneal::Command").is_err());
    let quota = policy.check_stacks(2).unwrap_err().to_string();
    assert!(quota.ends_with("web --max-stacks 2`"), "{quota}");

    assert!(is_complete(
        &complete_rules(rules.clone(), "restricted").unwrap()
    ));
    rules.user = Some("61001".to_owned());
    assert!(is_complete(&rules));
}
