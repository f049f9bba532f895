//! The model's invariants, and the states that a run must be able to reach.

use stateright::{Model, Property};

use super::params::Params;
use super::state::{INSTANCES, Observed, State, Violation, Work};
use super::step::Step;

/// Name of the property "a converged state is reachable", which every model run must satisfy. The
/// other reachability properties apply only to runs in which a lease can expire.
pub(crate) const CONVERGED: &str = "the model converges";

impl Model for Params {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::initial(self)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // Stop exploring if an invariant was violated or the state can no longer change.
        if state.violation.is_none() && !state.is_quiescent(self) {
            state.steps(self, steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        next.apply_step(self, step);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "an engine that runs a call holds the assignment",
                caller_holds_assignment,
            ),
            Property::always(
                "effects occur in fencing token order",
                |_, state: &State| state.violation != Some(Violation::TokenWentBack),
            ),
            Property::always("dependencies are created first", |_, state: &State| {
                state.violation != Some(Violation::CreatedWithoutRequired)
            }),
            Property::always(
                "a late report contributes only a physical id",
                |_, state: &State| state.violation != Some(Violation::LateReportChanged),
            ),
            Property::always(
                "an instance recorded as absent has no object",
                absent_has_no_object,
            ),
            Property::always(
                "an instance recorded as present has an object",
                |_, state: &State| {
                    INSTANCES.iter().all(|instance| {
                        state.rows[*instance].observed != Observed::Present
                            || state.world.objects[*instance] > 0
                    })
                },
            ),
            Property::always("no object is created twice", |_, state: &State| {
                state.world.objects.iter().all(|objects| *objects <= 1)
            }),
            Property::always(
                "the model converges once faults stop",
                |params: &Params, state: &State| state.recovers(params),
            ),
            Property::sometimes(CONVERGED, |params: &Params, state: &State| {
                state.converged(params)
            }),
            Property::sometimes(
                "a late report supplies a physical id",
                |_, state: &State| state.reached.late_id,
            ),
            Property::sometimes(
                "a call takes effect after being aborted",
                |_, state: &State| state.reached.late_effect,
            ),
        ]
    }
}

/// Checks mutual exclusion: if an engine is running a call, the replicated state must assign the
/// instance to that engine with the same fencing token.
fn caller_holds_assignment(_: &Params, state: &State) -> bool {
    state.engines.iter().enumerate().all(|(engine, it)| {
        it.call.is_none_or(|call| {
            state.rows[call.instance]
                .active_assignment()
                .is_some_and(|held| {
                    (held.engine, held.token) == (engine, call.token) && held.work == call.work
                })
        })
    })
}

/// Checks that if an instance is recorded as absent, its object does not exist and no outstanding
/// call could create it.
fn absent_has_no_object(params: &Params, state: &State) -> bool {
    INSTANCES.iter().all(|instance| {
        let row = &state.rows[*instance];
        if row.observed != Observed::Absent || row.active_assignment().is_some() {
            return true;
        }
        let is_creating = |engine: &super::state::Engine| {
            engine
                .call
                .is_some_and(|call| call.instance == *instance && call.work == Work::Create)
        };
        let can_take_effect = |echo: &super::state::LateCall| {
            echo.instance == *instance && state.accepts(params, echo.instance, echo.token)
        };
        state.world.objects[*instance] == 0
            && !state.engines.iter().any(is_creating)
            && !state.late_calls.iter().any(can_take_effect)
    })
}
