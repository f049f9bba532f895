//! Compiles the provisioners of a resource.
//!
//! The engine evaluates a resource's properties before creating the object. That is too early for
//! provisioners, which can reference the object as `self`. Their arguments are therefore stored
//! unevaluated in the string `body`, in the same encoding as a stack output. The engine fills in
//! only `inputs`, the attributes of other resources that `body` references. The provisioner
//! evaluates `body` when it runs.
//!
//! **This format is persisted**, and is read by `anneal-provisioner`:
//!
//! ```text
//! PROVISIONER = {"type", "destroy", "optional", "arguments": BLOCK, "connection"?: BLOCK}
//! BLOCK       = {"body", "self": NAME, "inputs": [{"resource", "attribute", "value", "sensitive"}]}
//! ```
//!
//! The `value` of an ephemeral input is stored as null, and is filled in just before use. See the
//! `late` module.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::{Reference, body};
use anneal_hcl_config::{Config, Connection, OnFailure, Provisioner, ProvisionerWhen};
use anneal_hcl_plan::{connection_schema, provisioner_schema};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::{Marks, Name, Type, Value};

use super::check_depth;
use super::instances::Instance;
use crate::encode::{encode, with_language};
use crate::late::is_late_value;
use crate::operation::{AttributeRef, Obstacle, Operation};
use crate::symbolic::{Outcome, Site, Symbolic, not_planned};
use crate::term::{Kind, Term};

type Arguments = BTreeMap<Name, Term>;

const UNSUPPORTED_CONNECTION_ARGUMENTS: [&str; 8] = [
    "agent_identity",
    "bastion_certificate",
    "certificate",
    "proxy_host",
    "proxy_port",
    "proxy_scheme",
    "proxy_user_name",
    "proxy_user_password",
];

/// The `connection` block arguments that are always treated as secrets, even if their values are
/// not marked sensitive.
const CREDENTIALS: [&str; 4] = [
    "bastion_password",
    "bastion_private_key",
    "password",
    "private_key",
];

/// Returns the value of `provisioners` in the resource's `$terraform` property.
pub(super) fn compile<'a>(
    symbolic: &Symbolic<'a>,
    site: &Site<'a>,
    instance: &Instance<'a>,
) -> Outcome<Option<Term>> {
    if instance.block.provisioners.is_empty() {
        return Ok(None);
    }
    let site = site.bind("self", own_object(instance));
    let mut steps = Vec::new();
    for provisioner in &instance.block.provisioners {
        let name = &provisioner.type_name;
        let schema = provisioner_schema(name).ok_or_else(|| not_planned(name))?;
        let store = |arguments| match stored_block(arguments, &instance.name) {
            Err(Obstacle::Invalid(error)) => Err(error.or_at(&provisioner.span)),
            stored => Ok(stored.unwrap_or_else(Term::blocked)),
        };
        let flag = |flag| Term::from(Value::bool(flag));
        let arguments = symbolic.body(&site, &provisioner.body, &schema, Marks::NONE)?;
        let mut step = Arguments::from([
            ("type".into(), text(name)),
            (
                "destroy".into(),
                flag(provisioner.when == ProvisionerWhen::Destroy),
            ),
            (
                "optional".into(),
                flag(provisioner.on_failure == OnFailure::Continue),
            ),
            ("arguments".into(), store(arguments)?),
        ]);
        if &**name != "local-exec" {
            let shared = instance.block.connection.as_ref();
            let connection = connection(symbolic, &site, shared, provisioner)?;
            step.insert("connection".into(), store(connection)?);
        }
        steps.push(Term::object(step));
    }
    Ok(Some(Term::tuple(steps)))
}

/// Fails if a `removed` block has provisioners. Provisioners are stored in a resource's definition,
/// and no definition is compiled for a removed resource.
pub(super) fn reject_in_removed_blocks(config: &Config) -> Result<(), Diagnostic> {
    let removed = config.modules().flat_map(|node| &node.module.removed);
    match removed.flat_map(|block| &block.provisioners).next() {
        None => Ok(()),
        Some(provisioner) => Err(Diagnostic::error(
            "a provisioner in a `removed` block is not supported",
        )
        .with_detail("Keep the `resource` block with its provisioner, and set `count = 0`.")
        .at(&provisioner.span)),
    }
}

fn text(text: &str) -> Term {
    Value::string(text).into()
}

/// Returns the object that a provisioner's expressions access as `self`.
///
/// If any part of an attribute is secret, the whole attribute is marked sensitive. This matches how
/// references from other resources behave during the apply.
fn own_object(instance: &Instance<'_>) -> Term {
    let estimate = instance.term.estimate().map_children(|step, attribute| {
        let planned = instance.planned.child(&step);
        (attribute.clone()).with_marks(planned.map_or(Marks::NONE, Value::deep_marks))
    });
    Term::resource(instance.name.clone(), estimate)
}

