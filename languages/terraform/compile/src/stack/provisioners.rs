//! Compiles the provisioners of a resource.
//!
//! The engine evaluates a resource's properties before creating the object. That is too early for
//! provisioners, which can reference the object as `self`. Their arguments are therefore stored
//! unevaluated in the string `body`, in the same encoding as a stack output. The engine fills in
//! only `inputs`, the attributes of other resources that `body` references. The provisioner
//! evaluates `body` when it runs.
//!
//! **This format is persisted**, and is read by `anneal-tf-provisioner`:
//!
//! ```text
//! PROVISIONER = {"type", "destroy", "optional", "arguments": BLOCK, "connection"?: BLOCK,
//!                "files"?: {PATH: SHA256}}
//! BLOCK       = {"body", "self": NAME, "inputs": [{"resource", "attribute", "value", "sensitive"}],
//!                "secrets"?: [TEXT], "secret_attributes"?: [NAME]}
//! ```
//!
//! A command can print a secret without the rest of the argument that contains the secret. A block
//! with a sensitive argument therefore lists the `secrets` that were folded into `body`, and the
//! `secret_attributes` of `self` that `body` reads.
//!
//! The `value` of an ephemeral input is stored as null, and is filled in just before use. See the
//! `late` module.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;

use anneal_definition::{Reference, body};
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, InstanceKey, ModuleInstance};
use anneal_tf_modules::{Config, Connection, OnFailure, Provisioner, ProvisionerWhen, Repetition};
use anneal_tf_plan::store::{self, STORE};
use anneal_tf_plan::{Action, ResourceChange, connection_schema, provisioner_schema};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Marks, Name, Step, Type, Value};
use serde_json::{Value as Json, json};

use super::instances::{Instance, unknown_object};
use super::{Compiler, check_depth, rejection};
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

/// The provisioners of one object.
pub(super) struct Provisioned<'p> {
    provisioners: &'p [Provisioner],
    /// The `connection` block that the provisioners share.
    connection: Option<&'p Connection>,
    /// The name of the object's resource.
    name: &'p str,
    /// The value of `self`.
    object: Term,
}

impl<'p> Provisioned<'p> {
    pub(super) fn of(instance: &'p Instance<'_>) -> Option<Self> {
        (!instance.block.provisioners.is_empty()).then(|| Self {
            provisioners: &instance.block.provisioners,
            connection: instance.block.connection.as_ref(),
            name: &instance.name,
            object: own_object(&instance.name, instance.term.estimate(), instance.planned),
        })
    }
}

/// Returns the value of `provisioners` in the resource's `$terraform` property.
pub(super) fn compile<'a>(
    symbolic: &Symbolic<'a>,
    site: &Site<'a>,
    provisioned: &Provisioned<'_>,
) -> Outcome {
    let site = site.bind("self", provisioned.object.clone());
    let mut steps = Vec::new();
    for provisioner in provisioned.provisioners {
        let name = &provisioner.type_name;
        let schema = provisioner_schema(name).ok_or_else(|| not_planned(name))?;
        let store = |arguments| match stored_block(symbolic, &site, arguments, provisioned.name) {
            Err(Obstacle::Invalid(error)) => Err(error.or_at(&provisioner.span)),
            stored => Ok(stored.unwrap_or_else(Term::blocked)),
        };
        let flag = |flag| Term::from(Value::bool(flag));
        let arguments = symbolic.body(&site, &provisioner.body, &schema, Marks::NONE)?;
        let files = symbolic.file_digests(&site, &provisioner.body)?;
        let files =
            (!files.is_empty() && provisioner.when != ProvisionerWhen::Destroy).then(|| {
                let (_, marks) = inspect(&Term::object(arguments.clone()));
                let marks = marks.without_ephemeral();
                (Name::from("files"), Term::object(files).marked(marks))
            });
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
        step.extend(files);
        if &**name != "local-exec" {
            let connection = connection(symbolic, &site, provisioned.connection, provisioner)?;
            step.insert("connection".into(), store(connection)?);
        }
        steps.push(Term::object(step));
    }
    Ok(Term::tuple(steps))
}

