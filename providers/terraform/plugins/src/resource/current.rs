//! Spares repeated drift checks the upgrade of a state that is already current.

use anneal_provider_core::Failure;

use super::{ExistingObject, Resource};
use crate::digest::digest;
use crate::plan::normalised;
use crate::stored::StoredObject;
use crate::value::{Value, ValueExt as _};

impl Resource<'_> {
    /// Like [`Self::load_stored`], but makes no call if this build of the provider has already
    /// returned the same state unchanged. An equal schema version would not prove that, because
    /// providers add, remove and normalize attributes without raising the version.
    pub(crate) async fn load_for_read(
        &self,
        stored: &StoredObject,
    ) -> Result<ExistingObject, Failure> {
        let Some(state) = self.decode_without_upgrade(stored) else {
            return self.load_stored(stored).await;
        };
        let current_states = &self.session.program.current_states;
        let key = digest([self.type_name.as_bytes(), stored.state.as_bytes()]);
        if current_states.contains(&key) {
            return self.with_states(stored, state, None).await;
        }
        let object = self.load_stored(stored).await?;
        if object.state == state {
            current_states.insert(key);
        }
        Ok(object)
    }

    fn decode_without_upgrade(&self, stored: &StoredObject) -> Option<Value> {
        if stored.schema_version != self.schema.version || !stored.unconfirmed.is_empty() {
            return None;
        }
        let state = Value::from_state(stored.state.as_bytes(), &self.state_type).ok()?;
        Some(normalised(&self.schema.block, &state))
    }
}
