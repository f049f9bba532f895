//! Decides by which rules the work of a stack gets tokens, and whom those tokens name.
//!
//! Another rule may lead to another account, so a change of rules never moves work that was planned:
//!
//! - An unfinished run keeps the rules that it has recorded, and has no tokens if it recorded none.
//! - Later work gets the stack's current rules, unless a recorded rule has been removed.
//!
//! The log holds all of these facts, so any member can sign for committed work.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use anneal_issuer::keys;
use anneal_issuer::rules::{self, CorruptRules, RemovedRule, RuleSet};
use anneal_proto::conflict::{Conflict, ConflictCode};
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, id::StackId, record::RecordKind};

use super::publication::progress;
use super::{CLUSTER, RunRecord, TokenChoice};

/// The decoded rules of each namespace, with the version of their record. Every action and every
/// read of a drift check asks for them.
#[derive(Default)]
pub(super) struct RuleCache(Mutex<BTreeMap<String, (u64, Arc<RuleSet>)>>);

impl RuleCache {
    pub(super) fn get(
        &self,
        state: &StateMachine,
        namespace: &str,
    ) -> Result<Arc<RuleSet>, CorruptRules> {
        let record = state.record(RecordKind::CredentialRules, namespace, rules::RECORD_NAME);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(record) = record else {
            known.remove(namespace);
            return Ok(Arc::default());
        };
        if let Some((version, rules)) = known.get(namespace)
            && *version == record.version
        {
            return Ok(Arc::clone(rules));
        }
        let (rules, version) = RuleSet::stored(state, namespace)?;
        let rules = Arc::new(rules);
        known.insert(namespace.to_owned(), (version, Arc::clone(&rules)));
        Ok(rules)
    }
}

/// Returns the conflict of a new stack whose name decides between `rules`, although the client has
/// only derived that name from a directory. The user may expect another name, and so another account.
pub(super) fn derived_name_conflict(
    state: &StateMachine,
    rules: &RuleSet,
    header: &v1::SubmitHeader,
) -> Option<Conflict> {
    let settings = header.configuration.as_ref()?;
    if !settings.has_derived_name || settings.destroy {
        return None;
    }
    let exists = |name: &str| state.stack_named(&header.namespace, name).is_some();
    let [first, second] = rules.competing(exists)?;
    let fact = format!(
        "the name of a new stack selects its credential rule {}, such as the one for '{}' or for \
         '{}', but the name {} is only derived from the directory",
        first.name, first.stacks, second.stacks, header.name
    );
    let way_out = "name the stack with `stack = \"NAME\"` in the root's entry of anneal-roots.toml, \
                   or run `anneal apply --stack NAME` in its directory";
    Some(Conflict::new(ConflictCode::DerivedStackName, fact, way_out).unacceptable())
}

pub(super) fn versions(state: &StateMachine, namespace: &str) -> [Option<u64>; 2] {
    let records = [
        state.record(
            RecordKind::Issuer,
            keys::RECORD_NAMESPACE,
            keys::RECORD_NAME,
        ),
        state.record(RecordKind::CredentialRules, namespace, rules::RECORD_NAME),
    ];
    records.map(|record| Some(record?.version))
}

/// Returns what the stack's unfinished run or deletion has recorded, or `None` if neither exists.
/// For a publication, a run is unfinished until its state is published.
pub(super) fn recorded_choice(
    state: &StateMachine,
    id: StackId,
    run: &RunRecord,
    is_publication: bool,
) -> Option<TokenChoice> {
    let row = state.stack(id)?.row;
    if row.deleting
        && let Some(text) = &row.caller_credentials
        && let Some(choice) = TokenChoice::decode(text)
    {
        return Some(choice);
    }
    let publishes_run =
        is_publication && progress(state, id).is_some_and(|it| it.revision != row.revision.0);
    (state.is_applying(id) || publishes_run).then(|| TokenChoice {
        rules: run.rules.clone(),
        requested_by: run.requested_by.clone(),
    })
}

/// Returns the choice for work that follows `last_run` without a plan, such as a check or a repair.
pub(super) fn later_choice(
    rules: &RuleSet,
    stack: &str,
    last_run: &RunRecord,
) -> Result<TokenChoice, RemovedRule> {
    rules.find(&last_run.rules)?;
    Ok(TokenChoice {
        rules: rules.keys_for(stack),
        requested_by: CLUSTER.to_owned(),
    })
}
