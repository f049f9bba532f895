//! Feature levels: every change of what an entry does since the first release, and the level that brings it.
//!
//! All replicas of a log have to do the same with the same entry, also while they run different releases, and also when
//! a later release replays it. So an old rule is never changed in place: the new rule is a [`Feature`], and the code asks
//! `State::has` which of the two holds. The same goes for every new command, and every new field of a command or a row:
//! nobody writes one before the cluster has its level.
//!
//! A new feature belongs to level [`NEWEST`] as long as no release in `tests/released/` knows that level; else `NEWEST`
//! is raised by one first.

use crate::command::{
    ActionResult, Change, ChangeStack, CommandKind, Definition, Difference, Done, ErrorClass,
    Failure, Hooks, Policy, ReplacementPolicy, Restricted,
};

/// The newest level that this build supports. Release `ece02ab` has level 0, and `4b966fbe` has level 1.
pub const NEWEST: u32 = 2;

/// A change of what entries do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// When an instance that was replaced has been deleted, its successor is looked at: where both had one name, the
    /// deletion took the new object too.
    SuccessorIsLookedAt,
    /// When the successor of an instance that went first can't be made, the earlier definition is made again.
    EarlierDefinitionIsPutBack,
    /// A type whose objects may share a name is replaced delete-first, unless the template says otherwise.
    TypeChoosesOrder,
    /// Another attempt at a successor that never came to be begins with its predecessor: the order may be another by now.
    ReplacementIsAskedAnew,
    /// Members keep a digest of what changes in their rows, and compare it.
    MembersCompareStates,
    /// Resources may stand for objects that exist already. Engines of the first release would make and delete those.
    ObjectsAreReferredTo,
    /// Resources may take over objects that exist already.
    ObjectsAreImported,
    /// What has failed is tried again all the same, further and further apart, and at once when what it requires has changed. A
    /// stack that is settled is not halted by what can't be healed.
    FailedIsTriedAgain,
    /// A resource that gets another name keeps what was made under the old one.
    ResourcesAreRenamed,
    /// A call that was assigned and never begun has no late effect, however long it might have taken.
    DeclinedCallIsOver,
    /// An object that is declared no longer, and whose name another resource needs, goes though others still require it.
    NeededNamesAreFreed,
    /// Who made a revision is kept with it.
    RevisionsSayWhoMadeThem,
    /// What a provider remarks of an action that went well is told with it.
    ResultsHaveRemarks,
    /// An operator may leave where it is what can't be deleted.
    UndeletableIsLeft,
    /// Of what followed a create that made nothing, in a chunk that was lost, it is known that it was never called.
    FollowersWereNotCalled,
    /// Access tokens are kept, and which certificates were revoked.
    AccessIsKept,
    /// Whoever says what is there takes nothing from another namespace.
    NamespacesKeepTheirOwn,
    /// Instances are signalled, and actions end with signals.
    SignalsAreKept,
    /// Resources wait at hooks, and may be restricted.
    HooksHold,
    /// What was last done to a stack is kept, and how it ended; when objects came and were changed; and which stacks are gone.
    ActionsAreKept,
    /// Stacks are abandoned, checked in the background, suspended, tagged, and kept as snapshots; objects are marked as not well.
    StacksAreOperated,
    /// Revisions say when nobody has declared anything.
    ClusterGoesOn,
    /// Events keep the physical id of the instance that they are about.
    EventsNameObjects,
    /// Events about the end of an action say when it began.
    EventsTellBeginnings,
    /// The whole cluster can be paused, and go on from a backup.
    ClustersPause,
    /// Who asked for what is kept, and engines are taken out of service by their member.
    RequestsAreKept,
    /// Workers have types of their own, which all members know.
    TypesAreDeclared,
    /// Who asked for a change of the membership is kept too.
    MembershipIsNoted,
    /// What refers to an object that makes way, and can't be changed in place, goes before it.
    UsersGoFirst,
    /// Programs bring types, which engines offer as one.
    ProgramsBringTypes,
    /// A lost call that goes on without its engine is looked at from the same host.
    CallsOutliveEngines,
    /// Signals are recorded in the audit log.
    SignalsAreAudited,
    /// A health mark on a nested template or a group applies to every object inside it, and marked
    /// objects are deleted dependents first.
    NestedResourcesAreMarked,
    /// The member numbers of a scaling group can have gaps. An older leader would assume that they
    /// are consecutive, and delete healthy members.
    ScalingGroupsHaveGaps,
    /// Reports carry the scope of their physical id, and equal ids conflict only within a scope.
    IdsAreScoped,
    /// An assignment that would delete a retained instance as part of a chunk is refused.
    ChunksSpareRetained,
    /// Text from a provider is stored with an escape if it would be decoded as one of Anneal's own
    /// messages.
    ExternalTextIsEscaped,
}

