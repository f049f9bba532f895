//! Changes linked stacks at random, and compares each downstream plan with what applying the stacks
//! in order then does. `ANNEAL_TEST_SEED` and `ANNEAL_TEST_CHANGES` select other and longer runs.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anneal_test_configurations::Project;
use serde_json::Value;

use super::{list, reading, word};

const STACKS: usize = 5;
/// The number of resources, outputs and constants of each stack.
const WIDTH: usize = 3;
/// How many changes a set of stacks gets before the next set is generated.
const CHANGES_PER_SET: u64 = 10;

struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }
}

/// A text that a resource or an output has.
#[derive(Clone, Copy, Debug)]
enum Term {
    Constant(usize),
    Output { stack: usize, output: usize },
    Id(usize),
    Argument(usize),
}

#[derive(Debug)]
struct Stack {
    name: String,
    is_template: bool,
    constants: [usize; WIDTH],
    /// The argument that is updated in place, and the one that forces a replacement.
    resources: Vec<(Term, Term)>,
    outputs: Vec<Term>,
    /// The size of a group is the length of this text, modulo three.
    group: Option<Term>,
}

impl Stack {
    fn new(index: usize, random: &mut Random) -> Self {
        let mut term = |resources: usize| match random.below(5) {
            0 | 1 if index > 0 => Term::Output {
                stack: index - 1 - random.below(index.min(2)),
                output: random.below(WIDTH),
            },
            2 if resources > 0 => Term::Id(random.below(resources)),
            3 if resources > 0 => Term::Argument(random.below(resources)),
            _ => Term::Constant(random.below(WIDTH)),
        };
        let resources = (0..WIDTH)
            .map(|before| (term(before), term(before)))
            .collect();
        let (outputs, group) = ((0..WIDTH).map(|_| term(WIDTH)).collect(), term(0));
        Self {
            name: format!("s{index}"),
            is_template: random.below(2) == 0,
            constants: [1; WIDTH],
            resources,
            outputs,
            group: matches!(group, Term::Output { .. }).then_some(group),
        }
    }

    fn sources(&self) -> BTreeSet<usize> {
        let arguments = self.resources.iter().flat_map(|(a, b)| [a, b]);
        let terms = arguments.chain(&self.outputs).chain(&self.group);
        let source = |term: &Term| match term {
            Term::Output { stack, .. } => Some(*stack),
            _ => None,
        };
        terms.filter_map(source).collect()
    }

    fn expression(&self, term: Term) -> String {
        match (term, self.is_template) {
            (Term::Constant(it), _) => format!("\"{}\"", "x".repeat(self.constants[it])),
            (Term::Output { stack, output }, true) => {
                format!("{{ get_attr: [s{stack}, outputs, o{output}] }}")
            }
            (Term::Output { stack, output }, false) => {
                format!("data.terraform_remote_state.s{stack}.outputs.o{output}")
            }
            (Term::Id(it), true) => format!("{{ get_resource: r{it} }}"),
            (Term::Id(it), false) => format!("rehearsal_thing.r{it}.id"),
            (Term::Argument(it), true) => format!("{{ get_attr: [r{it}, output] }}"),
            (Term::Argument(it), false) => format!("rehearsal_thing.r{it}.refs[0]"),
        }
    }

    fn configuration(&self) -> String {
        let mut text = String::from_iter(
            self.sources()
                .iter()
                .map(|it| reading(&format!("s{it}"), "")),
        );
        text += "provider \"rehearsal\" { endpoint = \"@ENDPOINT@\" }\n";
        let name = &self.name;
        for (index, (updated, replaced)) in self.resources.iter().enumerate() {
            let (refs, place) = (self.expression(*updated), self.expression(*replaced));
            let body = format!("name = \"{name} r{index}\"\nrefs = [{refs}]\nplace = {place}");
            writeln!(
                text,
                "resource \"rehearsal_thing\" \"r{index}\" {{\n{body}\n}}"
            )
            .unwrap();
        }
        if let Some(size) = self.group.map(|term| self.expression(term)) {
            let body =
                format!("count = length({size}) % 3\nname = \"{name} group[${{count.index}}]\"");
            writeln!(
                text,
                "resource \"rehearsal_thing\" \"group\" {{\n{body}\n}}"
            )
            .unwrap();
        }
        for (index, term) in self.outputs.iter().enumerate() {
            writeln!(
                text,
                "output \"o{index}\" {{ value = {} }}",
                self.expression(*term)
            )
            .unwrap();
        }
        text
    }

    fn template(&self) -> String {
        let mut text = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
        for source in self.sources() {
            writeln!(
                text,
                "  s{source}: {{ type: OS::Heat::Stack, external_id: s{source} }}"
            )
            .unwrap();
        }
        let kind = "type: OS::Heat::TestResource";
        for (index, (updated, replaced)) in self.resources.iter().enumerate() {
            let (value, key) = (self.expression(*updated), self.expression(*replaced));
            let properties = format!("{{ value: {value}, update_replace_value: {key} }}");
            writeln!(text, "  r{index}: {{ {kind}, properties: {properties} }}").unwrap();
        }
        if let Some(size) = self.group.map(|term| self.expression(term)) {
            let count = format!("{{ yaql: {{ expression: len($.data) mod 3, data: {size} }} }}");
            let properties = format!("{{ count: {count}, resource_def: {{ {kind} }} }}");
            writeln!(
                text,
                "  group: {{ type: OS::Heat::ResourceGroup, properties: {properties} }}"
            )
            .unwrap();
        }
        text += "outputs:\n";
        for (index, term) in self.outputs.iter().enumerate() {
            writeln!(text, "  o{index}: {{ value: {} }}", self.expression(*term)).unwrap();
        }
        text
    }