/// Merges the provisioner's `connection` block over the `shared` block of its resource.
fn connection<'a>(
    symbolic: &Symbolic<'a>,
    site: &Site<'a>,
    shared: Option<&Connection>,
    provisioner: &Provisioner,
) -> Outcome<Arguments> {
    let (schema, mut arguments) = (connection_schema(), Arguments::new());
    for block in shared.into_iter().chain(&provisioner.connection) {
        arguments.extend(symbolic.body(site, &block.body, &schema, Marks::NONE)?);
    }
    let known = |name: &str| arguments.get(name)?.known()?.as_str();
    let is_set = |name: &&str| arguments.contains_key(*name) && known(name) != Some("");
    let problem = if known("type").is_some_and(|it| !matches!(it, "" | "ssh")) {
        "only `ssh` connections are supported, not `winrm` or other types".to_owned()
    } else if known("target_platform").is_some_and(|it| !matches!(it, "" | "unix")) {
        "only the `target_platform` \"unix\" is supported".to_owned()
    } else if let Some(name) = UNSUPPORTED_CONNECTION_ARGUMENTS.into_iter().find(is_set) {
        format!("the connection argument `{name}` is not supported")
    } else if !arguments.contains_key("host") {
        "the provisioner needs a `connection` block that sets `host`".to_owned()
    } else {
        for name in CREDENTIALS {
            if let Some(term) = arguments.get_mut(name) {
                *term = term.clone().marked(Marks::SENSITIVE);
            }
        }
        return Ok(arguments);
    };
    Err(Diagnostic::error(problem).at(&provisioner.span).into())
}

fn stored_block(arguments: Arguments, own_name: &str) -> Result<Term, Obstacle> {
    let (term, mut references) = (Term::object(arguments), BTreeSet::new());
    let plain = encode(&term, &mut references)?;
    check_depth(body::output_depth(&plain))?;
    let encoded = with_language(&body::encode_output(&plain));
    let (leaves, marks) = inspect(&term);
    references.retain(|reference| reference.resource != own_name);
    let inputs = references.iter().map(|it| input(it, &leaves));
    let encoded = text(&String::from_utf8_lossy(&encoded));
    Ok(Term::object(Arguments::from([
        ("body".into(), encoded.marked(marks)),
        ("self".into(), text(own_name)),
        ("inputs".into(), Term::tuple(inputs.collect())),
    ])))
}

/// The resource attributes that an expression reads. Maps `(resource name, attribute name)` to the
/// `Term` that references the attribute.
type Leaves = BTreeMap<(String, String), Term>;

/// Walks all subexpressions of `term`. Returns the resource attributes that they read, and the
/// union of their marks, such as sensitive.
fn inspect(term: &Term) -> (Leaves, Marks) {
    let (mut leaves, mut marks) = (Leaves::new(), Marks::NONE);
    // Terms are identified by memory address. Holding each visited term prevents address reuse.
    let mut visited = BTreeMap::new();
    let mut open = vec![term.clone()];
    while let Some(term) = open.pop() {
        if visited.insert(term.identity(), term.clone()).is_some() {
            continue;
        }
        marks |= term.estimate().deep_marks();
        match term.kind() {
            Kind::Known => {}
            Kind::Pending(Operation::Attribute(it), _) => {
                let key = (it.resource.to_string(), it.attribute.to_string());
                leaves.insert(key, term.clone());
            }
            Kind::Pending(_, operands) => open.extend(operands.iter().cloned()),
            _ => open.extend(term.parts().unwrap_or_default()),
        }
    }
    (leaves, marks)
}

fn input(reference: &Reference, leaves: &Leaves) -> Term {
    let resource = reference.resource.clone();
    let key = (resource, reference.attribute.clone().unwrap_or_default());
    if is_late_value(&key.0) {
        return Term::from(Value::object([
            ("resource", Value::string(key.0)),
            ("attribute", Value::string(key.1)),
            ("value", Value::null(Type::Dynamic)),
            ("sensitive", Value::bool(true)),
        ]));
    }
    // `leaves` holds the attribute references that appear in the expression. Reading a dynamically
    // typed attribute also requires the resource's `$types` attribute, which the expression never
    // mentions. A failed lookup therefore means `$types`, so build that reference here.
    let value = leaves.get(&key).cloned().unwrap_or_else(|| {
        let types = AttributeRef {
            resource: key.0.as_str().into(),
            attribute: key.1.as_str().into(),
            ty: Type::Dynamic,
            sensitive: false,
        };
        Term::leaf(Operation::Attribute(Arc::new(types)), Value::dynamic())
    });
    // Defer `issensitive` until the apply, when the engine knows whether the attribute holds a
    // secret.
    let is_sensitive = Term::deferred(Operation::call("issensitive"), vec![value.clone()]);
    Term::object(Arguments::from([
        ("resource".into(), text(&key.0)),
        ("attribute".into(), text(&key.1)),
        ("value".into(), value),
        ("sensitive".into(), is_sensitive),
    ]))
}
