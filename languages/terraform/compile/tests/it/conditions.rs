//! Tests conditions that depend on resource attributes. Such a condition compiles to a separate
//! resource, which performs the check during the apply.

use anneal_tf_compile::is_auxiliary;
use anneal_tf_modules::address::InstanceAddress;
use serde_json::json;

use crate::harness::Setup;
use crate::{compile_plan, compiled, definition, names, options, properties};

const MAIN: &str = r#"
resource "fake_server" "a" {
  lifecycle {
    precondition {
      condition     = path.module != ""
      error_message = "Constant."
    }
    postcondition {
      condition     = self.id != "bad"
      error_message = "The id is ${self.id}."
    }
  }
}
resource "fake_server" "b" {
  lifecycle {
    precondition {
      condition     = fake_server.a.id != ""
      error_message = "No id."
    }
  }
}
module "m" {
  source = "./m"
  id     = fake_server.a.id
}
resource "fake_server" "c" { name = module.m.id }
"#;

const CHILD: &str = r#"
variable "id" {
  validation {
    condition     = length(var.id) > 3
    error_message = "Too short."
  }
}
resource "fake_server" "user" { name = var.id }
resource "fake_server" "other" {}
output "id" {
  value = fake_server.user.id
  precondition {
    condition     = fake_server.user.id != ""
    error_message = "No id."
  }
}
"#;

fn setup() -> Setup {
    Setup::load(&[("main.tf", MAIN), ("m/main.tf", CHILD)], &[])
}

#[test]
fn conditions_stand_between_the_checked_values_and_their_users() {
    let compiled = compiled(&setup());
    let post = "fake_server.a:postcondition";
    let auxiliary = Vec::from_iter(names(&compiled).into_iter().filter(|it| is_auxiliary(it)));
    let (pre, output, variable) = (
        "fake_server.b:precondition",
        "module.m/output.id:precondition",
        "module.m/var.id:validation",
    );
    assert_eq!(auxiliary, [post, pre, output, variable]);
    let depends_on = |name| &definition(&compiled, name).depends_on;
    assert_eq!(*depends_on("fake_server.b"), ["fake_server.a", post, pre]);
    assert_eq!(*depends_on("module.m/fake_server.user"), [post, variable]);
    assert_eq!(*depends_on("fake_server.c"), [output]);
    assert!(depends_on("module.m/fake_server.other").is_empty());
    for (id, passed, message) in [("good", true, ""), ("bad", false, "The id is bad.")] {
        let checks = &properties(&compiled, post, json!({ "id": id }))["checks"];
        assert_eq!(*checks, json!([{ "passed": passed, "message": message }]));
    }
}

#[test]
fn conditions_remain_after_the_plan_can_decide_them() {
    let setup = setup();
    let after = compile_plan(&setup, &setup.plan(&setup.apply()), &options());
    assert!(after.compiled == compiled(&setup));
}

#[test]
fn auxiliary_names_are_not_addresses() {
    for name in names(&compiled(&setup())) {
        assert_eq!(
            InstanceAddress::from_resource_name(name).is_none(),
            is_auxiliary(name),
            "{name}"
        );
    }
}

#[test]
fn data_source_is_inlined_only_if_the_plan_decides_its_conditions() {
    let compile = |kind: &str, condition: &str| {
        let child = format!(
            r#"
            locals {{ expiry = "1960-01-01T00:00:00Z" }}
            data "local_file" "licence" {{
              filename = "f"
              lifecycle {{
                {kind} {{
                  condition     = {condition}
                  error_message = "Expired."
                }}
              }}
            }}
            resource "fake_server" "user" {{ depends_on = [data.local_file.licence] }}
            "#
        );
        let main = r#"module "m" { source = "./m" }"#;
        compiled(&Setup::load(
            &[("main.tf", main), ("m/main.tf", &child)],
            &[],
        ))
    };
    let (data, user) = (
        "module.m/data.local_file.licence",
        "module.m/fake_server.user",
    );
    for (kind, waiter) in [("precondition", data), ("postcondition", user)] {
        let expired = compile(kind, r#"timecmp(local.expiry, timestamp()) > 0"#);
        let check = format!("{data}:{kind}");
        assert_eq!(
            properties(&expired, &check, json!({}))["checks"],
            json!([{ "passed": false, "message": "Expired." }])
        );
        assert!(definition(&expired, waiter).depends_on.contains(&check));
        assert!(
            definition(&expired, user)
                .depends_on
                .iter()
                .any(|it| it == data)
        );
        assert_eq!(names(&compile(kind, r#"path.module != """#)), [user]);
    }
}
