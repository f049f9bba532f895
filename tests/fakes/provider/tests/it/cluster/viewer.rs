//! Tests that the viewer role cannot see secret properties of Terraform resources.

use super::ClusterFixture;

#[test]
fn secret_properties_are_masked_even_if_their_resource_is_not_deployed() {
    let fixture = ClusterFixture::new(1);
    fixture.up(r#"
  deployed:
    type: rehearsal_thing
    properties: { name: PUBLIC-deployed, secret: PLANTED-1, port: [{ number: 8080 }] }
  excluded:
    type: rehearsal_thing
    condition: false
    properties: { name: PUBLIC-excluded, password: PLANTED-2 }
  empty:
    type: OS::Heat::ResourceGroup
    properties:
      count: 0
      resource_def: { type: rehearsal_thing, properties: { name: member, password: PLANTED-3 } }
"#);
    let created = fixture
        .anneal()
        .ok(&["token", "create", "auditor", "--role", "viewer"]);
    let token = vec![("ANNEAL_TOKEN".to_owned(), created.out.trim().to_owned())];
    let viewer = fixture.cluster.anneal().with_variables(token);
    for command in [
        &["stack", "export", "stack"][..],
        &["stack", "show", "stack", "--template"],
    ] {
        let source = viewer.ok(command).out;
        assert!(!source.contains("PLANTED"), "{source}");
        for public in ["PUBLIC-deployed", "PUBLIC-excluded", "8080"] {
            assert!(source.contains(public), "{source}");
        }
    }
}
