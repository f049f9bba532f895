use serde_json::json;

use super::*;

const STATE: &str = r#"{
  "version": 4, "terraform_version": "1.11.0", "serial": 7, "lineage": "l",
  "outputs": {"a": {"value": 1, "type": "number"}},
  "resources": [{
    "module": "module.net[\"x.]\"]", "mode": "managed", "type": "aws_subnet", "name": "a",
    "provider": "module.net.provider[\"registry.opentofu.org/hashicorp/aws\"].west",
    "instances": [{
      "index_key": "k", "schema_version": 1, "attributes": {"id": "s", "size": 12345678901234567890123},
      "sensitive_attributes": [[{"type": "get_attr", "value": "id"}]], "private": "e30=",
      "dependencies": ["aws_vpc.main"], "identity_schema_version": 0
    }]
  }],
  "check_results": null
}"#;

#[test]
fn state_round_trip_preserves_large_numbers() {
    for text in [
        STATE.to_owned(),
        format!("\u{feff}{}", STATE.replace('\n', "\r\n")),
    ] {
        let state = StateFile::read(text.as_bytes()).expect("the state should parse");
        let resource = &state.resources[0];
        assert_eq!(resource.address(), "module.net.aws_subnet.a");
        let instance = &resource.instances[0];
        let key = instance.index_key.as_ref();
        assert_eq!(
            address(resource.module.as_deref(), "aws_subnet", "a", key),
            r#"module.net["x.]"].aws_subnet.a["k"]"#
        );
        let written = state.write().expect("text");
        assert!(written.contains("12345678901234567890123"), "{written}");
        assert!(StateFile::read(written.as_bytes()).is_ok());
    }
    let units = STATE.encode_utf16().flat_map(u16::to_le_bytes);
    let by_powershell: Vec<u8> = [0xff, 0xfe].into_iter().chain(units).collect();
    assert!(StateFile::read(&by_powershell).is_ok());
}

#[test]
fn provider_reference_parses_source_and_alias() {
    let of = |text: &str| Provider::read(text).map(|it| (it.source, it.alias));
    let aws = "registry.terraform.io/hashicorp/aws";
    let west = Some("west".to_owned());
    let named = format!("provider[\"{aws}\"]");
    assert_eq!(of(&named), Some((aws.to_owned(), None)));
    assert_eq!(
        of(&format!("module.a.{named}.west")),
        Some((aws.to_owned(), west.clone()))
    );
    assert_eq!(of("provider.aws.west"), Some((aws.to_owned(), west)));
    assert_eq!(of("aws"), None);
    let read = Provider::read(&named).map(|it| it.to_string());
    assert_eq!(read, Some(named));
}

#[test]
fn non_state_input_gets_specific_error() {
    let of = |json: Json| json.to_string().into_bytes();
    let cases = [
        (b" \r\n".to_vec(), "empty"),
        (b"PK\x03\x04abc".to_vec(), "a Terraform plan"),
        (vec![0x1f, 0x8b, 0x08], "binary data"),
        (b"resource \"a\" \"b\" {}".to_vec(), "is not JSON"),
        (STATE.as_bytes()[..90].to_vec(), "truncated or invalid JSON"),
        (
            of(json!({"encrypted_data": "x", "encryption_version": "v0"})),
            "encrypted",
        ),
        (
            of(json!({"format_version": "1.0", "values": {}})),
            "the output of `terraform show -json` for a state",
        ),
        (
            of(json!({"format_version": "1.2", "planned_values": {}})),
            "the output of `terraform show -json` for a plan",
        ),
        (
            of(json!({"version": 3, "serial": 1, "backend": {"type": "s3"}})),
            "only the backend configuration",
        ),
        (of(json!({"version": 3, "modules": []})), "version 3"),
        (of(json!({"version": 5})), "version 5"),
        (of(json!([1])), "JSON, but not a state file"),
        (
            of(json!({"version": 4, "resources": [{"mode": 1}]})),
            "cannot be parsed",
        ),
    ];
    for (data, words) in cases {
        let error = StateFile::read(&data).expect_err(words);
        assert!(error.message.contains(words), "{words}: {error}");
        assert!(!error.advice.is_empty(), "{words}");
    }
}

#[test]
fn address_round_trips_through_parts() {
    let module = Some("module.net[\"a.b\"].module.in");
    for (module, key) in [
        (None, None),
        (module, None),
        (module, Some(json!(3))),
        (None, Some(json!("eu[1].\"x\""))),
        (module, Some(json!("a"))),
    ] {
        let whole = address(module, "aws_vpc", "main", key.as_ref());
        let parts = AddressParts::parse(&whole).expect(&whole);
        assert_eq!(
            (parts.module.as_deref(), parts.key),
            (module, key),
            "{whole}"
        );
        assert_eq!(
            (parts.kind.as_str(), parts.name.as_str()),
            ("aws_vpc", "main")
        );
    }
    for other in ["aws_vpc", "", "a.b.c", "a b.c", "x]", "aws_vpc.main[x]"] {
        assert_eq!(AddressParts::parse(other), None, "{other}");
    }
}