impl Feature {
    /// The first level at which it holds.
    pub const fn since(self) -> u32 {
        match self {
            Self::SuccessorIsLookedAt
            | Self::EarlierDefinitionIsPutBack
            | Self::TypeChoosesOrder
            | Self::ReplacementIsAskedAnew
            | Self::MembersCompareStates
            | Self::ObjectsAreReferredTo
            | Self::ObjectsAreImported
            | Self::FailedIsTriedAgain
            | Self::ResourcesAreRenamed
            | Self::DeclinedCallIsOver
            | Self::NeededNamesAreFreed
            | Self::RevisionsSayWhoMadeThem
            | Self::ResultsHaveRemarks
            | Self::UndeletableIsLeft
            | Self::FollowersWereNotCalled
            | Self::AccessIsKept
            | Self::NamespacesKeepTheirOwn
            | Self::SignalsAreKept
            | Self::HooksHold
            | Self::ActionsAreKept
            | Self::StacksAreOperated
            | Self::ClusterGoesOn
            | Self::EventsNameObjects
            | Self::EventsTellBeginnings
            | Self::ClustersPause
            | Self::RequestsAreKept
            | Self::TypesAreDeclared
            | Self::MembershipIsNoted
            | Self::UsersGoFirst
            | Self::ProgramsBringTypes
            | Self::CallsOutliveEngines => 1,
            Self::SignalsAreAudited
            | Self::NestedResourcesAreMarked
            | Self::ScalingGroupsHaveGaps
            | Self::IdsAreScoped
            | Self::ChunksSpareRetained
            | Self::ExternalTextIsEscaped => 2,
        }
    }
}

impl CommandKind {
    /// The first level at which every member can read this kind: it is not proposed to a cluster below.
    pub const fn since(&self) -> u32 {
        match self {
            Self::MarkHealth { .. }
            | Self::ChangeStack(ChangeStack {
                change:
                    Change::Abandon { .. }
                    | Change::BeginCheck
                    | Change::EndCheck { .. }
                    | Change::TakeSnapshot { .. }
                    | Change::DeleteSnapshot { .. },
                ..
            }) => Feature::StacksAreOperated.since(),
            Self::RegisterEngine(_)
            | Self::ExpireEngine(_)
            | Self::DrainEngine(_)
            | Self::ForgetHost { .. }
            | Self::ChangeStack(_)
            | Self::StagePart(_)
            | Self::CommitStaged(_)
            | Self::Advance
            | Self::Assign { .. }
            | Self::Report { .. }
            | Self::Observe { .. }
            | Self::Retry { .. }
            | Self::Resolve { .. }
            | Self::FireDeadlines
            | Self::ExpireHistory { .. }
            | Self::ExpireRequests
            | Self::ClusterSettings { .. }
            | Self::FeatureLevel { .. }
            | Self::AllocateMemberId { .. } => 0,
            Self::Import { .. } => Feature::ObjectsAreImported.since(),
            Self::CreateToken { .. }
            | Self::RevokeToken { .. }
            | Self::RevokeCertificate { .. } => Feature::AccessIsKept.since(),
            Self::Signal { .. } => Feature::SignalsAreKept.since(),
            Self::ClearHook { .. } => Feature::HooksHold.since(),
            Self::PauseCluster { .. } | Self::BeginAnew => Feature::ClustersPause.since(),
            Self::DrainMember { .. } | Self::Asked { .. } => Feature::RequestsAreKept.since(),
            Self::DeclareTypes { .. } => Feature::TypesAreDeclared.since(),
            Self::TakeNote { .. } => Feature::MembershipIsNoted.since(),
        }
    }

    /// The same as it is proposed in a cluster of this level: newer fields are put back to what older members write, or
    /// dropped. Newer kinds are refused before: see [`Self::since`].
    pub fn at_level(mut self, level: u32) -> CommandKind {
        if level < Feature::TypeChoosesOrder.since() {
            without_choice_of_order(&mut self);
        }
        if level < Feature::ResourcesAreRenamed.since() {
            each_set(&mut self, |policy| policy.moved_from = None);
        }
        if level < Feature::StacksAreOperated.since()
            && let Some(difference) = difference_of(&mut self)
        {
            difference.action = None;
            if let Some(options) = &mut difference.options {
                options.tags = Box::default();
                options.suspended = false;
            }
        }
        if level < Feature::ClusterGoesOn.since()
            && let Some(difference) = difference_of(&mut self)
        {
            difference.goes_on = false;
        }
        if level < Feature::StacksAreOperated.since()
            && let Self::ChangeStack(ChangeStack {
                change: Change::Cancel { lets_finish },
                ..
            }) = &mut self
        {
            *lets_finish = false;
        }
        if level < Feature::ResultsHaveRemarks.since()
            && let CommandKind::Report { items } = &mut self
        {
            for item in items {
                if let ActionResult::Done(done) = &mut item.result {
                    done.remark = None;
                }
            }
        }
        if level < Feature::SignalsAreKept.since()
            && let CommandKind::Report { items } = &mut self
        {
            items.iter_mut().for_each(|item| {
                if let ActionResult::Done(Done { waits: Some(_), .. }) = &item.result {
                    item.result = cannot_wait();
                }
            });
        }
        if level < Feature::IdsAreScoped.since()
            && let CommandKind::Report { items } = &mut self
        {
            for item in items {
                item.id_scope = Default::default();
            }
        }
        if level < Feature::HooksHold.since() {
            each_set(&mut self, |policy| {
                policy.hooks = Hooks::default();
                policy.restricted = Restricted::default();
                policy.renewed = false;
            });
        }
        if level < Feature::UsersGoFirst.since() {
            each_definition(&mut self, |definition| definition.traits.made_anew = false);
        }
        if level < Feature::CallsOutliveEngines.since() {
            each_definition(&mut self, |definition| {
                definition.traits.outlives_engine = false;
                definition.traits.realm = 0;
            });
        }
        if level < Feature::RevisionsSayWhoMadeThem.since() {
            match &mut self {
                CommandKind::ChangeStack(change) => change.by = None,
                CommandKind::CommitStaged(commit) => commit.change.by = None,
                _ => {}
            }
        }
        self
    }
}

