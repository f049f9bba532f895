//! Dependency graph shapes for benchmarks, and template generation for each shape.

use std::fmt::Write as _;

use clap::ValueEnum;
use serde::Serialize;

use anneal_test_harness::SeededRng;

/// Number of layers in `Shape::Layers`.
const LAYERS: usize = 10;
/// Number of dependencies per resource in the random graph. The first few resources have fewer.
const DAG_EDGES: usize = 3;
/// Fixed seed, so that every run uses the same random graph.
const DAG_SEED: u64 = 0x0061_6e6e_6561_6c21;
/// Maximum number of resources for the `Chain` and `Sink` shapes.
///
/// A chain is created one resource at a time, so latency dominates its duration. In a sink, one
/// resource depends on all others, so its definition becomes very long.
const MAX_CHAIN_OR_SINK_SIZE: usize = 100_000;

/// Shape of a stack's dependency graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Shape {
    /// No dependencies.
    Flat,
    /// Ten layers; each resource depends on a resource in the previous layer.
    Layers,
    /// A binary tree; each resource depends on its parent.
    Tree,
    /// A chain; each resource depends on its predecessor.
    Chain,
    /// The last resource depends on all other resources.
    Sink,
    /// All other resources depend on the first resource.
    Source,
    /// A random acyclic graph; each resource depends on three earlier resources.
    Dag,
    /// No dependencies; all resources are members of a single `OS::Heat::ResourceGroup`.
    Group,
}

impl Shape {
    /// Returns the name used in CLI arguments and output.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Flat => "flat",
            Self::Layers => "layers",
            Self::Tree => "tree",
            Self::Chain => "chain",
            Self::Sink => "sink",
            Self::Source => "source",
            Self::Dag => "dag",
            Self::Group => "group",
        }
    }

    /// Returns the reason to skip this shape at `size`, or `None` if the shape should be measured.
    pub(super) fn skip_reason(self, size: usize) -> Option<String> {
        let reason = match self {
            Self::Chain => "the time is just the chain length multiplied by the latency of one hop",
            Self::Sink => "a single definition would list every other resource",
            _ => return None,
        };
        (size > MAX_CHAIN_OR_SINK_SIZE)
            .then(|| format!("skipped {} of {size}: {reason}", self.name()))
    }

    /// Yields the dependency indexes of each of `size` resources, in order. A resource only depends
    /// on lower indexes.
    pub(super) fn edges(self, size: usize) -> impl Iterator<Item = Vec<usize>> {
        let width = size.div_ceil(LAYERS);
        let mut rng = SeededRng::from_seed(DAG_SEED);
        (0..size).map(move |n| match self {
            Self::Flat | Self::Group => Vec::new(),
            Self::Layers => n.checked_sub(width).into_iter().collect(),
            Self::Tree => n
                .checked_sub(1)
                .map(|below| below / 2)
                .into_iter()
                .collect(),
            Self::Chain => n.checked_sub(1).into_iter().collect(),
            Self::Sink if n + 1 == size => (0..n).collect(),
            Self::Sink => Vec::new(),
            Self::Source => (n > 0).then_some(0).into_iter().collect(),
            Self::Dag => random_dependencies(&mut rng, n),
        })
    }

    /// Renders the template as single-line JSON, which is also valid YAML.
    ///
    /// `change` selects the resources that get a different property value than in the base
    /// template. For `Shape::Group`, `Change::One` and `Change::Percent` instead grow the group by
    /// one member or one percent.
    pub(super) fn template(self, size: usize, change: Change) -> String {
        if self == Self::Group {
            return group_template(size, change);
        }
        let mut text = String::from("{\"heat_template_version\": \"2021-04-16\", \"resources\": {");
        for (n, edges) in self.edges(size).enumerate() {
            let comma = if n == 0 { "" } else { ", " };
            let value = u8::from(change.touches(n, size));
            // Writing to a `String` cannot fail.
            let _ = write!(
                text,
                "{comma}\"r{n}\": {{\"type\": \"OS::Heat::None\", \"properties\": {{\"value\": {value}}}"
            );
            if !edges.is_empty() {
                text += ", \"depends_on\": [";
                for (at, edge) in edges.iter().enumerate() {
                    let comma = if at == 0 { "" } else { ", " };
                    let _ = write!(text, "{comma}\"r{edge}\"");
                }
                text.push(']');
            }
            text.push('}');
        }
        text + "}}"
    }
}

