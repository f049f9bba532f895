//! Tests the dependency edges between compiled resources. The number of references must grow only
//! linearly with the number of instances. Dependencies that are not expressed by a reference, such
//! as `depends_on`, must not be lost.

use anneal_definition::{Budget, Limits, order::dependency_names};

use crate::harness::Setup;
use crate::{compile_plan, compiled, definition, options};

const NETWORK: &str = r#"
variable "n" {}
resource "fake_server" "subnet" { count = var.n }
output "ids" { value = fake_server.subnet[*].id }
output "subnets" { value = fake_server.subnet }
"#;

#[test]
fn indexed_references_select_a_single_instance() {
    let consumer = r#"
        variable "ids" { type = list(string) }
        resource "fake_server" "it" {
          count = length(var.ids)
          name  = element(concat(var.ids, [""]), count.index)
        }"#;
    for expr in [
        "module.net.ids[count.index]",
        "element(module.net.ids, count.index + 5)",
        "try(module.net.subnets[count.index].id, \"\")",
        "try(module.net.subnets[9].id, module.net.subnets.*.id[count.index])",
        "lookup(merge({}, local.by_name), \"s${count.index}\", null)",
        "flatten([for s in module.net.subnets : [s.id]])[count.index]",
        "values(local.by_name)[count.index]",
        "coalescelist([], true ? module.net.ids : [])[count.index]",
        "upper(\"x-${slice(tolist(module.net.ids), 0, 5)[count.index]}\")",
    ] {
        let main = format!(
            r#"
            module "net" {{
              source = "./net"
              n      = 5
            }}
            module "app" {{
              source = "./app"
              ids    = module.net.ids
            }}
            locals {{ by_name = {{ for i, id in module.net.ids : "s${{i}}" => id }} }}
            resource "fake_server" "it" {{
              count = 5
              name  = {expr}
            }}"#
        );
        let files = [
            ("main.tf", &*main),
            ("net/a.tf", NETWORK),
            ("app/a.tf", consumer),
        ];
        let compiled = compiled(&Setup::load(&files, &[]));
        for name in ["fake_server.it[3]", "module.app/fake_server.it[3]"] {
            let edges: Vec<_> = dependency_names(definition(&compiled, name)).collect();
            assert_eq!(edges, ["module.net/fake_server.subnet[3]"], "{expr}");
        }
    }
}

#[test]
fn steps_and_edges_are_linear_in_the_number_of_instances() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "a" { count = 1000 }
        resource "fake_server" "b" {
          for_each = { for i, a in fake_server.a : "k${i}" => a }
          name     = each.value.id
        }
        resource "fake_server" "c" {
          count = 1000
          name  = element(concat(fake_server.a[*].id, [""]), count.index)
        }"#,
    );
    let plan = setup.plan(&Default::default());
    let limits = Limits {
        steps: 10_000,
        ..Limits::default()
    };
    let compiled = Budget::new(&limits).run(|| compile_plan(&setup, &plan, &options()));
    let definitions = compiled
        .compiled
        .resources
        .into_iter()
        .flat_map(|it| it.definition);
    let edges: usize = definitions.map(|it| dependency_names(&it).count()).sum();
    assert_eq!(edges, 2_000);
}

#[test]
fn dependencies_without_a_reference_are_kept_within_a_module_instance() {
    let child = r#"
        resource "fake_server" "a" { count = 2 }
        resource "fake_server" "explicit" {
          name       = fake_server.a[0].id
          depends_on = [fake_server.a]
        }
        resource "fake_server" "none" {
          count = 0
          name  = fake_server.explicit.id
        }
        resource "fake_server" "folded" { name = length(fake_server.none) }"#;
    let main = "module \"m\" {\n source = \"./m\"\n count = 2\n}";
    let compiled = compiled(&Setup::load(&[("main.tf", main), ("m/a.tf", child)], &[]));
    let name = |name: &str| format!("module.m[1]/fake_server.{name}");
    let depends_on = |of: &str| &definition(&compiled, &name(of)).depends_on;
    assert_eq!(*depends_on("explicit"), [name("a[1]")]);
    assert_eq!(*depends_on("folded"), [name("explicit")]);
}

#[test]
fn shared_locals_keep_bodies_small_and_long_chains_fit_the_stack() {
    let mut main = "resource \"fake_server\" \"a\" {}\n\
                    resource \"fake_server\" \"b\" { name = local.v3000 }\n\
                    locals {\n v0 = fake_server.a.id\n"
        .to_owned();
    for number in 1..=3_000 {
        let last = format!("local.v{}", number - 1);
        main += &match number {
            ..=60 => format!("v{number} = md5(\"${{{last}}}-${{{last}}}\")\n"),
            _ => format!("v{number} = {last}\n"),
        };
    }
    let compiled = compiled(&Setup::new(&(main + "}")));
    assert!(definition(&compiled, "fake_server.b").body.len() < 4_000);
}

#[test]
fn large_blocks_depend_on_each_other_through_a_barrier() {
    let barrier = |count: usize| {
        let compiled = compiled(&Setup::new(&format!(
            "resource \"fake_server\" \"a\" {{ count = {count} }}\n\
             resource \"fake_server\" \"b\" {{\n count = 200\n depends_on = [fake_server.a]\n}}"
        )));
        let [name] = &definition(&compiled, "fake_server.b[7]").depends_on[..] else {
            panic!("the instance must wait for the barrier only");
        };
        assert!(anneal_tf_compile::is_auxiliary(name));
        assert_eq!(definition(&compiled, name).depends_on.len(), count);
        assert_eq!(compiled.resources.len(), count + 201);
        name.clone()
    };
    assert_ne!(barrier(100), barrier(99));
}
