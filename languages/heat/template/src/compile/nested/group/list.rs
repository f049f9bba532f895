//! Holds the members of a group, without copying a definition that all members share.

use std::collections::BTreeSet;

use super::{Member, indexed, substitute_index};

/// The members of a group, in order.
#[derive(Debug, Default, PartialEq)]
pub(in crate::compile::nested) struct MemberList {
    pub(in crate::compile::nested) names: Vec<String>,
    /// The definition that all members share, and the placeholder in that definition (such as
    /// `%index%`) that each member replaces with its own name.
    pub(in crate::compile::nested) shared: Option<(Member, String)>,
    /// The definition of each member. Empty if `shared` is set.
    individual: Vec<Member>,
}

impl MemberList {
    /// Creates members that all share `definition`. Each member replaces the placeholder
    /// `variable`, such as `%index%`, with its own name. An empty `variable` disables the
    /// substitution.
    pub(super) fn uniform(names: Vec<String>, definition: Member, variable: &str) -> Self {
        Self {
            names,
            shared: Some((definition, variable.to_owned())),
            individual: Vec::new(),
        }
    }

    pub(in crate::compile::nested) fn get(&self, index: usize) -> Member {
        let Some((definition, variable)) = &self.shared else {
            return self.individual[index].clone();
        };
        let name = &self.names[index];
        Member {
            name: name.clone(),
            type_name: definition.type_name.clone(),
            properties: indexed(&definition.properties, variable, name),
            metadata: substitute_index(&definition.metadata, variable, name),
        }
    }

    /// Returns the members as a mutable slice. If they share a definition, each first gets its own
    /// copy. The caller must not change the members' names.
    pub(in crate::compile::nested) fn individually(&mut self) -> &mut [Member] {
        if self.shared.is_some() {
            *self = (0..self.names.len()).map(|at| self.get(at)).collect();
        }
        &mut self.individual
    }

    pub(in crate::compile::nested) fn move_to_front(&mut self, names: &BTreeSet<String>) {
        self.names.sort_by_key(|name| !names.contains(name));
        self.individual.sort_by_key(|it| !names.contains(&it.name));
    }
}

impl FromIterator<Member> for MemberList {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> Self {
        let individual = Vec::from_iter(members);
        Self {
            names: individual.iter().map(|it| it.name.clone()).collect(),
            shared: None,
            individual,
        }
    }
}
