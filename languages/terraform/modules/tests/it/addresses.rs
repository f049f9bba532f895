use anneal_tf_modules::VersionConstraints;
use anneal_tf_modules::address::{
    InstanceAddress, InstanceKey, ProviderAddress, ProviderConfigAddress, Target,
};

fn instance(text: &str) -> InstanceAddress {
    text.parse().unwrap()
}

/// These resource names are persisted. Changing the expected values would break existing stacks.
#[test]
fn resource_names_are_pinned_and_reversible() {
    for (address, name) in [
        ("aws_vpc.main", "aws_vpc.main"),
        ("data.aws_ami.base[10]", "data.aws_ami.base[10]"),
        ("ephemeral.a_b.c", "ephemeral.a_b.c"),
        (r#"a_b.c["10"]"#, r#"a_b.c["10"]"#),
        (r#"a_b.c[""]"#, r#"a_b.c[""]"#),
        ("module.a.module.b[0].a_b.c", "module.a/module.b[0]/a_b.c"),
        (
            r#"module.a["eu/west"].a_b.c["10.0.0.0/8"]"#,
            r#"module.a["eu%2Fwest"]/a_b.c["10.0.0.0%2F8"]"#,
        ),
        (r#"a_b.c["%2F"]"#, r#"a_b.c["%252F"]"#),
        (r#"a_b.c["\"].x[\"\\"]"#, r#"a_b.c["%22].x[%22%5C"]"#),
        (
            r#"a_b.c["\n\t\u0000\u007f\u0085"]"#,
            r#"a_b.c["%0A%09%00%7F%C2%85"]"#,
        ),
        (r#"a_b.größe["é 日本 🦀"]"#, r#"a_b.größe["é 日本 🦀"]"#),
        (r#"a_b.c["\u00a0$${x}"]"#, "a_b.c[\"\u{a0}${x}\"]"),
    ] {
        let parsed = instance(address);
        assert_eq!(parsed.to_string(), address);
        assert_eq!(parsed.to_resource_name(), name);
        assert_eq!(InstanceAddress::from_resource_name(name), Some(parsed));
    }
}

#[test]
fn each_address_has_only_one_resource_name() {
    for name in [
        "",
        "server",
        "group/a.b",
        "module.a.a_b.c",
        "a.b[01]",
        "a.b[+1]",
        "a.b[\"%2f\"]",
        "a.b[\"%41\"]",
        "a.b[\"%FF\"]",
        "a.b[\"]",
        "a.b[0",
    ] {
        assert_eq!(InstanceAddress::from_resource_name(name), None, "{name}");
    }
}

#[test]
fn instances_sort_as_in_a_plan() {
    let sorted = [
        "data.z.a",
        "a.a",
        "a.a[2]",
        "a.a[10]",
        "a.a[\"10\"]",
        "a.a[\"2\"]",
        "module.m[\"a\"].a.a",
        "module.m2.a.a",
        "module.a.module.a.a.a",
    ];
    assert!(sorted.map(instance).is_sorted_by(|a, b| a < b));
}

#[test]
fn malformed_addresses_are_rejected() {
    for text in [
        "",
        "a",
        "a.b.c",
        "a[0].b",
        "a.b[0][1]",
        "a.b[1.5]",
        "a.b[x]",
        "data.a",
        "module",
        "module[0].a",
    ] {
        assert!(text.parse::<Target>().is_err(), "{text}");
    }
    assert!("module.a".parse::<InstanceAddress>().is_err());
}

#[test]
fn targets_select_instances() {
    let address = instance("module.a[0].module.b.t.n[1]");
    for (target, is_selected) in [
        ("module.a", true),
        ("module.a[0]", true),
        ("module.a[1]", false),
        ("module.a.module.b", false),
        ("module.a[0].module.b.t.n", true),
        ("module.a[0].module.b.t.n[1]", true),
        ("module.a[0].module.b.t.n[0]", false),
        ("module.a[0].module.b.data.t.n", false),
        ("t.n", false),
    ] {
        let parsed: Target = target.parse().unwrap();
        assert_eq!(parsed.contains(&address), is_selected, "{target}");
    }
}

#[test]
fn provider_addresses_are_normalized() {
    let parse = |text: &str| text.parse::<ProviderAddress>().map(|it| it.to_string());
    assert_eq!(parse("AWS").unwrap(), "registry.opentofu.org/hashicorp/aws");
    assert_eq!(parse("Example.com:443/a/b").unwrap(), "example.com/a/b");
    for invalid in ["", "a//b", "../a/b", "a/..", "a/b/c/d", "a:x/b/c"] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
    let text = r#"module.a.provider["example.com/a/b"].west"#;
    let (address, key) = ProviderConfigAddress::parse_instance(&format!("{text}[\"k\"]")).unwrap();
    assert_eq!(address.to_string(), text);
    assert_eq!(key, InstanceKey::String("k".into()));
}

#[test]
fn version_constraints_are_normalized() {
    let constraints: VersionConstraints = "< 9,~>3.1.0, >=3.0, ~> 3, >= 3".parse().unwrap();
    assert_eq!(
        constraints.to_string(),
        ">= 3.0.0, ~> 3.0, ~> 3.1.0, < 9.0.0"
    );
    assert!(constraints.allows(&"3.1.7".parse().unwrap()));
    assert!(!constraints.allows(&"3.2.0".parse().unwrap()));
}
