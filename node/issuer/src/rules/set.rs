//! The rules of a namespace.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::passed::matches;
use anneal_proto::v1::{CredentialRule, StoredCredentialRules};
use anneal_statemachine::{StateMachine, record::RecordKind};
use prost::Message as _;

use super::check::{InvalidRule, check_key, check_pair, check_rule, limit};
use super::grant::{self, Grant, PHASES};
use super::pattern::specificity;
use crate::Phase;

/// The name of the record that holds all rules of a namespace.
pub const RECORD_NAME: &str = "rules";

/// Maximum number of a namespace's rules. Enough for two rules for each of 250 stacks.
const MAX_RULES: usize = 500;
/// Maximum number of different names, and so of the tokens that a run needs at each renewal.
const MAX_NAMES: usize = 16;
/// Maximum size of the record, which every run decodes, and every change rewrites.
const MAX_RECORD_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the credential rules of namespace {0} are corrupt")]
pub struct CorruptRules(String);

/// Identifies a rule within its namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleKey {
    pub name: String,
    pub stacks: String,
}

impl RuleKey {
    fn of(rule: &CredentialRule) -> Self {
        Self {
            name: rule.name.clone(),
            stacks: rule.stacks.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the stack was planned with a rule that has been removed ({} for '{}'): run `anneal namespace \
     credentials set` again, or apply again to use other credentials",
    .0.name,
    .0.stacks
)]
pub struct RemovedRule(RuleKey);

/// Valid rules, sorted by name and pattern.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RuleSet(StoredCredentialRules);

impl RuleSet {
    /// Returns the rules of `namespace`, and the version of their record, which is 0 without one.
    ///
    /// # Errors
    ///
    /// Returns an error if the record cannot be read.
    pub fn stored(state: &StateMachine, namespace: &str) -> Result<(Self, u64), CorruptRules> {
        let Some(record) = state.record(RecordKind::CredentialRules, namespace, RECORD_NAME) else {
            return Ok((Self::default(), 0));
        };
        let stored = StoredCredentialRules::decode(&*record.value);
        let stored = stored.map_err(|_| CorruptRules(namespace.to_owned()))?;
        Ok((Self(stored), record.version))
    }

    /// Returns the value of the record, or `None` if no rule is left.
    pub fn encode(&self) -> Option<Vec<u8>> {
        (!self.0.rules.is_empty()).then(|| self.0.encode_to_vec())
    }

    pub fn rules(&self) -> &[CredentialRule] {
        &self.0.rules
    }

    /// Returns these rules with `rule`, which replaces a rule that has the same name and pattern.
    ///
    /// # Errors
    ///
    /// Returns an error if `rule` is invalid, conflicts with another rule, or exceeds a limit.
    pub fn with(&self, mut rule: CredentialRule) -> Result<Self, InvalidRule> {
        check_rule(&rule)?;
        // Trust policies name the audience, so a later release must not change a rule's default.
        rule.audience = grant::audience(&rule).to_owned();
        let Self(mut stored) = self.without(&rule.name, &rule.stacks)?;
        (stored.rules.iter()).try_for_each(|other| check_pair(&rule, other))?;
        let is_before = |it: &CredentialRule| (&it.name, &it.stacks) < (&rule.name, &rule.stacks);
        let position = stored.rules.partition_point(is_before);
        stored.rules.insert(position, rule);
        let names = BTreeSet::from_iter(stored.rules.iter().map(|it| &it.name));
        limit(names.len(), MAX_NAMES, "rule names in a namespace")?;
        limit(stored.rules.len(), MAX_RULES, "rules in a namespace")?;
        let bytes = stored.encoded_len();
        limit(bytes, MAX_RECORD_BYTES, "bytes of rules in a namespace")?;
        Ok(Self(stored))
    }

    /// Returns these rules without the rule that has exactly this name and pattern.
    ///
    /// # Errors
    ///
    /// Returns an error if no rule can have this name or pattern.
    pub fn without(&self, name: &str, stacks: &str) -> Result<Self, InvalidRule> {
        check_key(name, stacks)?;
        let mut stored = self.0.clone();
        (stored.rules).retain(|rule| rule.name != name || rule.stacks != stacks);
        Ok(Self(stored))
    }

    /// Returns whether a rule applies to `stack`.
    pub fn covers(&self, stack: &str) -> bool {
        self.rules().iter().any(|rule| matches(&rule.stacks, stack))
    }

    /// Returns the keys of the rules that a new run of `stack` gets.
    pub fn keys_for(&self, stack: &str) -> Vec<RuleKey> {
        self.select(stack).map(RuleKey::of).collect()
    }

    /// Returns two rules of one name that give different credentials, and between which the name of
    /// a new stack decides. A rule for exactly one stack is out of reach if that stack `exists`.
    pub fn competing(&self, exists: impl Fn(&str) -> bool) -> Option<[RuleKey; 2]> {
        let is_reachable =
            |rule: &&CredentialRule| rule.stacks.contains('*') || !exists(&rule.stacks);
        let reachable = Vec::from_iter(self.rules().iter().filter(is_reachable));
        let credentials = |rule: &CredentialRule| CredentialRule {
            stacks: String::new(),
            ..rule.clone()
        };
        // The rules are sorted by name, so any difference shows between neighbours.
        let mut pairs = reachable.iter().zip(reachable.iter().skip(1));
        let (first, second) =
            pairs.find(|(a, b)| a.name == b.name && credentials(a) != credentials(b))?;
        Some([RuleKey::of(first), RuleKey::of(second)])
    }

    /// Returns the rules that have `keys`.
    ///
    /// # Errors
    ///
    /// Returns an error if one of those rules no longer exists.
    pub fn find(&self, keys: &[RuleKey]) -> Result<Vec<&CredentialRule>, RemovedRule> {
        let find = |key: &RuleKey| {
            let mut rules = self.rules().iter();
            let rule = rules.find(|it| it.name == key.name && it.stacks == key.stacks);
            rule.ok_or_else(|| RemovedRule(key.clone()))
        };
        keys.iter().map(find).collect()
    }

    /// Returns the names among `secrets` that `rule` hides in some phase.
    pub fn hidden_by<'a>(rule: &CredentialRule, secrets: &'a [String]) -> Vec<&'a str> {
        let grants = PHASES.map(|phase| Grant::new(rule, "", phase));
        let is_hidden = |name: &&str| grants.iter().any(|grant| grant.claims(name));
        let names = secrets.iter().map(String::as_str);
        names.filter(is_hidden).collect()
    }

    /// Returns the role that `rule` gives to `phase`, if any.
    pub fn role(rule: &CredentialRule, phase: Phase) -> Option<&str> {
        Some(grant::role(rule, phase)).filter(|role| !role.is_empty())
    }

    /// Returns the most specific rule of each name that matches `stack`.
    pub(super) fn select(&self, stack: &str) -> impl Iterator<Item = &CredentialRule> + use<'_> {
        let mut selected = BTreeMap::new();
        for rule in self.rules().iter().filter(|it| matches(&it.stacks, stack)) {
            let best = selected.entry(&rule.name).or_insert(rule);
            if specificity(&rule.stacks) > specificity(&best.stacks) {
                *best = rule;
            }
        }
        selected.into_values()
    }
}
