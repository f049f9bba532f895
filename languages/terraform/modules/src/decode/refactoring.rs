//! Decodes `moved`, `import` and `removed` blocks.

use std::collections::BTreeMap;

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Block, Content, Expr};

use super::Decoder;
use super::references::segments;
use crate::address::{ResourceMode, Target, split_address};
use crate::module::{Import, ImportTarget, Module, Moved, ProvisionerWhen, Removed};

impl Decoder {
    fn endpoint(&mut self, block: &Block, content: &Content, name: &str) -> Option<Target> {
        let expr = self.required(block, content, name)?;
        let target = Target::from_traversal(&self.traversal(name, &expr)?);
        let report = |error| self.error(expr.span(), format!("invalid address: {error}"), "");
        target.map_err(report).ok()
    }

    pub(super) fn moved(&mut self, block: &Block) -> Option<Moved> {
        let content = block
            .body
            .decode(&["from", "to"], &[], &mut self.diagnostics);
        let [from, to] = ["from", "to"].map(|name| self.endpoint(block, &content, name));
        let (from, to, span) = (from?, to?, block.span.clone());
        let detail = match [&from, &to].map(|target| target.resource().map(|it| it.mode)) {
            [Some(ResourceMode::Ephemeral), _] => "Ephemeral resources have no state to move.",
            [from_mode, to_mode] if from_mode == to_mode => return Some(Moved { from, to, span }),
            _ => {
                "`from` and `to` must be of the same kind: two modules, two managed resources or \
                 two data sources."
            }
        };
        self.error(&span, format!("cannot move `{from}` to `{to}`"), detail);
        None
    }

    pub(super) fn import(&mut self, block: &Block) -> Option<Import> {
        let attributes = ["to", "id", "identity", "for_each", "provider"];
        let content = block.body.decode(&attributes, &[], &mut self.diagnostics);
        let to = self.required(block, &content, "to");
        let id = match (content.expr("id"), content.expr("identity")) {
            (Some(expr), None) | (None, Some(expr)) => Some(expr.clone()),
            _ => {
                let summary = "an `import` block requires exactly one of `id` and `identity`";
                self.error(&block.span, summary, "");
                None
            }
        };
        Some(Import {
            provider: (content.expr("provider")).and_then(|expr| self.provider_ref(expr)),
            to: self.import_target(&to?)?,
            id: id?,
            is_identity: content.expr("identity").is_some(),
            for_each: content.expr("for_each").cloned(),
            span: block.span.clone(),
        })
    }

    fn import_target(&mut self, expr: &Expr) -> Option<ImportTarget> {
        let span = expr.span().clone();
        match segments(expr).map(|segments| split_address(&segments)) {
            Some(Ok((module, Some((resource, key))))) if resource.mode == ResourceMode::Managed => {
                Some(ImportTarget {
                    module,
                    resource,
                    key,
                    span,
                })
            }
            _ => {
                let summary = "`to` must be the address of a managed resource instance";
                let detail = "Write an address such as `module.net.aws_subnet.a[each.key]`.";
                self.error(&span, summary, detail);
                None
            }
        }
    }

    pub(super) fn check_imports(&mut self, module: &Module) {
        let mut seen = BTreeMap::new();
        for import in &module.imports {
            if let Some(address) = constant_address(&import.to)
                && let Some(first) = seen.insert(address, &import.span)
            {
                let summary = format!("duplicate import to `{}`", import.to.span.text());
                self.error(
                    &import.span,
                    summary,
                    format!("The other import is at {first}."),
                );
            }
            let Some(provider) = &import.provider else {
                continue;
            };
            let resource = module.resources.get(&import.to.resource);
            if !import.to.module.is_empty()
                || resource.is_some_and(|resource| resource.local_provider() != provider.local)
            {
                self.error(
                    &provider.span,
                    "an `import` block must use the same provider as its target resource",
                    "Remove this argument. Set `provider` in the `resource` block, or \
                     `providers` in the `module` block.",
                );
            }
        }
    }

    pub(super) fn removed(&mut self, block: &Block) -> Option<Removed> {
        let blocks = [("lifecycle", 0), ("provisioner", 1)];
        let content = block.body.decode(&["from"], &blocks, &mut self.diagnostics);
        let lifecycle = self.single(&content, "lifecycle");
        let lifecycle =
            lifecycle.map(|it| it.body.decode(&["destroy"], &[], &mut self.diagnostics));
        let lifecycle = lifecycle.unwrap_or_default();
        if lifecycle.attribute("destroy").is_none() {
            self.warn(
                &block.span,
                "the `removed` block does not set `lifecycle.destroy`",
                "Anneal will stop managing the resources without deleting them. To confirm this, \
                 add `lifecycle { destroy = false }`.",
            );
        }
        let removed = Removed {
            destroy: self.flag(&lifecycle, "destroy").unwrap_or(false),
            provisioners: self.provisioners(&content).1,
            from: self.endpoint(block, &content, "from")?,
            span: block.span.clone(),
        };
        self.check_removed_address(&removed.from, content.expr("from")?);
        self.check_removed_provisioners(&removed);
        Some(removed)
    }

    fn check_removed_address(&mut self, from: &Target, expr: &Expr) {
        let mut steps = from.module().steps().iter();
        if matches!(from, Target::Instance(_)) || steps.any(|step| !step.key.is_none()) {
            let detail = "A `removed` block applies to all instances. Remove the key.";
            self.error(expr.span(), "`from` cannot have an instance key", detail);
        }
        if from
            .resource()
            .is_some_and(|it| it.mode != ResourceMode::Managed)
        {
            let summary = "`from` must be a managed resource or a module";
            let detail = "Data sources and ephemeral resources need no `removed` block.";
            self.error(expr.span(), summary, detail);
        }
    }

    fn check_removed_provisioners(&mut self, removed: &Removed) {
        for provisioner in &removed.provisioners {
            if provisioner.when != ProvisionerWhen::Destroy {
                let summary = "a provisioner in a `removed` block requires `when = destroy`";
                self.error(&provisioner.span, summary, "");
            }
        }
        if removed.provisioners.is_empty() {
            return;
        }
        if removed.from.resource().is_none() {
            let summary = "a `removed` block for a module cannot have provisioners";
            self.error(
                &removed.span,
                summary,
                "Write a `removed` block for the resource.",
            );
        } else if !removed.destroy {
            let summary = "the provisioners of the `removed` block never run";
            self.warn(
                &removed.span,
                summary,
                "The provisioners run only if the block sets `lifecycle.destroy = true`.",
            );
        }
    }
}

/// Converts the target of an `import` block to a string that is equal for equal targets. Returns
/// `None` if an instance key is not a constant.
fn constant_address(target: &ImportTarget) -> Option<String> {
    let keys = target
        .module
        .iter()
        .map(|(_, key)| key)
        .chain([&target.key]);
    let values = keys.map(|key| key.as_ref().map(evaluate_constant).transpose().ok());
    let values = values.collect::<Option<Vec<_>>>()?;
    Some(format!("{}{values:?}", target.config_resource()))
}