    /// Writes the source, and returns its path.
    fn write(&self, project: &Project) -> String {
        let name = &self.name;
        if self.is_template {
            project.write(&format!("../{name}.yaml"), &self.template());
            format!("../{name}.yaml")
        } else {
            project.write(&format!("../{name}/main.tf"), &self.configuration());
            format!("../{name}")
        }
    }

    fn events(&self, project: &Project) -> Vec<Value> {
        let lines = project
            .ok(&["stack", "events", &self.name, "-o", "json"])
            .out;
        let documents = serde_json::Deserializer::from_str(&lines).into_iter::<Value>();
        documents.map(Result::unwrap).collect()
    }

    /// Runs an apply, and returns each kind of action with its resource.
    fn apply(&self, project: &Project, source: &[&str]) -> Vec<(String, String)> {
        let before = self.is_template.then(|| self.events(project).len());
        project.ok(&[&["apply", "--yes"], source].concat());
        let Some(before) = before else {
            let parse = |call: String| {
                let (action, name) = call.split_once(&format!(" {} ", self.name)).unwrap();
                (action.to_owned(), format!("rehearsal_thing.{name}"))
            };
            return project
                .cloud
                .take_changes()
                .into_iter()
                .map(parse)
                .collect();
        };
        let events = self.events(project).split_off(before);
        let actions = events.iter().filter_map(|event| {
            let action = word(&event["kind"]).strip_suffix('d')?;
            let resource = word(&event["resource"]);
            // The group itself and the resolver of its size have no object.
            let has_object = resource.starts_with('r') || resource.starts_with("group/");
            (has_object && ["create", "update", "delete"].contains(&action))
                .then(|| (action.to_owned(), resource.to_owned()))
        });
        actions.collect()
    }
}

/// Returns whether a reader's entry announces `action` on `resource`.
fn covers(reader: &Value, action: &str, resource: &str) -> bool {
    let announces = |planned: &Value| {
        let may_replace = planned["action"] == "replace" || planned["may_be_replaced"] == true;
        let may_delete = planned["may_be_deleted"] == true && action == "delete";
        planned["name"] == resource && (planned["action"] == action || may_replace || may_delete)
    };
    list(&reader["plan"]["resources"]).any(announces)
        || list(&reader["deferred"]).any(|block| resource.starts_with(word(block)))
}

/// Returns how many actions of readers were compared.
fn check_changes(random: &mut Random, changes: u64) -> usize {
    let project = Project::new("").served();
    let mut stacks = Vec::from_iter((0..STACKS).map(|index| Stack::new(index, random)));
    for stack in &stacks {
        let start = if stack.is_template {
            &[][..]
        } else {
            &["--start-empty"]
        };
        project.ok(&[&["apply", "--yes", &stack.write(&project)], start].concat());
    }
    project.cloud.take_changes();
    let revisions = || {
        let listed: Value = project.anneal().json(&["stack", "list"]).unwrap();
        let listed = listed.get("stacks").unwrap_or(&listed);
        Vec::from_iter(list(listed).map(|it| (it["revision"].clone(), it["status"].clone())))
    };
    let mut compared = 0;
    for _ in 0..changes {
        let changed = random.below(2);
        for _ in 0..=random.below(2) {
            stacks[changed].constants[random.below(WIDTH)] += 1;
        }
        let (path, before) = (stacks[changed].write(&project), revisions());
        let plan: Value = project
            .anneal()
            .json(&["plan", &path, "--downstream"])
            .unwrap();
        assert_eq!(
            (revisions(), project.cloud.take_changes()),
            (before, Vec::new())
        );
        stacks[changed].apply(&project, &[&path]);
        for stack in stacks[changed + 1..]
            .iter()
            .filter(|it| !it.sources().is_empty())
        {
            let reader = list(&plan["readers"]).find(|it| it["name"] == *stack.name);
            let reader = reader.unwrap_or(&Value::Null);
            assert!(
                reader["problem"].is_null() && reader["unrelated"].is_null(),
                "{reader:#}"
            );
            for (action, resource) in stack.apply(&project, &["--stored", "--stack", &stack.name]) {
                let name = &stack.name;
                let is_covered = covers(reader, &action, &resource);
                assert!(
                    is_covered,
                    "{name}: {action} {resource}\n{plan:#}\n{stacks:?}"
                );
                compared += 1;
            }
        }
    }
    compared
}

#[test]
fn downstream_plan_covers_every_action_of_the_following_applies() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let mut random = Random(setting("ANNEAL_TEST_SEED", 1));
    let (mut remaining, mut compared) = (setting("ANNEAL_TEST_CHANGES", 5), 0);
    while remaining > 0 {
        let changes = remaining.min(CHANGES_PER_SET);
        compared += check_changes(&mut random, changes);
        remaining -= changes;
    }
    println!("compared {compared} actions of readers");
    assert!(compared > 0, "no change reached a reader");
}
