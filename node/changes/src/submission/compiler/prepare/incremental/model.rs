//! Generates the test stacks for incremental compilation. Each input that can affect a group member
//! or nested template can be varied.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Describes a generated test stack: maps each name in `CHOICES` to the variant that the stack
/// uses. A missing name means variant 0.
#[derive(Clone, Debug, Default)]
pub(super) struct Model(pub(super) BTreeMap<&'static str, usize>);

/// Space-separated names of the template inputs that the tests vary.
pub(super) const CHOICES: &str = "count removed member input batches settings reader base \
    capacity scaled leaf_input leaf_settings inner script default registry output extra anchor \
    outer hidden moved";

/// A key of a [`Model`] that adds enough resources to the root template for some to be omitted.
pub(super) const PADDED: &str = "padded";

const NONE: &str = "OS::Heat::None";
const GROUP: &str = "OS::Heat::ResourceGroup";
/// In these tests, a resource of this type depends implicitly on every [`ANCHOR`] resource with an
/// equal `value` property.
pub(super) const FOLLOWER: &str = "OS::Heat::TestResource";
pub(super) const ANCHOR: &str = "OS::Heat::Value";

fn with(mut map: Value, more: Value) -> Value {
    for (key, value) in more.as_object().unwrap() {
        map[key] = value.clone();
    }
    map
}

fn template(sections: Value) -> String {
    with(json!({ "heat_template_version": "2021-04-16" }), sections).to_string()
}

impl Model {
    fn pick(&self, choice: &str, options: Value) -> Value {
        assert!(CHOICES.split(' ').any(|it| it == choice), "{choice}");
        let options = options.as_array().unwrap();
        options[self.0.get(choice).unwrap_or(&0) % options.len()].clone()
    }

    fn input(&self, choice: &str) -> Value {
        let options = json!([
            "a", "b-%index%", { "get_resource": "base" }, { "get_param": "secret" },
            { "get_attr": ["other", "out"] },
        ]);
        json!({ "input": self.pick(choice, options) })
    }

    fn settings(&self, choice: &str) -> Value {
        let options = json!([
            {}, { "depends_on": "base" }, { "depends_on": "other" }, { "protect": true },
            { "deletion_policy": "Retain" }, { "metadata": { "key": 1 } },
            { "ignore_changes": ["value"] }, { "condition": false },
        ]);
        self.pick(choice, options)
    }

    fn group(&self) -> Value {
        // The compiler handles group members in blocks of 64 indices. Exclude indices 3 to 61, so
        // that even a small group reaches the second block: 0, 1, 2, 62, 63, 64 and so on.
        let mut removed: Vec<Value> = (3..62).map(Value::from).collect();
        removed.push(self.pick("removed", json!([3, 1, 63, 64])));
        let batch = self.pick(
            "batches",
            json!([
                null, { "max_batch_size": 2 }, { "max_batch_size": 3, "pause_time": 1 },
            ]),
        );
        let group = json!({
            "type": GROUP,
            "update_policy": { "rolling_update": batch, "batch_create": batch },
            "properties": {
                "count": self.pick("count", json!([7, 8, 6, 5, 9, 2, 0, { "get_attr": ["anchor", "value"] }])),
                "removal_policies": [{ "resource_list": removed }],
                "resource_def": {
                    "type": self.pick("member", json!(["leaf.yaml", NONE, "outer.yaml", "My::Member"])),
                    "properties": self.input("input"),
                },
            },
        });
        with(group, self.settings("settings"))
    }

    pub(super) fn resources(&self) -> Value {
        let read = self.pick(
            "reader",
            json!([
                1, { "get_resource": "group" }, { "get_attr": ["group", "refs"] },
                { "get_attr": ["group", "out"] }, { "get_attr": ["group", "resource.64.out"] },
                { "get_attr": ["group", "resource.0.resource.extra"] },
                { "get_attr": ["leaf", "resource.first"] }, { "get_attr": ["leaf", "out"] },
                { "get_attr": ["outer", "out"] },
            ]),
        );
        let base = self.pick(
            "base",
            json!([
                {}, { "depends_on": "anchor" }, { "depends_on": "reader" },
                { "type": "other.yaml" }, { "depends_on": "scaling" },
            ]),
        );
        let anchor = self.pick(
            "anchor",
            json!([
                {}, { "properties": { "value": "a" } }, { "properties": { "value": "b-64" } },
                { "properties": { "value": "a" }, "depends_on": "leaf" },
            ]),
        );
        let leaf = json!({ "type": "leaf.yaml", "properties": self.input("leaf_input") });
        let mut resources = json!({
            "base": with(json!({ "type": NONE }), base),
            "anchor": with(json!({ "type": ANCHOR, "properties": { "value": "z" } }), anchor),
            "other": { "type": "other.yaml" },
            "group": self.group(),
            "leaf": with(leaf, self.settings("leaf_settings")),
            "outer": with(json!({ "type": "outer.yaml" }), self.settings("outer")),
            "scaling": { "type": "OS::Heat::AutoScalingGroup", "properties": {
                "min_size": 0, "max_size": 100,
                "desired_capacity": self.pick("capacity", json!([2, 3, 1, 66])),
                "rolling_updates": { "max_batch_size": 2, "min_in_service": 1 },
                "resource": { "type": NONE, "properties": self.input("scaled") },
            } },
            "reader": { "type": NONE, "properties": { "value": read } },
        });
        if self.0.contains_key(PADDED) {
            for number in 0..100 {
                resources[format!("pad{number}")] = json!({ "type": NONE });
            }
            for (dependent, needed) in [
                ("reader", "pad1"),
                ("pad1", "pad0"),
                ("pad0", "base"),
                ("other", "pad2"),
                ("pad2", "anchor"),
                ("pad3", "reader"),
            ] {
                resources[dependent]["depends_on"] = needed.into();
            }
        }
        resources
    }

    pub(super) fn root(&self) -> String {
        let output = self.pick(
            "output",
            json!([
                1, { "get_attr": ["group", "attributes", "out"] },
                { "get_attr": ["group", "resource.0.resource.extra"] },
                { "get_attr": ["scaling", "refs"] }, { "get_attr": ["group", "refs"] },
            ]),
        );
        let sections = json!({
            "parameters": { "secret": { "type": "string", "default": "a", "hidden": true } },
            "resources": self.resources(),
            "outputs": { "out": { "value": output } },
        });
        let moved = json!([{}, {}, {}, { "moved": { "old": "leaf" } }]);
        template(with(sections, self.pick("moved", moved)))
    }

    pub(super) fn environment(&self) -> String {
        let registry = self.pick(
            "registry",
            json!([
                {}, { "My::Member": NONE },
                { "resources": { "group": { "hooks": ["pre-update", "pre-delete"] } } },
                { "resources": { "group": { "*": { "hooks": ["pre-create", "post-create"] } } } },
                { "resources": { "leaf": { "first": { "restricted_actions": "replace" } } } },
            ]),
        );
        let environment = json!({
            "parameter_defaults": self.pick("default", json!([{}, { "tag": "x" }])),
            "resource_registry": with(json!({ "My::Member": "leaf.yaml" }), registry),
        });
        environment.to_string()
    }

    fn leaf(&self) -> String {
        let extra = self.pick("extra", json!([
            {}, { "extra": { "type": NONE } },
            { "extra": { "type": NONE, "condition": false } },
            { "extra": { "type": ANCHOR, "properties": { "value": "a" } } },
            { "extra": { "type": NONE, "properties": { "a": { "get_param": "unknown" } } } },
            { "extra": { "type": NONE, "properties": { "a": { "resource_facade": "metadata" } } } },
        ]));
        let tag = self.pick(
            "hidden",
            json!([
                {}, { "hidden": true }, { "constraints": [{ "custom_constraint": "zone.custom" }] },
            ]),
        );
        template(json!({
            "parameters": {
                "input": { "type": "string", "default": "" },
                "tag": with(json!({ "type": "string", "default": "" }), tag),
            },
            "resources": with(json!({
                "first": { "type": FOLLOWER, "properties": { "value": { "get_param": "input" } } },
                "second": { "type": NONE, "depends_on": "first", "properties": {
                    "tag": { "get_param": "tag" }, "script": { "get_file": "script" },
                } },
            }), extra),
            "outputs": { "out": { "value": { "get_attr": ["first", "output"] } } },
        }))
    }

    pub(super) fn files(&self) -> [(&'static str, String); 4] {
        let input = json!({ "input": { "get_param": "input" } });
        let leaf = json!({ "type": "leaf.yaml", "properties": input });
        let inner = self.pick(
            "inner",
            json!([
                leaf, { "type": "other.yaml" },
                { "type": GROUP, "properties": { "count": 2, "resource_def": leaf } },
                { "type": "OS::Heat::Stack", "properties": {
                    "template": { "get_file": "leaf.yaml" }, "parameters": input,
                } },
            ]),
        );
        let outer = json!({
            "parameters": { "input": { "type": "string", "default": "" } },
            "resources": { "inner": inner },
            "outputs": { "out": { "value": { "get_resource": "inner" } } },
        });
        let other = json!({
            "resources": { "only": { "type": NONE } },
            "outputs": { "out": { "value": { "get_resource": "only" } } },
        });
        [
            ("leaf.yaml", self.leaf()),
            ("outer.yaml", template(outer)),
            ("other.yaml", template(other)),
            ("script", self.pick("script", json!([1, 2])).to_string()),
        ]
    }
}
