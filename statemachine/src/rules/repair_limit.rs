//! Suspends automatic drift repair where repairing may be wrong: a stateful object is reported
//! missing and nobody has chosen `heal`, many objects of one provider are reported missing at once,
//! or an object drifts again after every repair.
//!
//! All replicas must agree on the limits below, so changing a limit requires a new [`Feature`].

use crate::command::{DriftObservation, DriftPolicy, ObserveItem};
use crate::context::ApplyContext;
use crate::id::{InstanceId, StackId, Text};
use crate::level::Feature;
use crate::permit::{is_protected, is_stateful, must_keep_missing};
use crate::row::{Hold, RepairStreak, ReportedDrift, VanishCount, is_plugin_type};
use crate::rules::drift::{drift_policy, is_heal_chosen};
use crate::state::State;

/// The minimum number of missing objects of one provider that counts as a mass disappearance. Such
/// a loss more likely indicates wrong credentials or a faulty service than real deletions.
const MIN_MASS_VANISH: u64 = 5;
/// Objects count as vanishing en masse only if at least one in this many of the stack's resources
/// is missing. In a large stack, a few missing objects are normal.
const MASS_VANISH_DIVISOR: u64 = 1_000;
/// The largest stack in which a provider's objects are counted, which is done for each missing object.
const MAX_COUNTED_RESOURCES: u64 = 1_000;
/// Missing objects are counted over a time window to detect a mass disappearance. This is the
/// minimum length of that window, in milliseconds. The window is longer if a drift check of all
/// objects needs more time.
const MIN_VANISH_WINDOW_MS: u64 = 60_000;
/// Number of consecutive repairs after which recurring drift is reported instead of repaired.
const MAX_REPAIRS: u32 = 3;
/// How late a drift check's result may arrive and still count as the first check after a repair, in
/// milliseconds. Drift that this first check finds is considered recurring.
const CHECK_SLACK_MS: u64 = 10_000;

/// Returns the provider part of a type name, such as `OS` or `aws`. Returns the whole name for an
/// `Anneal::` type, because each of those has its own provider.
fn provider_of(type_name: &str) -> &str {
    if type_name.starts_with("Anneal::") {
        type_name
    } else {
        type_name.split([':', '_', '.']).next().unwrap_or(type_name)
    }
}

/// Returns whether the object is a local file or process. Its absence is observed directly, and
/// recreating the object is always safe.
fn is_disposable(state: &State, id: InstanceId) -> bool {
    state.instance(id).row.traits.host_bound && !is_stateful(state, id)
}

fn stack_and_provider(state: &State, id: InstanceId) -> (StackId, Text) {
    let row = &state.instance(id).row;
    let type_name = state.type_name(row.definition);
    let stack = state.resource(row.resource).row.stack;
    (stack, provider_of(type_name).into())
}

impl ApplyContext<'_> {
    /// Counts an object that a drift check has found missing. If too many objects go missing at
    /// once, recreating them needs approval.
    ///
    /// The caller counts a whole batch of observations before applying any. If the batch crosses
    /// the threshold, all of its missing objects therefore need approval.
    pub(crate) fn count_vanished(&mut self, item: &ObserveItem) {
        let id = item.instance;
        if !self.state.has(Feature::ConsentRequired)
            || item.observation != DriftObservation::Vanished
            || self.state.instance(id).row.drift == Some(ReportedDrift::Vanished)
            || drift_policy(self.state, id) == DriftPolicy::Report
            || !self.state.wanted(id)
            || is_disposable(self.state, id)
        {
            return;
        }
        let (stack, provider) = stack_and_provider(self.state, id);
        let (now_ms, threshold) = (
            self.stamp.state_ms,
            mass_vanish_threshold(self.state, stack, &provider),
        );
        let row = self.edit_stack(stack);
        let window_ms = row.options.observe_interval_ms.max(MIN_VANISH_WINDOW_MS);
        let counts = &mut row.consent.vanished;
        counts.retain(|it| now_ms.saturating_sub(it.since_ms) <= window_ms);
        match counts.iter_mut().find(|it| it.provider == provider) {
            None => counts.push(VanishCount {
                provider,
                count: 1,
                since_ms: now_ms,
            }),
            Some(entry) => {
                entry.count = entry.count.saturating_add(1);
                // Once the threshold is reached, each missing object postpones the counter's
                // expiry. Recreating objects thus needs approval for as long as objects keep
                // vanishing.
                if u64::from(entry.count) >= threshold {
                    entry.since_ms = now_ms;
                }
            }
        }
    }

    /// Returns the reason why repairing `drift` needs approval: either many objects vanished at
    /// once, or the drift keeps returning.
    ///
    /// Returns `None` if the repair may proceed. The repair then counts towards `MAX_REPAIRS`, the
    /// limit on consecutive repairs.
    pub(crate) fn check_brakes(&mut self, id: InstanceId, drift: ReportedDrift) -> Option<Hold> {
        let is_exempt = drift != ReportedDrift::Changed && is_disposable(self.state, id);
        if !self.state.has(Feature::ConsentRequired) || !self.state.wanted(id) || is_exempt {
            return None;
        }
        let row = &self.state.instance(id).row;
        let (owner, hold) = (row.resource, row.consent.hold.as_deref());
        if row.is_repair_held() && row.drift == Some(drift) {
            return hold.cloned();
        }
        if is_recreation_protected(self.state, id, drift) {
            return Some(Hold::Missing);
        }
        if drift == ReportedDrift::Vanished && is_mass_vanish(self.state, id) {
            return Some(Hold::MassVanish);
        }
        let stack = &self.state.stack(self.state.stack_of(id)).row;
        let now_ms = self.stamp.state_ms;
        let interval_ms = stack.options.observe_interval_ms;
        let window_ms = interval_ms.saturating_add(interval_ms / 2 + CHECK_SLACK_MS);
        let streak = self.state.resource(owner).row.repairs.as_deref();
        let recent = streak.filter(|it| now_ms.saturating_sub(it.last_ms) <= window_ms);
        let count = recent.map_or(0, |streak| streak.count);
        if count >= MAX_REPAIRS {
            return Some(Hold::RecurringDrift);
        }
        self.state.resource_mut(owner).row.extras.edit(|extras| {
            extras.repairs = Some(Box::new(RepairStreak {
                count: count + 1,
                last_ms: now_ms,
            }));
        });
        self.touch_resource(owner);
        None
    }
}