/// Older members would take it for settled.
fn cannot_wait() -> ActionResult {
    ActionResult::Failed(Failure {
        class: ErrorClass::Permanent,
        before_effect: true,
        left_something: false,
        message: "it waits for signals, which this cluster takes once every member runs a release that has them".into(),
        retry_after_ms: None,
        physical_id: None,
        left: None,
    })
}

/// At first every replacement was create-first unless the template said otherwise.
fn without_choice_of_order(kind: &mut CommandKind) {
    if let CommandKind::Report { items } = kind {
        for item in items {
            if let ActionResult::NeedsReplace {
                may_share_name,
                along,
                ..
            } = &mut item.result
            {
                *may_share_name = false;
                along.clear();
            }
        }
    }
    each_set(kind, |policy| {
        if policy.replacement == ReplacementPolicy::CreateFirst {
            policy.replacement = ReplacementPolicy::ByType;
        }
    });
}

/// Changes the policy of everything that a command declares.
fn each_set(kind: &mut CommandKind, change: impl Fn(&mut Policy)) {
    each_definition(kind, |definition| change(&mut definition.policy));
}

fn each_definition(kind: &mut CommandKind, change: impl Fn(&mut Definition)) {
    let set = match kind {
        CommandKind::StagePart(part) => Some(&mut part.set),
        kind => difference_of(kind).map(|difference| &mut difference.set),
    };
    let items = set.into_iter().flatten();
    items
        .filter_map(|item| item.definition.as_mut())
        .for_each(change);
}

/// What a command asks of a stack as a difference.
fn difference_of(kind: &mut CommandKind) -> Option<&mut Difference> {
    let change = match kind {
        CommandKind::ChangeStack(ChangeStack { change, .. }) => change,
        CommandKind::CommitStaged(commit) => &mut commit.change.change,
        _ => return None,
    };
    match change {
        Change::Create { difference }
        | Change::Update { difference, .. }
        | Change::Rollback { difference, .. } => Some(difference),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Blob, SetResource, TypeTraits};
    use crate::digest::Digest;
    use crate::id::RequestId;

    fn create(replacement: ReplacementPolicy) -> CommandKind {
        let definition = Definition {
            digest: Digest::default(),
            type_name: "T".into(),
            body: Default::default(),
            references: Vec::new(),
            depends_on: Vec::new(),
            policy: Policy {
                replacement,
                ..Policy::default()
            },
            traits: TypeTraits::default(),
        };
        let fragment = Blob {
            digest: Digest::default(),
            bytes: Default::default(),
        };
        let set = SetResource {
            name: "a".into(),
            definition: Some(definition),
            fragment,
            parameters_used: Vec::new(),
        };
        let difference = Difference {
            set: vec![set],
            ..Difference::default()
        };
        CommandKind::ChangeStack(ChangeStack {
            request: RequestId([0; 16]),
            namespace: "default".into(),
            name: "s".into(),
            by: None,
            change: Change::Create { difference },
        })
    }

    #[test]
    fn the_first_release_is_never_told_that_an_object_is_made_anew() {
        let made_anew = |is: bool| {
            let mut kind = create(ReplacementPolicy::ByType);
            each_definition(&mut kind, |definition| definition.traits.made_anew = is);
            kind
        };
        assert_eq!(made_anew(true).at_level(1), made_anew(true));
        assert_eq!(made_anew(true).at_level(0), made_anew(false));
    }

    #[test]
    fn the_first_release_is_never_told_of_an_order_that_it_does_not_know() {
        let chosen = create(ReplacementPolicy::CreateFirst);
        assert_eq!(chosen.clone().at_level(1), chosen);
        assert_eq!(chosen.at_level(0), create(ReplacementPolicy::ByType));
        let other = create(ReplacementPolicy::DeleteFirst);
        assert_eq!(other.clone().at_level(0), other);
    }
}
