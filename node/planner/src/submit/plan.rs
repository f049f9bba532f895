//! The name of a plan: the digest of a base, the difference to it, and what providers would do. Whoever computes the same,
//! computes the same name. Pure.

use anneal_proto::v1;
use anneal_provider::is_hosted;
use anneal_statemachine::{
    command::{Change, ChangeStack, Command, CommandKind, Difference, Stamp},
    digest::Digest,
    id::{RequestId, Revision},
};
use anneal_store::codec;
use prost::Message as _;

use super::prepare::Prepared;

/// Told apart from every other use of the hash.
const DOMAIN: &str = "anneal plan 1";
/// Characters of a plan's name: 128 bits, which nobody meets twice by chance.
const CHARACTERS: usize = 32;

/// The id of what a submission comes to.
pub fn plan_id(namespace: &str, name: &str, prepared: &Prepared) -> String {
    // What is imported is said with the change, not planned.
    let difference = Difference {
        imports: Vec::new(),
        ..prepared.difference.clone()
    };
    let (base, stack) = match &prepared.base {
        None => (Revision(0), 0),
        Some(now) => (now.revision, now.id.0),
    };
    let change = ChangeStack {
        request: RequestId::default(),
        namespace: namespace.into(),
        name: name.into(),
        by: None,
        change: Change::Update { base, difference },
    };
    let command = Command {
        stamp: Stamp::default(),
        kind: CommandKind::ChangeStack(change),
    };
    let mut hasher = blake3::Hasher::new();
    hasher.update(DOMAIN.as_bytes());
    // Another stack of the same name is another base.
    hasher.update(&stack.to_le_bytes());
    hasher.update(&codec::encode_command(&command));
    shortened(&hasher)
}

/// The id of a plan with what providers have said of it, which may change though the declaration and the stack do not: which objects
/// are replaced, and all that is done to those of Terraform's providers, which plan from what is `found`.
pub fn with_effects(
    plan_id: String,
    resources: &[v1::PreviewResource],
    found: &[Digest],
) -> String {
    let counts = |it: &&v1::PreviewResource| {
        it.action == "replace" || (it.action != "unchanged" && is_hosted(&it.r#type))
    };
    let mut effects = resources.iter().filter(counts).peekable();
    if effects.peek().is_none() {
        return plan_id;
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(plan_id.as_bytes());
    for resource in effects {
        let effect = match is_hosted(&resource.r#type) {
            true => resource.encode_length_delimited_to_vec(),
            false => resource.name.encode_length_delimited_to_vec(),
        };
        hasher.update(&effect);
    }
    for Digest(found) in found {
        hasher.update(found);
    }
    shortened(&hasher)
}

fn shortened(hasher: &blake3::Hasher) -> String {
    hasher.finalize().to_hex().as_str()[..CHARACTERS].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::submit::{
        Stored as _,
        difference::{
            from_nothing,
            tests::{declared, resource},
        },
        fake::Shelf,
        questions::Questions,
    };

    #[test]
    fn a_plan_is_named_by_its_base_and_what_it_does() {
        let prepared = |body| Prepared {
            base: None,
            difference: from_nothing(declared(vec![resource("a", body)])),
            questions: Questions::default(),
            warnings: Vec::new(),
        };
        let plan = plan_id("default", "web", &prepared("1"));
        assert_eq!(plan.len(), CHARACTERS);
        assert_eq!(plan, plan_id("default", "web", &prepared("1")));
        assert_ne!(plan, plan_id("default", "web", &prepared("2")));
        assert_ne!(plan, plan_id("default", "other", &prepared("1")));
        let shelf = Shelf::with(prepared("1").difference);
        let later = Prepared {
            base: shelf.stack("default", "web"),
            ..prepared("1")
        };
        assert_ne!(plan, plan_id("default", "web", &later));
    }

    #[test]
    fn what_is_replaced_belongs_to_the_plan() {
        let plan = |replaced: &[&str]| {
            let replaced = replaced.iter().map(|name| v1::PreviewResource {
                name: (*name).to_owned(),
                r#type: "Anneal::File".to_owned(),
                action: "replace".to_owned(),
                ..Default::default()
            });
            with_effects("plan".to_owned(), &replaced.collect::<Vec<_>>(), &[])
        };
        assert_eq!(plan(&[]), "plan");
        assert_ne!(plan(&["a"]), plan(&["b"]));
        assert_ne!(plan(&["a", "b"]), plan(&["ab"]));
        assert_ne!(plan(&["a"]), plan(&["a", "b"]));
    }
}