/// Returns the addresses of the `resource` blocks that declare a destroy-time provisioner.
fn destroying_blocks(config: &Config) -> Vec<Json> {
    let is_destroy = |provisioner: &Provisioner| provisioner.when == ProvisionerWhen::Destroy;
    let mut addresses = Vec::new();
    for node in config.modules() {
        for (resource, block) in &node.module.resources {
            if block.provisioners.iter().any(is_destroy) {
                let (module, resource) = (node.path.clone(), resource.clone());
                addresses.push(ConfigResource { module, resource }.to_string().into());
            }
        }
    }
    addresses
}

impl Compiler<'_> {
    /// Returns the value of
    /// [`DESTROY_PROVISIONERS_KEY`](anneal_definition::provider::DESTROY_PROVISIONERS_KEY). An engine
    /// uses the first entry that matches an object.
    pub(super) fn destroy_provisioners(&self) -> Result<Vec<Json>, Diagnostic> {
        let (mut entries, blocks) = (Vec::new(), destroying_blocks(self.context.config));
        // As in OpenTofu, a tainted or deposed object runs no provisioner. An uninstall script would
        // remove what the successor needs. The `id` keeps the entry from matching that successor.
        let skip = |address: &InstanceAddress, id: Option<&str>| {
            let block = Json::from(address.config_resource().to_string());
            let name = address.to_resource_name();
            blocks
                .contains(&block)
                .then(|| json!({ "resource": name, "id": id, "provisioners": [] }))
        };
        for (name, id) in &self.options.deposed {
            if let Some(address) = InstanceAddress::from_resource_name(name)
                && self
                    .plan
                    .create_before_destroy
                    .contains(&address.config_resource())
            {
                entries.extend(skip(&address, Some(id)));
            }
        }
        for change in &self.plan.resources {
            let deletes = matches!(
                change.action,
                Action::Delete | Action::DeleteThenCreate | Action::CreateThenDelete
            );
            if !deletes || !self.is_applied(&change.address) {
                continue;
            }
            let stored = self.plan.stored_address(change);
            let id = change.before.get("id").and_then(Value::as_str);
            let entry = match change.action {
                _ if self.options.tainted.contains(&stored.to_resource_name()) => {
                    Ok(skip(stored, id))
                }
                Action::CreateThenDelete => Ok(skip(&change.address, id)),
                Action::Delete => self.removed_provisioners(change),
                _ => self.edited_provisioners(change),
            };
            entries.extend(
                entry.map_err(|obstacle| rejection(obstacle).for_address(&change.address))?,
            );
        }
        entries.extend(blocks);
        Ok(entries)
    }

    /// A replaced object moves with its resource, but a removed object does not.
    fn name_at_deletion(&self, change: &ResourceChange) -> String {
        match change.action {
            Action::Delete => self.plan.stored_address(change).to_resource_name(),
            _ => change.address.to_resource_name(),
        }
    }

    /// Compiles the provisioners that a `removed` block declares for the object that `change`
    /// deletes, or else the [`Self::edited_provisioners`].
    fn removed_provisioners(&self, change: &ResourceChange) -> Result<Option<Json>, Obstacle> {
        let address = &change.address;
        let mut modules = successors(Some(address.module.clone()), ModuleInstance::parent);
        let block = address.config_resource();
        let found = modules.find_map(|module| {
            let node = self.context.config.module(&module.path())?;
            let removed = node.module.removed.iter().find(|removed| {
                let path = module.join(removed.from.module()).path();
                removed.from.resource() == Some(&block.resource) && path == block.module
            })?;
            (removed.destroy && !removed.provisioners.is_empty()).then_some((module, removed))
        });
        let Some((module, removed)) = found else {
            return self.edited_provisioners(change);
        };
        self.destroy_entry(change, &module, &removed.provisioners, None)
    }

    /// Compiles the destroy provisioners of the object's `resource` block. Returns `None` if the
    /// object has the same provisioners stored, because every provider call receives all entries.
    fn edited_provisioners(&self, change: &ResourceChange) -> Result<Option<Json>, Obstacle> {
        let (address, config) = (&change.address, self.context.config);
        let stored = self.plan.stored_address(change);
        let applied = self
            .options
            .applied_provisioners
            .get(&stored.to_resource_name());
        // After a switch between `count` and `for_each`, only the stored provisioners fit the key.
        let block = config.resource(&address.config_resource());
        let Some(block) = block.filter(|block| match block.repetition {
            Repetition::Count(_) => matches!(address.key, InstanceKey::Int(_)),
            Repetition::ForEach(_) => matches!(address.key, InstanceKey::String(_)),
            _ => true,
        }) else {
            return Ok(None);
        };
        let mut provisioners = block.provisioners.to_vec();
        provisioners.retain(|provisioner| provisioner.when == ProvisionerWhen::Destroy);
        if provisioners.is_empty() {
            return Ok(None);
        }
        let connection = block.connection.as_ref();
        let entry = self.destroy_entry(change, &address.module, &provisioners, connection)?;
        let applied = applied
            .into_iter()
            .flatten()
            .filter(|step| step["destroy"] == true);
        let applied = Json::from_iter(applied.cloned());
        Ok(entry.filter(|entry| stored != address || entry["provisioners"] != applied))
    }

    fn destroy_entry(
        &self,
        change: &ResourceChange,
        module: &ModuleInstance,
        provisioners: &[Provisioner],
        connection: Option<&Connection>,
    ) -> Result<Option<Json>, Obstacle> {
        let name = self.name_at_deletion(change);
        let provisioned = Provisioned {
            provisioners,
            connection,
            name: &name,
            object: own_object(&name, &unknown_object(&change.schema), &change.before),
        };
        let symbolic = &self.symbolic;
        let mut site = symbolic.site(module)?.instance(&change.address.key, None);
        site.deleted = Some((name.clone(), change.before.clone()));
        let steps = symbolic.run(|| compile(symbolic, &site, &provisioned))?;
        let steps = encode(&steps, &mut BTreeSet::new())?.to_json();
        Ok(Some(json!({ "resource": name, "provisioners": steps })))
    }
}

