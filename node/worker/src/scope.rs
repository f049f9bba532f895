//! Decides under which names a worker's types are stored and offered.
//!
//! A worker that is limited to a namespace uses [scoped names](scoped_type), so that it can neither
//! receive the calls of another namespace nor change a schema that another namespace uses.

use std::collections::BTreeMap;

use anneal_proto::worker::v1 as proto;
use anneal_provider_core::TypeSchema;
use anneal_statemachine::{
    id::Text,
    row::{scoped_type, split_scoped_type},
};
use bytes::Bytes;
use prost::Message as _;

use crate::types::decode_schema;

/// Maximum size of a namespace's declarations, which every member keeps in memory. Enough for about
/// 30,000 steps.
const MAX_NAMESPACE_BYTES: usize = 8 << 20;
/// Maximum size of the name and labels of a namespace's worker, which are replicated too.
const MAX_DESCRIPTION_BYTES: usize = 4 << 10;

/// The prefix of the Python package's own steps. They change stacks with their worker's credentials,
/// so a cluster-wide worker cannot stand in for them.
const LIBRARY_PREFIX: &str = "anneal::";

/// The stacks that a worker may serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerScope {
    /// The stacks of one namespace.
    Namespace(String),
    /// All stacks, except where a namespace other than `home` has declared the type for itself.
    Cluster {
        /// The namespace in which the worker's program submits its own stacks.
        home: String,
    },
}

impl WorkerScope {
    /// Returns the namespace to which the worker is limited.
    pub fn limit(&self) -> Option<&str> {
        match self {
            Self::Namespace(namespace) => Some(namespace),
            Self::Cluster { .. } => None,
        }
    }

    /// Returns the worker's declarations, with the names to store and offer. `stored` holds the
    /// cluster's current declarations.
    ///
    /// # Errors
    ///
    /// Returns an error if a namespace would exceed a limit.
    pub fn declarations(
        &self,
        hello: &proto::Hello,
        stored: &BTreeMap<Text, Bytes>,
    ) -> Result<Vec<proto::Type>, String> {
        let (Self::Namespace(namespace) | Self::Cluster { home: namespace }) = self;
        let scoped = hello.types.iter().map(|declared| proto::Type {
            name: scoped_type(namespace, &declared.name),
            ..declared.clone()
        });
        if self.limit().is_none() {
            let hiding = scoped.filter(|declared| stored.contains_key(declared.name.as_str()));
            return Ok(hiding.chain(hello.types.iter().cloned()).collect());
        }
        let scoped: Vec<_> = scoped.collect();
        check_description(hello)?;
        let mut sizes: BTreeMap<&str, usize> = own_declarations(stored, namespace)
            .map(|(name, encoded)| (&**name, encoded.len()))
            .collect();
        sizes.extend(scoped.iter().map(|new| (&*new.name, new.encoded_len())));
        if sizes.values().sum::<usize>() > MAX_NAMESPACE_BYTES {
            return Err(format!(
                "the types of namespace {namespace} would exceed {} MiB: declare fewer types, or \
                 shorten their descriptions",
                MAX_NAMESPACE_BYTES >> 20
            ));
        }
        Ok(scoped)
    }
}

/// Returns the name and the bytes that the cluster stores for a declaration. The bytes omit the
/// namespace, so that the state machine can recognize a type that is also declared cluster-wide.
pub fn stored_form(mut declared: proto::Type) -> (Text, Bytes) {
    let name = Text::from(declared.name.as_str());
    if let Some((_, type_name)) = split_scoped_type(&name)
        && !type_name.starts_with(LIBRARY_PREFIX)
    {
        type_name.clone_into(&mut declared.name);
    }
    (name, declared.encode_to_vec().into())
}

fn check_description(hello: &proto::Hello) -> Result<(), String> {
    let labels = hello.labels.iter().map(|label| label.encoded_len() + 1);
    if hello.name.len() + labels.sum::<usize>() > MAX_DESCRIPTION_BYTES {
        let limit = MAX_DESCRIPTION_BYTES >> 10;
        return Err(format!("the worker's name and labels exceed {limit} KiB"));
    }
    Ok(())
}

/// Returns the declarations that the workers of `namespace` have made for that namespace alone.
pub fn own_declarations<'a>(
    stored: &'a BTreeMap<Text, Bytes>,
    namespace: &str,
) -> impl Iterator<Item = (&'a Text, &'a Bytes)> + use<'a> {
    let prefix = Text::from(scoped_type(namespace, ""));
    let from_prefix = stored.range(prefix.clone()..);
    from_prefix.take_while(move |(name, _)| name.starts_with(&*prefix))
}

/// Returns the schemas of the worker types that the stacks of `namespace` can use.
pub fn visible_schemas(stored: &BTreeMap<Text, Bytes>, namespace: &str) -> Vec<TypeSchema> {
    let shared = stored
        .iter()
        .filter(|(name, _)| split_scoped_type(name).is_none());
    let mut visible: BTreeMap<&str, &Bytes> =
        shared.map(|(name, encoded)| (&**name, encoded)).collect();
    let own = own_declarations(stored, namespace);
    visible.extend(own.filter_map(|(name, encoded)| Some((split_scoped_type(name)?.1, encoded))));
    let schemas = visible
        .into_iter()
        .filter_map(|(name, encoded)| decode_schema(name, encoded));
    schemas.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declare(
        stored: &mut BTreeMap<Text, Bytes>,
        scope: WorkerScope,
        description: &str,
    ) -> Result<Vec<String>, String> {
        let hello = proto::Hello {
            types: vec![proto::Type {
                name: "app::load".into(),
                description: description.into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let declared = scope.declarations(&hello, stored)?;
        stored.extend(declared.iter().cloned().map(stored_form));
        Ok(declared.into_iter().map(|new| new.name).collect())
    }

    #[test]
    fn namespace_sees_its_own_declaration_and_no_other_namespace_does() {
        let mut stored = BTreeMap::new();
        let cluster = || WorkerScope::Cluster { home: "web".into() };
        assert_eq!(
            declare(&mut stored, cluster(), "shared").unwrap(),
            ["app::load"]
        );
        let own = declare(&mut stored, WorkerScope::Namespace("web".into()), "own");
        assert_eq!(own.unwrap(), ["web/app::load"]);
        for (namespace, description) in [("web", "own"), ("we", "shared"), ("web2", "shared")] {
            let [schema] = &visible_schemas(&stored, namespace)[..] else {
                panic!("expected one type in {namespace}");
            };
            assert_eq!(
                (&*schema.name, &*schema.description),
                ("app::load", description)
            );
        }
        // An administrator who runs the team's program must still receive its calls.
        let both = declare(&mut stored, cluster(), "shared");
        assert_eq!(both.unwrap(), ["web/app::load", "app::load"]);
    }

    #[test]
    fn declarations_of_a_namespace_are_limited() {
        let mut stored = BTreeMap::from([("web/a::b".into(), vec![0; MAX_NAMESPACE_BYTES].into())]);
        let mut declare_in =
            |name: &str| declare(&mut stored, WorkerScope::Namespace(name.into()), "");
        assert!(declare_in("web").unwrap_err().contains("8 MiB"));
        assert!(declare_in("shop").is_ok());
    }
}
