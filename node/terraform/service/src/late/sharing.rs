//! Encodes the ephemeral values of an apply for the memory that the members share.

use std::collections::BTreeMap;

use anneal_planner::{SubmitError, Unavailable};
use anneal_tf_modules::{InputValue, InputValues};
use anneal_tf_plan::ReadRequest;
use anneal_tf_value::{Type, Value, json};
use bytes::Bytes;

/// The memory that the voters of a cluster share. Holds named values for each apply, until the
/// apply has finished. All methods block.
pub trait SharedValues: Send + Sync {
    /// Starts sharing the values of `apply`, which belongs to the given namespace and stack, and
    /// sets the value `name`. Keeps the values that the apply already has.
    fn begin(
        &self,
        apply: &str,
        stack: (&str, &str),
        name: &str,
        value: Bytes,
    ) -> Result<(), SharingError>;

    /// Returns the value `name`, or `None` if the apply has no such value yet.
    fn get(&self, apply: &str, name: &str) -> Result<Option<Bytes>, SharingError>;

    /// Sets the value `name` unless the apply has such a value, and returns the value that counts.
    fn get_or_insert(&self, apply: &str, name: &str, value: Bytes) -> Result<Bytes, SharingError>;
}

/// The reason why the shared values of an apply cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharingError {
    /// No member has a copy.
    NotShared,
    /// Too many members have lost their copies.
    Lost,
    /// Too few members respond at the moment.
    Unavailable,
}

/// The shared values of a single apply.
#[derive(Clone, Copy)]
pub(super) struct SharedApply<'a> {
    pub(super) values: &'a dyn SharedValues,
    pub(super) apply: &'a str,
    /// Each plan of an apply has its own variables, so that an uncommitted plan has no effect.
    pub(super) plan: &'a str,
}

/// The origin and the encoded value of each variable, by name.
type EncodedVariables = BTreeMap<String, (String, String)>;

impl SharedApply<'_> {
    /// Copies the plan's ephemeral variables to the voters. Needed even without variables, because
    /// members can agree on the value of an ephemeral resource only in an apply that has begun.
    pub(super) fn begin(
        self,
        namespace: &str,
        stack: &str,
        variables: &InputValues,
    ) -> Result<(), SubmitError> {
        let encoded = variables.iter().filter_map(|(name, input)| {
            let entry = (input.origin.clone(), encode(&input.value)?);
            Some((name.to_string(), entry))
        });
        let encoded = serde_json::json!(encoded.collect::<EncodedVariables>()).to_string();
        let name = self.variables_name();
        let begun = (self.values).begin(self.apply, (namespace, stack), &name, encoded.into());
        begun.map_err(|_| no_quorum("ephemeral values"))
    }

    pub(super) fn variables(self) -> Result<InputValues, SharingError> {
        let bytes = self.values.get(self.apply, &self.variables_name())?;
        let encoded = bytes.and_then(|it| serde_json::from_slice::<EncodedVariables>(&it).ok());
        let inputs = encoded.ok_or(SharingError::Lost)?.into_iter();
        inputs
            .map(|(name, (origin, text))| {
                let input = InputValue::new(decode(text.as_bytes())?, origin);
                Ok((name.as_str().into(), input))
            })
            .collect()
    }

    /// Returns the apply's value of an ephemeral resource, or `None` if the apply has none yet.
    pub(super) fn resource(self, request: &ReadRequest) -> Result<Option<Value>, SharingError> {
        let bytes = self.values.get(self.apply, &resource_name(request))?;
        bytes.map(|it| decode(&it)).transpose()
    }

    /// Offers `own` as the apply's value of an ephemeral resource, and returns the value that
    /// counts. The two differ if another member was first.
    pub(super) fn propose(self, request: &ReadRequest, own: &Value) -> Result<Value, SharingError> {
        let offered = encode(own).ok_or(SharingError::Lost)?;
        // No token leaves the member that has signed it.
        if anneal_mask::token::occurs_in(&offered) {
            return Ok(own.clone());
        }
        let offered = Bytes::from(offered);
        let name = resource_name(request);
        let chosen = (self.values).get_or_insert(self.apply, &name, offered.clone())?;
        if chosen == offered {
            Ok(own.clone())
        } else {
            decode(&chosen)
        }
    }

    fn variables_name(self) -> String {
        format!("variables {}", self.plan)
    }
}

/// Returns the error for an apply whose `values` could not be shared.
pub(super) fn no_quorum(values: &str) -> SubmitError {
    SubmitError::Unavailable(Unavailable {
        reason: "no_quorum",
        message: format!(
            "cannot copy the apply's {values} to a majority of the voters; check `anneal cluster \
             members`, and apply again"
        ),
        ..Unavailable::default()
    })
}

/// An ephemeral resource whose arguments change during the apply is opened again, so the name
/// depends on the arguments.
fn resource_name(request: &ReadRequest) -> String {
    let arguments = encode(&request.config).unwrap_or_default();
    format!("{} {}", request.address, blake3::hash(arguments.as_bytes()))
}

/// Returns `None` if a part of `value` is unknown.
fn encode(value: &Value) -> Option<String> {
    json::encode_typed(&value.unmark_deep().0, &Type::Dynamic).ok()
}

/// Drops the decoder's error, which may quote the value.
fn decode(bytes: &[u8]) -> Result<Value, SharingError> {
    let text = String::from_utf8_lossy(bytes);
    json::decode_typed(&text, &Type::Dynamic).map_err(|_| SharingError::Lost)
}
