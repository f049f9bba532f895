//! Loads, plans and applies configurations in memory.

use anneal_tf_functions::NoHost;
use anneal_tf_modules::address::ResourceMode;
use anneal_tf_modules::{Config, InputSource, MemoryLoader, load};
use anneal_tf_plan::{Action, Context, Options, PlannedChanges, State, StateObject, plan};
use anneal_tf_syntax::Diagnostics;
use anneal_tf_value::{Data, Value};

use crate::fake::{Fake, set};

/// Maximum number of plans that the simulated apply runs. Each round makes further values known, so
/// this limits the length of the dependency chains in a test.
const MAX_ROUNDS: usize = 8;

pub(crate) struct Setup {
    pub(crate) config: Config,
    pub(crate) options: Options,
    pub(crate) fake: Fake,
}

impl Setup {
    pub(crate) fn new(main: &str) -> Self {
        Self::load(&[("main.tf", main)], &[])
    }

    pub(crate) fn load(files: &[(&str, &str)], inputs: &[InputSource]) -> Self {
        let mut loader = MemoryLoader::new(files.iter().copied());
        let mut diagnostics = Vec::new();
        let loaded = load(&mut loader, inputs, &NoHost, "default", &mut diagnostics);
        let loaded = loaded.unwrap_or_else(|| panic!("{}", messages(&diagnostics)));
        let options = Options {
            variables: loaded.inputs,
            ..Options::default()
        };
        Self {
            config: loaded.config,
            options,
            fake: Fake::default(),
        }
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context {
            config: &self.config,
            providers: &self.fake,
            host: &NoHost,
            workspace: "default",
            cwd: "/cwd",
        }
    }

    /// Returns the plan, or the text of the diagnostics.
    pub(crate) fn try_plan(&self, state: &State) -> Result<PlannedChanges, String> {
        let (plan, diagnostics) = plan(self.context(), &self.options, state);
        plan.ok_or_else(|| messages(&diagnostics))
    }

    pub(crate) fn plan(&self, state: &State) -> PlannedChanges {
        self.try_plan(state)
            .unwrap_or_else(|errors| panic!("{errors}"))
    }

    pub(crate) fn errors(&self) -> String {
        self.try_plan(&State::default())
            .expect_err("the plan must fail")
    }

    /// Simulates an apply from an empty state, and returns the final state. Plans repeatedly until
    /// no changes remain, because the objects created in each round make further values known.
    pub(crate) fn apply(&self) -> State {
        let mut state = State::default();
        for _ in 0..MAX_ROUNDS {
            let plan = self.plan(&state);
            if !plan.has_changes() {
                return state;
            }
            let changes = plan.resources.iter();
            for change in changes.filter(|it| it.address.resource.mode == ResourceMode::Managed) {
                let value = set(&change.after, "id", change.address.to_string().into());
                let input = value.get("input").cloned().unwrap_or_else(Value::dynamic);
                let object = StateObject {
                    provider: change.provider.clone(),
                    value: set(&value, "output", input.unmark_deep().0).unknown_as_null(),
                    schema_version: change.schema.version,
                    private: Vec::new(),
                    identity: None,
                    tainted: false,
                    create_before_destroy: change.action == Action::CreateThenDelete,
                    skip_destroy: (self.config.resource(&change.address.config_resource()))
                        .is_some_and(|block| block.lifecycle.skip_destroy),
                    prevent_destroy: (plan.prevent_destroy.get(&change.address.abs_resource()))
                        .is_some_and(|value| *value != Some(false)),
                    dependencies: plan.dependencies[&change.address.config_resource()].clone(),
                };
                state.resources.insert(change.address.clone(), object);
            }
            let outputs = plan.outputs.into_iter();
            state.outputs = outputs
                .map(|(name, it)| (name, it.after.unknown_as_null()))
                .collect();
        }
        panic!("the configuration does not converge");
    }
}

pub(crate) fn messages(diagnostics: &Diagnostics) -> String {
    diagnostics.iter().map(|it| format!("{it}\n")).collect()
}

/// Writes a value with `?` for unknown parts and `!` before sensitive parts.
pub(crate) fn render(value: &Value) -> String {
    let text = match value.data() {
        Data::Null => "null".to_owned(),
        Data::Unknown(_) => "?".to_owned(),
        Data::Bool(flag) => flag.to_string(),
        Data::Number(number) => number.to_string(),
        Data::String(text) => format!("{text:?}"),
        Data::List(items) | Data::Set(items) | Data::Tuple(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(render)).join(","))
        }
        Data::Map(entries) | Data::Object(entries) => {
            let pairs = entries
                .iter()
                .map(|(key, value)| format!("{key}={}", render(value)));
            format!("{{{}}}", Vec::from_iter(pairs).join(","))
        }
    };
    format!("{}{text}", if value.marks().sensitive { "!" } else { "" })
}

/// Returns the address and the action of each change.
pub(crate) fn actions(plan: &PlannedChanges) -> Vec<String> {
    let changes = plan.resources.iter();
    (changes.map(|it| format!("{} {}", it.address, it.action.names().join(",")))).collect()
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, fragments: &[&str]) {
    for fragment in fragments {
        assert!(text.contains(fragment), "{fragment:?} is not in:\n{text}");
    }
}
