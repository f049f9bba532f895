//! Orders the nodes, and reports cycles.

use anneal_tf_syntax::{Diagnostic, Span};

use super::{Graph, NodeId, NodeKind, Stage};
use crate::report::Report;

/// Maximum number of objects listed in a dependency cycle error.
const MAX_LISTED_NODES: usize = 20;

impl Graph<'_> {
    /// Sorts the nodes topologically into stages, which are evaluated in sequence. Each node goes
    /// into the earliest stage that its dependencies allow. Returns `None` if the graph has a
    /// cycle.
    pub(super) fn schedule(&self, report: &Report) -> Option<Vec<Stage>> {
        let count = self.nodes.len();
        let mut dependents = vec![Vec::new(); count];
        for (id, node) in self.nodes.iter().enumerate() {
            for dependency in &node.dependencies {
                dependents[*dependency].push(id);
            }
        }
        let mut waiting: Vec<_> = self.nodes.iter().map(|it| it.dependencies.len()).collect();
        let mut ready: Vec<_> = (0..count).filter(|id| waiting[*id] == 0).collect();
        let mut earliest = vec![0; count];
        let mut stages = Vec::new();
        let mut done = 0;
        while let Some(&id) = ready.get(done) {
            done += 1;
            let is_resource = self.nodes[id].resource().is_some();
            stages.resize_with(stages.len().max(earliest[id] + 1), Stage::default);
            if is_resource {
                stages[earliest[id]].resources.push(id)
            } else {
                stages[earliest[id]].values.push(id)
            }
            let next = earliest[id] + usize::from(is_resource);
            for &dependent in &dependents[id] {
                earliest[dependent] = next.max(earliest[dependent]);
                waiting[dependent] -= 1;
                if waiting[dependent] == 0 {
                    ready.push(dependent);
                }
            }
        }
        if done < count {
            self.report_cycles(&waiting, report);
        }
        (done == count).then_some(stages)
    }

    /// Reports the cycles among the nodes that could not be scheduled. Each such node has an
    /// unscheduled dependency, so following those dependencies always leads to a cycle.
    fn report_cycles(&self, waiting: &[usize], report: &Report) {
        let mut visited = vec![false; self.nodes.len()];
        for start in (0..self.nodes.len()).filter(|id| waiting[*id] > 0) {
            let mut trail = Vec::new();
            let mut id = start;
            while !visited[id] {
                visited[id] = true;
                trail.push(id);
                let mut dependencies = self.nodes[id].dependencies.iter().copied();
                id = dependencies.find(|id| waiting[*id] > 0).unwrap_or(id);
            }
            if let Some(position) = trail.iter().position(|earlier| *earlier == id) {
                report.push(self.cycle_error(&trail[position..]));
            }
        }
    }

    fn cycle_error(&self, cycle: &[NodeId]) -> Diagnostic {
        let listed = cycle.iter().take(MAX_LISTED_NODES);
        let mut names: Vec<_> = listed.map(|id| self.describe(*id).0).collect();
        if cycle.len() > MAX_LISTED_NODES {
            names.push(format!("({} more)", cycle.len() - MAX_LISTED_NODES));
        }
        let (first, span) = self.describe(cycle[0]);
        let mut error = Diagnostic::error(format!("dependency cycle: `{first}` depends on itself"))
            .with_detail(format!(
                "The cycle is {} -> {first}. A reference creates a dependency even in a \
                 conditional branch that is not taken.",
                names.join(" -> ")
            ));
        error.span = span.cloned();
        error
    }

    /// Returns the address and the declaration of a node.
    pub(crate) fn describe(&self, id: NodeId) -> (String, Option<&Span>) {
        let module = &self.modules[self.nodes[id].module];
        let (path, call) = (&module.config.path, module.caller.map(|it| &it.1.span));
        let (name, span) = match &self.nodes[id].kind {
            NodeKind::Expand => return (format!("{path} (count, for_each, depends_on)"), call),
            NodeKind::Close => return (format!("{path} (whole module)"), call),
            NodeKind::Provider(provider) => {
                return (
                    provider.address.to_string(),
                    provider.block.map(|it| &it.span),
                );
            }
            NodeKind::Variable(variable) => (format!("var.{}", variable.name), &variable.span),
            NodeKind::Local(local) => (format!("local.{}", local.name), &local.span),
            NodeKind::Output(output) => (format!("output.{}", output.name), &output.span),
            NodeKind::Check(check) => (format!("check.{}", check.name), &check.span),
            NodeKind::Import(import) => ("import".to_owned(), &import.span),
            NodeKind::Resource(it) => (it.block.address.to_string(), &it.block.span),
            NodeKind::UntypedResource(block) => (block.address.to_string(), &block.span),
        };
        if path.is_root() {
            (name, Some(span))
        } else {
            (format!("{path}.{name}"), Some(span))
        }
    }
}
