//! Tests of implicit dependencies, using a small network and rules like those of a network
//! provider.

use std::collections::BTreeMap;

use anneal_definition::{
    ComesAfter, Compiled, Files, Input, Limits, MapCatalog, SourceText, TypeSchema,
};

use crate::compile::compile;

const RULES: &[(&str, &str, &str, &str)] = &[
    ("Port", "network|network_id", "Subnet", "network|network_id"),
    (
        "Server",
        "networks[].network|uuid",
        "Subnet",
        "network|network_id",
    ),
    (
        "Router",
        "external_gateway_info.network",
        "Subnet",
        "network|network_id",
    ),
    (
        "RouterGateway",
        "router_id",
        "RouterInterface",
        "router|router_id",
    ),
    (
        "RouterGateway",
        "network|network_id",
        "Subnet",
        "network|network_id",
    ),
    (
        "FloatingIP",
        "floating_network",
        "RouterGateway",
        "network|network_id",
    ),
    (
        "FloatingIP",
        "floating_network",
        "Router",
        "external_gateway_info.network",
    ),
    (
        "FloatingIP",
        "port_id>fixed_ips[].subnet",
        "RouterInterface",
        "subnet|subnet_id",
    ),
    (
        "FloatingIP",
        "port_id>network|network_id",
        "RouterInterface",
        "subnet|subnet_id>network|network_id",
    ),
];

fn catalog() -> MapCatalog {
    let any = || TypeSchema {
        any_property: true,
        any_attribute: true,
        ..TypeSchema::default()
    };
    let mut types = BTreeMap::from([("Net".to_owned(), any()), ("Plain".to_owned(), any())]);
    for (after, own, first, others) in RULES {
        types.entry((*first).to_owned()).or_insert_with(any);
        let schema = types.entry((*after).to_owned()).or_insert_with(any);
        schema.comes_after.push(ComesAfter {
            type_name: (*first).to_owned(),
            own: (*own).to_owned(),
            others: (*others).to_owned(),
        });
    }
    MapCatalog { types }
}

fn compiled(resources: &str, limits: &Limits) -> Result<Compiled, String> {
    let text = format!(
        "heat_template_version: 2021-04-16
parameters: {{public: {{type: string, default: public}}, unwanted: {{type: boolean, default: false}}}}
conditions: {{never: {{get_param: unwanted}}}}
resources:
{resources}"
    );
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: &text,
        },
        environments: &[],
        parameters: &BTreeMap::new(),
        files: &Files::new(),
        previous: None,
        delegated: None,
        catalog: &catalog(),
        limits,
        uuid_tag: None,
    })
    .map_err(|problems| problems.to_string())
}

/// Returns the `depends_on` list of each resource, formatted as `a: b c`.
fn waits(resources: &str) -> Vec<String> {
    let compiled = compiled(resources, &Limits::default()).unwrap();
    let waits = compiled.resources.iter().filter_map(|resource| {
        let first = &resource.definition.as_ref()?.depends_on;
        (!first.is_empty()).then(|| format!("{}: {}", resource.name, first.join(" ")))
    });
    let mut waits: Vec<String> = waits.collect();
    waits.sort();
    waits
}

#[test]
fn resources_on_a_network_depend_on_its_subnets() {
    let found = waits(
        "
  net: {type: Net}
  other: {type: Net}
  old: {type: Subnet, properties: {network_id: {get_resource: net}}}
  sub: {type: Subnet, properties: {network: {get_resource: net}}}
  else: {type: Subnet, properties: {network: {get_resource: other}}}
  out: {type: Subnet, condition: never, properties: {network: {get_resource: net}}}
  shared: {type: Subnet, properties: {network: public}}
  port: {type: Port, properties: {network_id: {get_resource: net}}}
  server: {type: Server, properties: {networks: [{network: {get_resource: net}}, {network: {get_param: public}}]}}
  lone: {type: Server, properties: {networks: [{port: {get_resource: port}}]}}
  router: {type: Router, properties: {external_gateway_info: {network: {get_param: public}}}}
  unlike: {type: Plain, properties: {network: {get_resource: net}}}
",
    );
    let expected = ["port: old sub", "router: shared", "server: old shared sub"];
    assert_eq!(found, expected);
}

#[test]
fn floating_ip_depends_on_the_route_to_its_port() {
    let found = waits(
        "
  net: {type: Net}
  sub: {type: Subnet, properties: {network: {get_resource: net}}}
  router: {type: Router}
  gateway: {type: RouterGateway, properties: {router_id: {get_resource: router}, network: public}}
  link: {type: RouterInterface, properties: {router: {get_resource: router}, subnet: {get_resource: sub}}}
  fixed: {type: RouterInterface, properties: {router: {get_resource: router}, subnet: given}}
  port: {type: Port, properties: {network: {get_resource: net}, fixed_ips: [{subnet: given}]}}
  ip: {type: FloatingIP, properties: {floating_network: public, port_id: {get_resource: port}}}
  loose: {type: FloatingIP, properties: {floating_network: elsewhere, port_id: given}}
",
    );
    let expected = ["gateway: fixed link", "ip: fixed gateway link", "port: sub"];
    assert_eq!(found, expected);
}

#[test]
fn explicit_dependencies_take_precedence_and_are_not_duplicated() {
    let found = waits(
        "
  net: {type: Net}
  a: {type: Subnet, depends_on: server, properties: {network: {get_resource: net}}}
  b: {type: Subnet, properties: {network: {get_resource: net}}}
  c: {type: Subnet, properties: {network: {get_resource: net}}}
  port: {type: Port, depends_on: b, properties: {network: {get_resource: net}, c: {get_resource: c}}}
  server: {type: Server, properties: {networks: [{port: {get_resource: port}}]}}
",
    );
    assert_eq!(found, ["a: server", "port: b"]);
}

#[test]
fn search_for_implicit_dependencies_is_bounded() {
    let mut resources = String::new();
    for n in 0..40 {
        resources.push_str(&format!(
            "  s{n}: {{type: Subnet, properties: {{network: n}}}}\n  p{n}: {{type: Port, properties: {{network: n}}}}\n"
        ));
    }
    let limits = Limits {
        unwritten_dependencies: 1_600,
        ..Limits::default()
    };
    let error = compiled(&resources, &limits).unwrap_err();
    assert!(
        error.contains("finding implicit dependencies takes more than 1600 steps"),
        "{error}"
    );
    assert!(compiled(&resources, &Limits::default()).is_ok());
}
