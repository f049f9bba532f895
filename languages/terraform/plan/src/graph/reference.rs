//! Resolves a reference, such as `aws_vpc.main.id`, to the declaration that it refers to.

use std::collections::BTreeMap;

use anneal_tf_modules::Repetition;
use anneal_tf_modules::address::{ResourceAddress, ResourceMode};
use anneal_tf_syntax::{Diagnostic, StepKind, Traversal};
use anneal_tf_value::Type;
use anneal_tf_value::schema::{AttributeKind, Block};

use super::{Graph, ModuleId, NodeId};
use crate::catalog::suggestion;

/// The thing that a reference names, such as the resource `aws_vpc.main` in `aws_vpc.main.id`.
#[derive(Clone, Copy)]
pub(crate) enum Referent {
    /// A variable, a local value or a resource.
    Node(NodeId),
    Module(ModuleId),
    CountIndex,
    EachKey,
    EachValue,
    SelfObject,
    PathModule,
    PathRoot,
    PathCwd,
    Workspace,
    Applying,
}

/// The referenced object, and the number of traversal steps that name it. The root name is not
/// counted, so `var.a` has one step, `.a`.
type Lookup = Result<(Referent, usize), Diagnostic>;

impl Graph<'_> {
    pub(crate) fn lookup(&self, module: ModuleId, traversal: &Traversal) -> Lookup {
        let symbols = &self.modules[module];
        let named = |noun, names: &BTreeMap<&str, usize>| {
            let name = attribute(traversal, 0)?;
            let known = names.keys().copied();
            (names.get(name).copied()).ok_or_else(|| undeclared(noun, name, known))
        };
        let fixed = |options: &[(&str, Referent)]| {
            let name = attribute(traversal, 0)?;
            let found = options.iter().find(|(option, _)| *option == name);
            found.map(|(_, referent)| (*referent, 1)).ok_or_else(|| {
                let names: Vec<_> = options.iter().map(|(option, _)| *option).collect();
                Diagnostic::error(format!("`{}` has no attribute `{name}`", traversal.root))
                    .with_detail(format!("The attributes are: {}.", names.join(", ")))
            })
        };
        let result = match traversal.root.as_str() {
            "var" => named("variable", &symbols.variables).map(|id| (Referent::Node(id), 1)),
            "local" => named("local value", &symbols.locals).map(|id| (Referent::Node(id), 1)),
            "module" => named("module", &symbols.children).map(|id| (Referent::Module(id), 1)),
            "count" => fixed(&[("index", Referent::CountIndex)]),
            "each" => fixed(&[("key", Referent::EachKey), ("value", Referent::EachValue)]),
            "self" => Ok((Referent::SelfObject, 0)),
            "path" => fixed(&[
                ("cwd", Referent::PathCwd),
                ("module", Referent::PathModule),
                ("root", Referent::PathRoot),
            ]),
            "terraform" | "tofu" => fixed(&[
                ("applying", Referent::Applying),
                ("workspace", Referent::Workspace),
            ]),
            _ => self.lookup_resource(module, traversal),
        };
        result.map_err(|error| error.at(&traversal.span()))
    }

    fn lookup_resource(&self, module: ModuleId, traversal: &Traversal) -> Lookup {
        let (mode, type_name, consumed) = match traversal.root.as_str() {
            "data" => (ResourceMode::Data, attribute(traversal, 0)?, 2),
            "ephemeral" => (ResourceMode::Ephemeral, attribute(traversal, 0)?, 2),
            "resource" => (ResourceMode::Managed, attribute(traversal, 0)?, 2),
            root if traversal.attr(0).is_none() => {
                return Err(Diagnostic::error(format!("unknown name `{root}`")).with_detail(
                    "A reference has a prefix, as in `var.NAME`, `local.NAME` or `TYPE.NAME`. If \
                     you meant a string, put it in double quotes.",
                ));
            }
            root => (ResourceMode::Managed, root, 1),
        };
        let name = attribute(traversal, consumed - 1)?;
        let symbols = &self.modules[module];
        if let Some(id) = symbols.resources.get(&(mode, type_name, name)) {
            return Ok((Referent::Node(*id), consumed));
        }
        let declared = symbols.config.module.resources.keys();
        let address = ResourceAddress::new(mode, type_name, name).to_string();
        let mut others = declared.clone();
        if let Some(other) = others.find(|it| &*it.type_name == type_name && &*it.name == name) {
            return Err(undeclared("resource", &address, [])
                .with_detail(format!("Did you mean `{other}`?")));
        }
        let declared: Vec<_> = declared.map(ToString::to_string).collect();
        Err(undeclared(
            "resource",
            &address,
            declared.iter().map(String::as_str),
        ))
    }

    /// Returns the output that a reference such as `module.a.out` or `module.a[0].out` selects.
    /// Returns `None` if the output cannot be determined statically.
    pub(crate) fn selected_output(&self, child: ModuleId, traversal: &Traversal) -> Option<NodeId> {
        let symbols = &self.modules[child];
        let name = match symbols.caller?.1.repetition {
            Repetition::Single | Repetition::Enabled(_) => traversal.attr(1)?,
            _ if traversal.attr(1).is_some() => return None,
            _ => traversal.attr(2)?,
        };
        symbols.outputs.get(name).copied()
    }

    /// Returns whether a reference goes on to access an attribute or element of its target: `true`
    /// for `aws_vpc.a[0].id`, but `false` for `aws_vpc.a[0]`. Instance keys and module output names
    /// count as part of the target.
    pub(super) fn selects_part(&self, module: ModuleId, traversal: &Traversal) -> bool {
        let Ok((referent, consumed)) = self.lookup(module, traversal) else {
            return false;
        };
        let has_key = usize::from(traversal.attr(consumed).is_none());
        let allowed = match referent {
            Referent::Module(_) => has_key + 1,
            Referent::Node(id) if self.nodes[id].block().is_some() => has_key,
            _ => 0,
        };
        traversal.steps.len() > consumed + allowed
    }

    /// Returns a warning if the reference selects an attribute that its provider has deprecated.
    pub(super) fn deprecation(
        &self,
        id: NodeId,
        traversal: &Traversal,
        consumed: usize,
    ) -> Option<Diagnostic> {
        let resource = self.nodes[id].resource()?;
        let has_key = matches!(
            resource.block.repetition,
            Repetition::Count(_) | Repetition::ForEach(_)
        );
        let start = consumed + usize::from(has_key);
        let names = (start..traversal.steps.len()).filter_map(|step| traversal.attr(step));
        let name = deprecated_attribute(&resource.resource_type.schema.block, names)?;
        let summary = format!(
            "attribute `{name}` of `{}` is deprecated",
            resource.block.address
        );
        let detail = "The provider's documentation names the replacement.";
        Some(
            Diagnostic::warning(summary)
                .with_detail(detail)
                .at(&traversal.span()),
        )
    }

    /// Checks the instance key and the attributes that follow the name of a resource.
    pub(super) fn check_resource_steps(
        &self,
        id: NodeId,
        traversal: &Traversal,
        consumed: usize,
    ) -> Result<(), Diagnostic> {
        let (Some(resource), Some(first)) =
            (self.nodes[id].resource(), traversal.steps.get(consumed))
        else {
            return Ok(());
        };
        let address = &resource.block.address;
        let error = |summary: String| Diagnostic::error(summary).at(&traversal.span());
        let has_key = !matches!(first.kind, StepKind::Attr(_));
        match (&resource.block.repetition, has_key) {
            (Repetition::Count(_), false) => {
                let hint = format!("Select an instance, as in `{address}[0]{}`.", first.kind);
                return Err(
                    error(format!("`{address}` has `count`, so an index is required"))
                        .with_detail(hint),
                );
            }
            (Repetition::ForEach(_), false) => return Ok(()),
            (Repetition::Single | Repetition::Enabled(_), true) => {
                let summary = format!("`{address}` has neither `count` nor `for_each`");
                return Err(error(summary).with_detail("Remove the instance key."));
            }
            _ => {}
        }
        let steps = traversal.steps[consumed + usize::from(has_key)..].iter();
        check_steps(resource.resource_type.ty(), steps.map(|step| &step.kind))
            .map_err(|(problem, hint)| error(format!("`{address}` {problem}")).with_detail(hint))
    }
}

