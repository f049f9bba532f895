use crate::load;

const FILES: [(&str, &str); 4] = [
    (
        "main.tf",
        r#"
        terraform {
          required_providers {
            rng = { source = "hashicorp/random", version = ">= 3" }
          }
        }
        provider "rng" {
          alias    = "b"
          for_each = { k = 1 }
        }
        resource "terraform_data" "a" {}
        module "empty" { source = "./empty" }
        module "m" {
          source    = "./m"
          providers = { random.x = rng.b["k"] }
        }"#,
    ),
    (
        "empty/main.tf",
        r#"
        provider "random" {}
        resource "random_pet" "a" {}"#,
    ),
    (
        "m/main.tf",
        r#"
        terraform {
          required_providers {
            random = { version = "< 4", configuration_aliases = [random.x] }
          }
        }
        resource "random_pet" "a" {}
        module "n" {
          source    = "../n"
          providers = { random = random.x }
        }"#,
    ),
    (
        "n/main.tf",
        r#"
        resource "random_pet" "a" {}
        resource "time_static" "a" {}"#,
    ),
];

#[test]
fn resources_use_passed_inherited_and_own_configurations() {
    let config = load(&FILES, &[]).config;
    let mut resolved = Vec::new();
    for node in config.modules() {
        for resource in node.module.resources.values() {
            let provider = config.resource_provider(&node.path, resource).unwrap();
            let key = provider.passed_key.iter();
            let key = key.map(|(key, call)| format!("{} of {call}", key.span().text()));
            let text = format!(
                "{}: {} {}",
                node.path,
                provider.address,
                key.collect::<String>()
            );
            resolved.push(text.replace("registry.opentofu.org/", "").trim().to_owned());
        }
    }
    assert_eq!(
        resolved,
        [
            r#": provider["terraform.io/builtin/terraform"]"#,
            r#"module.empty: module.empty.provider["hashicorp/random"]"#,
            r#"module.m: provider["hashicorp/random"]"#,
            r#"module.m.module.n: provider["hashicorp/random"].b ["k"] of module.m"#,
            r#"module.m.module.n: provider["hashicorp/time"]"#,
        ]
    );
}

#[test]
fn requirements_combine_the_constraints_of_all_modules() {
    let requirements = load(&FILES, &[]).config.provider_requirements();
    let requirements = requirements.iter();
    let listed: Vec<_> = requirements
        .map(|(provider, versions)| format!("{} ({versions})", provider.short()))
        .collect();
    let expected = [
        "hashicorp/random (>= 3.0.0, < 4.0.0)",
        "hashicorp/time ()",
        "terraform.io/builtin/terraform ()",
    ];
    assert_eq!(listed, expected);
}
