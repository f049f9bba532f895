//! Computes a lower bound on the number of resources that a resource expands to, without expanding
//! it.
//!
//! Thirty templates that each include the next one twice expand to a billion resources. The budget
//! would stop that, but only after millions of them have been compiled. The bound counts only
//! unconditional resources and groups with a literal count; the budget catches the remaining cases.

use std::collections::BTreeMap;

use anneal_definition::{Files, Limits};

use super::MAX_NESTING_DEPTH;
use crate::environment::{Registry, is_template_file};
use crate::files::{self, folder_of};
use crate::tree::{NodeRef, Tree};

/// Estimates expansion sizes, caching the result for each template.
pub(crate) struct SizeEstimator<'a> {
    files: &'a Files,
    registry: &'a Registry,
    limits: &'a Limits,
    /// Caches the minimum number of resources that each template expands to, by path.
    templates: BTreeMap<&'a str, usize>,
    /// Contents of the enclosing templates, used to detect include cycles. A cycle counts as zero
    /// resources here, and is reported later during expansion.
    enclosing: Vec<&'a [u8]>,
}

impl<'a> SizeEstimator<'a> {
    pub(crate) fn new(files: &'a Files, registry: &'a Registry, limits: &'a Limits) -> Self {
        Self {
            files,
            registry,
            limits,
            templates: BTreeMap::new(),
            enclosing: Vec::new(),
        }
    }

    /// Returns a lower bound on the number of resources nested inside `resource`, which is declared
    /// in the root template. `resource` itself is not counted.
    pub(crate) fn minimum(&mut self, resource: NodeRef<'_>) -> usize {
        // If the environment overrides the types of individual resources, any nested template could
        // be replaced by a plain resource. The only safe lower bound is then 0.
        if self.registry.has_resource_aliases() {
            0
        } else {
            self.resource(resource, "", 0).unwrap_or(0)
        }
    }

    fn resource(&mut self, resource: NodeRef<'_>, folder: &str, depth: usize) -> Option<usize> {
        let type_name = resource
            .get("type")?
            .text()
            .filter(|_| depth < MAX_NESTING_DEPTH)?;
        let type_name = self.registry.resolve("", type_name).ok()?;
        if is_template_file(&type_name) {
            return self.template(&type_name, folder, depth + 1);
        }
        let properties = resource.get("properties")?;
        let (count, member) = match type_name.as_str() {
            "OS::Heat::ResourceGroup" => ("count", "resource_def"),
            "OS::Heat::AutoScalingGroup" => ("min_size", "resource"),
            _ => return None,
        };
        let count = properties.get(count)?.number()?.as_u64()?;
        let count = usize::try_from(count).ok()?;
        // Give no estimate if the count alone exceeds the limit. Expanding the group reports that
        // case with a more specific error.
        if count > self.limits.resources {
            return None;
        }
        let each = self.resource(properties.get(member)?, folder, depth + 1);
        Some(count.saturating_mul(each.unwrap_or(0).saturating_add(1)))
    }

    fn template(&mut self, name: &str, folder: &str, depth: usize) -> Option<usize> {
        let (path, content) = files::find(self.files, folder, name)?;
        if let Some(known) = self.templates.get(path.as_str()) {
            return Some(*known);
        }
        if self.enclosing.contains(&&**content) {
            return None;
        }
        self.enclosing.push(content);
        let total = self.content(content, folder_of(path), depth).unwrap_or(0);
        self.enclosing.pop();
        self.templates.insert(path, total);
        Some(total)
    }

    fn content(&mut self, content: &[u8], folder: &str, depth: usize) -> Option<usize> {
        let tree = Tree::read(std::str::from_utf8(content).ok()?, self.limits).ok()?;
        let mut total: usize = 0;
        for entry in tree.root().get("resources")?.entries()? {
            let inner = match entry.value.get("condition") {
                None => self.resource(entry.value, folder, depth),
                Some(_) => None,
            };
            total = total.saturating_add(inner.unwrap_or(0).saturating_add(1));
        }
        Some(total)
    }
}
