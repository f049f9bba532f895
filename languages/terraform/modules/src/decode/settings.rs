//! Decodes `terraform` blocks.

use std::collections::BTreeMap;

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Attribute, Block, Content};

use super::Decoder;
use crate::module::{Module, ProviderMeta, encrypts_plans, encrypts_state};

const ARGUMENTS: [&str; 3] = ["required_version", "experiments", "language"];
const BLOCKS: [(&str, usize); 5] = [
    ("required_providers", 0),
    ("provider_meta", 1),
    ("backend", 1),
    ("cloud", 0),
    ("encryption", 0),
];

impl Decoder {
    /// Decodes the settings other than `required_version`.
    pub(super) fn settings(
        &mut self,
        primary: &[Block],
        override_files: &[Vec<Block>],
        module: &mut Module,
    ) {
        for blocks in [primary]
            .into_iter()
            .chain(override_files.iter().map(Vec::as_slice))
        {
            let content = self.combined_settings(blocks);
            self.check_language(&content);
            self.required_providers(&content, module);
            self.provider_metas(&content, module);
            self.state_settings(&content, module);
        }
    }

    fn combined_settings(&mut self, blocks: &[Block]) -> Content {
        let mut combined = Content::default();
        for block in blocks.iter().filter(|it| it.kind.as_str() == "terraform") {
            let content = block
                .body
                .decode(&ARGUMENTS, &BLOCKS, &mut self.diagnostics);
            combined.attributes.extend(content.attributes);
            combined.blocks.extend(content.blocks);
        }
        combined
    }

    /// Warns about Terraform's editions and experiments, which OpenTofu ignores.
    fn check_language(&mut self, content: &Content) {
        for Attribute { name, expr } in &content.attributes {
            let is_ignored = match name.as_str() {
                "language" => expr.as_keyword().as_deref() != Some("TF2021"),
                "experiments" => expr.as_list().is_none_or(|list| !list.is_empty()),
                _ => false,
            };
            if is_ignored {
                let summary = format!("`{name}` is ignored, because it applies only to Terraform");
                self.warn(expr.span(), summary, "");
            }
        }
    }

    fn required_providers(&mut self, content: &Content, module: &mut Module) {
        let Some(block) = self.single(content, "required_providers") else {
            return;
        };
        let mut names = BTreeMap::new();
        for entry in block.body.attributes(&mut self.diagnostics) {
            let Some(required) = self.required_provider(&entry) else {
                continue;
            };
            if required.computed_source.is_none()
                && let Some(other) = names.insert(required.address.clone(), entry.name.name.clone())
            {
                let provider = required.address.short();
                self.warn(
                    &required.span,
                    format!("provider {provider} is already required as `{other}`"),
                    "List the provider only once in `required_providers`. For a second \
                     configuration, add a `provider` block with an `alias`.",
                );
            }
            module.required_providers.insert(entry.name.name, required);
        }
    }

    fn provider_metas(&mut self, content: &Content, module: &mut Module) {
        let mut metas = BTreeMap::new();
        for block in content.blocks_of("provider_meta") {
            for attribute in block.body.attributes(&mut self.diagnostics) {
                self.report(evaluate_constant(&attribute.expr));
            }
            if let Some(name) = self.local_provider_name(&block.labels[0]) {
                let meta = ProviderMeta {
                    name: name.clone(),
                    body: block.body.clone(),
                    span: block.span.clone(),
                };
                self.insert("provider_meta", &mut metas, name, meta, |it| &it.span);
            }
        }
        module.provider_metas.extend(metas);
    }

    fn state_settings(&mut self, content: &Content, module: &mut Module) {
        let (backend, cloud) = (
            self.single(content, "backend"),
            self.single(content, "cloud"),
        );
        if let (Some(_), Some(cloud)) = (backend, cloud) {
            let summary = "`backend` and `cloud` cannot be combined";
            self.error(&cloud.span, summary, "Remove one of the blocks.");
        }
        if let Some(block) = backend.or(cloud) {
            module.backend = Some(block.clone());
        }
        if let Some(block) = self.single(content, "encryption") {
            module.encryption = Some(block.span.clone());
            module.encrypts_plans |= encrypts_plans(&block.body);
            module.encrypts_state |= encrypts_state(&block.body);
        }
    }
}