/// Follows `names` through nested blocks and attributes, and returns the first deprecated attribute.
fn deprecated_attribute<'n>(
    mut block: &Block,
    mut names: impl Iterator<Item = &'n str>,
) -> Option<&'n str> {
    let mut name = names.next()?;
    while let Some(nested) = block.blocks.get(name) {
        (block, name) = (&nested.block, names.next()?);
    }
    let mut attribute = block.attributes.get(name)?;
    while !attribute.deprecated {
        let AttributeKind::Nested { attributes, .. } = &attribute.kind else {
            return None;
        };
        name = names.next()?;
        attribute = attributes.get(name)?;
    }
    Some(name)
}

/// Checks that a chain of attribute accesses and indexes, such as `.disk[0].size`, is valid for a
/// value of type `ty`.
///
/// The error is `(problem, hint)`. `problem` is a phrase such as "has no attribute `x`", which the
/// caller completes with a subject. `hint` suggests a fix, and may be empty.
pub(super) fn check_steps<'s>(
    mut ty: &Type,
    steps: impl Iterator<Item = &'s StepKind>,
) -> Result<(), (String, String)> {
    let mut parent = "";
    for step in steps {
        ty = match (ty, step) {
            (Type::Object(attributes), StepKind::Attr(name) | StepKind::Key(name)) => {
                parent = name;
                attributes.get(name).ok_or_else(|| {
                    let hint = suggestion(name, attributes.keys().map(|name| &**name));
                    (format!("has no attribute `{name}`"), hint)
                })?
            }
            (Type::Set(_), _) => {
                let problem =
                    format!("has an attribute `{parent}` of type set, and sets cannot be indexed");
                return Err((problem, String::new()));
            }
            (Type::List(_), StepKind::Attr(_)) => {
                let hint = format!("Select an element, as in `{parent}[0]{step}`.");
                return Err((
                    format!("has a list attribute `{parent}`, which requires an index"),
                    hint,
                ));
            }
            (Type::List(element) | Type::Map(element), _) => element,
            _ => break,
        };
    }
    Ok(())
}

/// Returns the error for `count`, `each` or `self` outside the blocks that define the name.
pub(crate) fn unavailable_name(traversal: &Traversal) -> Diagnostic {
    let detail = match traversal.root.as_str() {
        "count" => "`count.index` is defined only in a block that has the `count` argument.",
        "each" => "`each` is defined only in a block that has the `for_each` argument.",
        _ => "`self` is defined only in postconditions, provisioners and connections.",
    };
    Diagnostic::error(format!("`{}` is not available here", traversal.root))
        .with_detail(detail)
        .at(&traversal.span())
}

fn attribute(traversal: &Traversal, position: usize) -> Result<&str, Diagnostic> {
    traversal.attr(position).ok_or_else(|| {
        Diagnostic::error(format!("incomplete reference `{traversal}`"))
            .with_detail("Add a dot and a name, as in `var.NAME`.")
    })
}

fn undeclared<'n>(noun: &str, name: &str, known: impl IntoIterator<Item = &'n str>) -> Diagnostic {
    Diagnostic::error(format!("undeclared {noun} `{name}`")).with_detail(suggestion(name, known))
}
