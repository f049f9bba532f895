//! Tests that a plan does not see the tag with which a create on AWS was sent.

use anneal_tf_plan::RefreshRequest;

use super::*;

#[test]
fn refresh_hides_the_token_beside_the_users_ignored_tags() {
    let workspace = Workspace::new("5");
    let aws: ProviderAddress = "hashicorp/aws".parse().unwrap();
    let package = format!(".terraform/providers/{aws}/6.0.0/{}", Platform::current());
    let package = workspace.path(&package);
    fs::create_dir_all(&package).unwrap();
    let script = format!("#!/bin/sh\nREHEARSAL_AWS=. exec '{PROGRAM}'\n");
    write_executable(package.join("terraform-provider-aws"), script);
    let tags = json!({"anneal:create-token": "1", "owner": "a", "team": "b"});
    let object = json!({"id": "vpc-1", "tags": tags});
    fs::write(workspace.path("vpc-1"), object.to_string()).unwrap();

    let requirements = [(aws.clone(), "".parse().unwrap())].into();
    let plugins = Plugins::new(&requirements, &workspace.options()).unwrap();
    for (alias, ignored, expected) in [
        ("none", json!([]), json!({"owner": "a", "team": "b"})),
        ("own", json!([{"keys": ["owner"]}]), json!({"team": "b"})),
    ] {
        let mut provider = ProviderInstance::clone(&instance(Some(alias)));
        provider.config.provider = aws.clone();
        ok(plugins.configure(&provider, &value(json!({"ignore_tags": ignored}))));
        let address: InstanceAddress = "aws_vpc.main".parse().unwrap();
        let schema = plugins.resource_schema(&aws, address.resource.mode, "aws_vpc");
        let of = schema.unwrap().unwrap().block.implied_type();
        let request = RefreshRequest {
            provider: Arc::new(provider),
            address,
            object: ProviderObject {
                value: Value::from_state(br#"{"id": "vpc-1"}"#, &of).unwrap(),
                private: Vec::new(),
                identity: None,
            },
            provider_meta: None,
        };
        let refreshed = ok(plugins.refresh(&[request]).remove(0));
        assert_eq!(refreshed.value.part("tags").to_json(), expected);
    }
}
