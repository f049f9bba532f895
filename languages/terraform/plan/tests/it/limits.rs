//! Tests the planner on very large and deeply nested configurations.

use anneal_budget::Budget;
use anneal_budget::Limits;
use anneal_tf_plan::State;

use crate::harness::{Setup, assert_contains, render};

const DEPTH: usize = 10_000;

fn chain(first: &str) -> Setup {
    let links: String = (1..=DEPTH)
        .map(|n| format!("l{n} = local.l{}\n", n - 1))
        .collect();
    Setup::new(&format!(
        "locals {{\nl0 = {first}\n{links}}}\noutput \"o\" {{ value = local.l{DEPTH} }}"
    ))
}

#[test]
fn a_long_chain_of_references_needs_no_deep_stack() {
    assert_eq!(
        render(&chain("1").plan(&State::default()).outputs["o"].after),
        "1"
    );
}

#[test]
fn a_long_cycle_has_a_short_error() {
    let errors = chain(&format!("local.l{DEPTH}")).errors();
    assert_contains(&errors, &["dependency cycle", "(9981 more)"]);
}

#[test]
fn each_instance_pays_for_indexing_another_instance() {
    let main = r#"
        resource "terraform_data" "a" {
          count = 3000
          input = count.index
        }
        module "m" {
          source = "./m"
          count  = 3000
          n      = terraform_data.a[count.index].input
        }
        resource "terraform_data" "b" {
          count = 3000
          input = module.m[count.index].o
          triggers_replace = element(terraform_data.a[*].id, count.index)
        }
    "#;
    let module = "variable \"n\" {}\noutput \"o\" { value = var.n }";
    let setup = Setup::load(&[("main.tf", main), ("m/main.tf", module)], &[]);
    // The evaluation budget is a base amount plus a fixed allowance per instance. Keep the base
    // small, so that the test fails if the work grows quadratically with the number of instances.
    let limits = Limits {
        steps: 10_000,
        ..Limits::default()
    };
    let plan = Budget::new(&limits).run(|| setup.plan(&State::default()));
    assert_eq!(
        render(plan.resources[5999].after.get("input").unwrap()),
        "2999"
    );
    assert_eq!(plan.module_keys.values().next().unwrap().len(), 3000);
    assert!(plan.resource_keys.values().all(|keys| keys.len() == 3000));
}

#[test]
fn a_huge_count_is_rejected() {
    let setup = Setup::new(r#"resource "terraform_data" "a" { count = 1e12 }"#);
    assert_contains(&setup.errors(), &["more than 1000000 instances"]);
}

#[test]
fn an_error_in_every_instance_is_listed_a_few_times() {
    let setup =
        Setup::new("resource \"terraform_data\" \"a\" {\ncount = 500\ninput = [][count.index]\n}");
    assert!((1..=6).contains(&setup.errors().matches("error:").count()));
}

#[test]
fn a_huge_value_with_shared_parts_is_rejected() {
    let doubled = |n: usize| format!("l{} = [local.l{n}, local.l{n}]\n", n + 1);
    let locals: String = (0..23).map(doubled).collect();
    let setup = Setup::new(&format!(
        "locals {{\nl0 = 1\n{locals}}}\nresource \"terraform_data\" \"a\" {{ input = local.l23 }}"
    ));
    let errors = Budget::new(&Limits::default()).run(|| setup.errors());
    assert_contains(&errors, &["the plan is too large"]);
}
