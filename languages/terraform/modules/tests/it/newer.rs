//! Tests the errors for constructs of newer Terraform and OpenTofu releases.

use crate::{errors, load};

#[test]
fn newer_construct_is_named_with_its_release() {
    let lifecycle = "resource \"a\" \"b\" {\n lifecycle {\n action_trigger {}\n }\n}";
    for (source, construct, release) in [
        ("action \"a\" \"b\" {}", "`action` block", "Terraform 1.14"),
        ("list \"a\" \"b\" {}", "`list` block", "Terraform 1.14"),
        (lifecycle, "`action_trigger` block", "Terraform 1.14"),
        (
            "terraform {\n state_store \"a\" {}\n}",
            "`state_store`",
            "Terraform 1.13",
        ),
        (
            "output \"o\" {\n value = 1\n type = number\n}",
            "`type`",
            "Terraform 1.15",
        ),
        (
            "resource \"terraform_data\" \"a\" {\n store {}\n}",
            "`store`",
            "Terraform 1.16",
        ),
        (
            "locals { a = try(convert(1, string), 0) }",
            "`convert`",
            "Terraform 1.15",
        ),
        (
            "locals { a = true ? 1 : core::assumenotnull(1) }",
            "`assumenotnull`",
            "OpenTofu 1.13",
        ),
        (
            "module \"m\" { source = \"./import\" }",
            "`import` block",
            "Terraform 1.16",
        ),
        (
            "module \"m\" {\n source = \"./empty\"\n ignore_nested_deprecations = true\n}",
            "`ignore_nested_deprecations`",
            "Terraform 1.15",
        ),
    ] {
        let import = ("import/main.tf", "import {\n to = a.b\n id = \"c\"\n}");
        let text = errors(&[("main.tf", source), import, ("empty/main.tf", "")], &[]);
        let expected = [construct, release, "the language of OpenTofu 1.12"];
        assert!(expected.iter().all(|part| text.contains(part)), "{text}");
        assert_eq!(text.matches("error:").count(), 1, "{text}");
    }
    let json = r#"{"locals": {"a": "${can(convert(1, string))}"}, "action": {"a": {"b": {}}}}"#;
    let text = errors(&[("main.tf.json", json)], &[]);
    assert!(
        text.contains("function `convert`") && text.contains("`action` block"),
        "{text}"
    );
}

#[test]
fn same_names_are_valid_in_other_places() {
    let main = r#"
        resource "a" "b" {
          action { type = "allow" }
          store = provider::a::convert(1)
        }
        module "m" {
          source                     = "./m"
          ignore_nested_deprecations = []
        }"#;
    let child = r#"variable "ignore_nested_deprecations" { type = list(string) }"#;
    load(&[("main.tf", main), ("m/main.tf", child)], &[]);
}
