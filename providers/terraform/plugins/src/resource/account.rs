//! Detects when the provider's credentials have switched to a different account.
//!
//! Many AWS objects are identified by name. In a different account, the provider could find an
//! unrelated object with the same name and update or delete it.

use anneal_provider_core::{Failure, FailureClass};

use super::{ExistingObject, Resource};
use crate::value::Value;

/// The position of the account in `arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE`.
const ARN_ACCOUNT_FIELD: usize = 4;

/// Returns the account in the ARN of an object. Some ARNs, such as S3 bucket ARNs, have no account.
pub fn arn_account(object: &Value) -> Option<&str> {
    let arn = object.get("arn")?.as_str()?;
    let account = arn.split(':').nth(ARN_ACCOUNT_FIELD);
    account.filter(|it| !it.is_empty())
}

impl ExistingObject {
    pub(super) fn account(&self) -> Option<&str> {
        arn_account(&self.state)
    }
}

impl Resource<'_> {
    /// Refreshes an object that the stack owns. Returns `None` if the object no longer exists.
    pub(crate) async fn refresh_owned(
        &self,
        known: &ExistingObject,
    ) -> Result<Option<ExistingObject>, Failure> {
        let found = self.refresh(known).await?;
        self.check_account(known, found.as_ref())?;
        Ok(found)
    }

    /// Fails if refreshing `known` returned an object that belongs to a different account.
    pub(super) fn check_account(
        &self,
        known: &ExistingObject,
        found: Option<&ExistingObject>,
    ) -> Result<(), Failure> {
        match (known.account(), found.and_then(ExistingObject::account)) {
            (Some(expected), Some(actual)) if expected != actual => {
                self.session.account.withdraw();
                let message = format!(
                    "{}: this {} belongs to account {expected}, but the provider found an object of \
                     account {actual}. Restore the credentials for account {expected}",
                    self.provider(),
                    self.type_name
                );
                Err(Failure::nothing_done(FailureClass::Transient, message))
            }
            _ => Ok(()),
        }
    }
}
