//! Values that are evaluated during the apply.

use anneal_tf_plan::{LateError, LateRequest, LateTarget, evaluate_late};
use anneal_tf_value::Value;

use crate::harness::{Setup, assert_contains, messages};

#[test]
fn apply_enforces_the_conditions_of_an_ephemeral_resource() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "a" {}
        ephemeral "fake_file" "token" {
          filename = "f"
          lifecycle {
            postcondition {
              condition     = fake_server.a.id == self.content
              error_message = "The token is for another server."
            }
          }
        }
        "#,
    );
    let open = |id: &str| {
        let server = Value::object([("id", Value::string(id))]);
        let request = LateRequest {
            target: LateTarget::Value("ephemeral.fake_file.token".parse().unwrap()),
            objects: [("fake_server.a".parse().unwrap(), server)].into(),
            lost_variables: Default::default(),
        };
        evaluate_late(setup.context(), &setup.options, &request)
    };
    assert!(open("text").is_ok());
    let Err(LateError::Failed(errors)) = open("other") else {
        panic!("the postcondition was not enforced");
    };
    assert_contains(&messages(&errors), &["postcondition failed"]);
}