fn text(text: &str) -> Term {
    Value::string(text).into()
}

/// Returns the object that a provisioner's expressions access as `self`.
///
/// If any part of an attribute is secret, the whole attribute is marked sensitive. This matches how
/// references from other resources behave during the apply.
fn own_object(name: &str, unknown: &Value, planned: &Value) -> Term {
    let estimate = unknown.map_children(|step, attribute| {
        let planned = planned.child(&step);
        let is_public = matches!(&step, Step::Attribute(name) if &**name == STORE)
            && planned.is_some_and(store::is_public);
        match planned {
            Some(planned) if !is_public => attribute.clone().with_marks(planned.deep_marks()),
            _ => attribute.clone(),
        }
    });
    Term::resource(name.into(), estimate)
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

fn stored_block(
    symbolic: &Symbolic<'_>,
    site: &Site<'_>,
    arguments: Arguments,
    own_name: &str,
) -> Result<Term, Obstacle> {
    let (term, mut references) = (Term::object(arguments), BTreeSet::new());
    let plain = encode(&term, &mut references)?;
    check_depth(body::output_depth(&plain))?;
    let encoded = with_language(&body::encode_output(&plain));
    let (leaves, marks) = inspect(&term);
    references.retain(|reference| reference.resource != own_name);
    let inputs = references.iter().map(|it| input(it, &leaves));
    let encoded = String::from_utf8_lossy(&encoded);
    let mut block = Arguments::from([
        ("body".into(), text(&encoded).marked(marks)),
        ("self".into(), text(own_name)),
        ("inputs".into(), Term::tuple(inputs.collect())),
    ]);
    if marks.sensitive {
        let is_used = |secret: &String| {
            let quoted = Json::from(secret.as_str()).to_string();
            encoded.contains(&quoted[1..quoted.len() - 1])
        };
        let secrets = symbolic.secrets(site).into_iter().filter(is_used);
        let secrets = Value::tuple(secrets.map(Value::string)).with_marks(Marks::SENSITIVE);
        block.insert("secrets".into(), secrets.into());
        let own = leaves.iter().filter(|((resource, _), term)| {
            resource == own_name && term.estimate().marks().sensitive
        });
        let own = own.map(|((_, attribute), _)| text(attribute));
        block.insert("secret_attributes".into(), Term::tuple(own.collect()));
    }
    Ok(Term::object(block))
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