fn group_template(size: usize, change: Change) -> String {
    let (added, value) = match change {
        Change::All => (0, 1),
        change => (change.touched(size), 0),
    };
    let count = size + added;
    format!(
        "{{\"heat_template_version\": \"2021-04-16\", \"resources\": {{\"group\": {{\"type\": \"OS::Heat::ResourceGroup\", \
         \"properties\": {{\"count\": {count}, \"resource_def\": {{\"type\": \"OS::Heat::None\", \
         \"properties\": {{\"value\": {value}}}}}}}}}}}}}"
    )
}

fn random_dependencies(rng: &mut SeededRng, n: usize) -> Vec<usize> {
    let count = DAG_EDGES.min(n);
    let mut edges = Vec::with_capacity(count);
    while edges.len() < count {
        let edge = usize::try_from(rng.between(0, n as u64)).unwrap_or(0);
        if !edges.contains(&edge) {
            edges.push(edge);
        }
    }
    edges
}

/// The subset of resources that differ from the base template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Nothing,
    /// Only the last resource changes. That resource never has dependents.
    One,
    /// One percent of the resources change: the last resource, and every hundredth resource before
    /// it.
    Percent,
    All,
}

impl Change {
    /// Returns `n` such that every `n`th resource is changed, or `None` if no resource changes.
    fn stride(self, size: usize) -> Option<usize> {
        match self {
            Self::Nothing => None,
            Self::One => Some(size),
            Self::Percent => Some(100),
            Self::All => Some(1),
        }
    }

    /// Returns `true` if resource `n` of `size` is changed.
    pub(super) fn touches(self, n: usize, size: usize) -> bool {
        self.stride(size)
            .is_some_and(|stride| (size - 1 - n).is_multiple_of(stride))
    }

    /// Returns the number of changed resources in a stack of `size`.
    pub(super) fn touched(self, size: usize) -> usize {
        self.stride(size).map_or(0, |stride| size.div_ceil(stride))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn shapes_are_acyclic_and_last_resource_has_no_dependents() {
        for &shape in Shape::value_variants() {
            let edges: Vec<_> = shape.edges(100).collect();
            assert_eq!(edges.len(), 100, "{shape:?}");
            for (n, edges) in edges.iter().enumerate() {
                assert!(edges.iter().all(|&edge| edge < n), "{shape:?}");
                assert!(!edges.contains(&99), "{shape:?}");
            }
        }
    }

    #[test]
    fn shapes_have_expected_edge_counts() {
        let count = |shape: Shape| shape.edges(1_000).map(|edges| edges.len()).sum::<usize>();
        assert_eq!(count(Shape::Flat), 0);
        assert_eq!(count(Shape::Layers), 900);
        assert_eq!(count(Shape::Tree), 999);
        assert_eq!(count(Shape::Chain), 999);
        assert_eq!(count(Shape::Sink), 999);
        assert_eq!(count(Shape::Source), 999);
        assert_eq!(count(Shape::Dag), 3 * 1_000 - 3 - 2 - 1);
    }

    #[test]
    fn group_grows_by_number_of_changed_resources() {
        let read = |change| {
            let text = Shape::Group.template(200, change);
            let read: Value = serde_json::from_str(&text).expect("JSON");
            let group = &read["resources"]["group"]["properties"];
            let value = &group["resource_def"]["properties"]["value"];
            (group["count"].as_u64(), value.as_u64())
        };
        assert_eq!(read(Change::Nothing), (Some(200), Some(0)));
        assert_eq!(read(Change::One), (Some(201), Some(0)));
        assert_eq!(read(Change::Percent), (Some(202), Some(0)));
        assert_eq!(read(Change::All), (Some(200), Some(1)));
    }

    #[test]
    fn random_graph_is_deterministic() {
        assert!(Shape::Dag.edges(500).eq(Shape::Dag.edges(500)));
    }

    #[test]
    fn touched_matches_changed_resources_in_template() {
        for change in [Change::Nothing, Change::One, Change::Percent, Change::All] {
            for size in [1, 10, 100, 1_050] {
                let read: Value =
                    serde_json::from_str(&Shape::Dag.template(size, change)).expect("JSON");
                let resources = read["resources"].as_object().expect("resources");
                let changed = resources
                    .values()
                    .filter(|it| it["properties"]["value"] == 1);
                assert_eq!(resources.len(), size);
                assert_eq!(
                    changed.count(),
                    change.touched(size),
                    "{change:?} of {size}"
                );
            }
        }
    }
}