/// Returns whether repairing `drift` would recreate a protected object, which needs approval.
pub(crate) fn is_recreation_protected(state: &State, id: InstanceId, drift: ReportedDrift) -> bool {
    drift == ReportedDrift::Vanished
        && must_keep_missing(state, id)
        && is_protected(state, state.instance(id).row.resource)
}

/// Returns whether repairing `drift` would run the create of a stateful object, although no user has
/// chosen that. A failing service can look like a missing object, and the create could then erase it.
pub(crate) fn is_recreation_unchosen(state: &State, id: InstanceId, drift: ReportedDrift) -> bool {
    drift == ReportedDrift::Vanished && must_keep_missing(state, id) && !is_heal_chosen(state, id)
}

/// Returns the hold of a recreation that no user has chosen, unless [`ApplyContext::check_brakes`]
/// has a more specific reason to hold that recreation.
pub(crate) fn hold_of_unchosen_recreation(
    state: &State,
    id: InstanceId,
    drift: ReportedDrift,
) -> Option<Hold> {
    let row = &state.instance(id).row;
    let is_held = row.is_repair_held() && row.drift == Some(drift);
    let must_hold = is_recreation_unchosen(state, id, drift)
        && state.wanted(id)
        && !is_held
        && !is_mass_vanish(state, id);
    must_hold.then_some(Hold::Missing)
}

/// Returns the managed directories on which the instance depends, if the instance is a file.
pub(crate) fn directories_of(state: &State, id: InstanceId) -> impl Iterator<Item = InstanceId> {
    let is_file = &**state.type_name_of(id) == "Anneal::File";
    let resource = state.resource(state.instance(id).row.resource);
    let requires = resource.row.requires.iter().take_while(move |_| is_file);
    requires
        .filter_map(move |required| state.resource(*required).current)
        .filter(move |required| &**state.type_name_of(*required) == "Anneal::Directory")
}

/// Returns the hold of a file that has vanished with a directory whose recreation is held. The create
/// would fail, and if the directory came back, as a volume does when it is mounted again, the
/// forgotten file would be in the way of its successor.
///
/// The hold is stored with the file, so that only a new read or a request starts the repair.
pub(crate) fn hold_for_directory(
    state: &State,
    id: InstanceId,
    drift: ReportedDrift,
) -> Option<Hold> {
    let is_held = |directory| {
        let row = &state.instance(directory).row;
        row.drift == Some(ReportedDrift::Vanished) && row.is_repair_held()
    };
    let must_hold = drift == ReportedDrift::Vanished
        && state.has(Feature::ChosenRecreation)
        && state.wanted(id)
        && directories_of(state, id).any(is_held);
    must_hold.then_some(Hold::Missing)
}

/// Returns whether too many objects of the instance's provider have gone missing recently.
fn is_mass_vanish(state: &State, id: InstanceId) -> bool {
    let (stack, provider) = stack_and_provider(state, id);
    let threshold = mass_vanish_threshold(state, stack, &provider);
    let counts = &state.stack(stack).row.consent.vanished;
    counts
        .iter()
        .any(|it| it.provider == provider && u64::from(it.count) >= threshold)
}

/// Returns how many missing objects of `provider` stop the repairs.
///
/// With the credentials of another account, a plugin finds none of its objects, however few they
/// are. A single missing object is no evidence of that.
fn mass_vanish_threshold(state: &State, stack: StackId, provider: &str) -> u64 {
    let stack = state.stack(stack);
    let many = MIN_MASS_VANISH.max(stack.desired / MASS_VANISH_DIVISOR);
    if !state.has(Feature::FewObjectsVanish) || stack.desired > MAX_COUNTED_RESOURCES {
        return many;
    }
    let is_of_provider = |id: &InstanceId| {
        let type_name = state.type_name_of(*id);
        is_plugin_type(type_name)
            && provider_of(type_name) == provider
            && state.instance(*id).row.seen_present
    };
    let resources = stack.names.values();
    let objects = resources.filter_map(|id| state.resource(*id).current);
    match objects.filter(is_of_provider).take(many as usize).count() as u64 {
        0 | 1 => many,
        all => all,
    }
}
