//! Detects when the provider's credentials have switched to a different account.
//!
//! Many AWS objects are identified by name. In a different account, the provider could find an
//! unrelated object with the same name and update or delete it. Any other object looks deleted there.

use anneal_provider_core::{Failure, FailureClass, Sandbox};

use super::{ExistingObject, Resource};
use crate::plan_conditions::PlanConditions;
use crate::provider_variables::ProviderVariables;
use crate::stored::StoredObject;

/// The position of the account in `arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE`.
const ARN_ACCOUNT_FIELD: usize = 4;

impl ExistingObject {
    /// Returns the account in the object's ARN. Some ARNs, such as S3 bucket ARNs, have no account.
    pub(super) fn account(&self) -> Option<&str> {
        let arn = self.state.get("arn")?.as_str()?;
        let account = arn.split(':').nth(ARN_ACCOUNT_FIELD);
        account.filter(|it| !it.is_empty())
    }
}

impl Resource<'_> {
    pub(super) fn variables(&self) -> ProviderVariables {
        ProviderVariables::of(&Sandbox::current(), self.type_name)
    }

    /// Returns whether the current variables may select another account than that of `stored`.
    fn has_other_variables(&self, stored: &StoredObject) -> bool {
        let variables = self.variables();
        if stored.credential_variables == variables.digest() {
            return false;
        }
        let verified = self
            .ctx
            .and_then(|ctx| match PlanConditions::of(&ctx.config) {
                Ok(conditions) => conditions.has_verified(self.type_name, &variables),
                Err(_) => Some(false),
            });
        let applied = &stored.account_variables;
        !verified.unwrap_or_else(|| applied.is_empty() || *applied == variables.selectors_digest())
    }

    /// Fails if a read that did not find the `stored` object may have searched another account.
    pub(crate) fn confirm_absence(&self, stored: &StoredObject) -> Result<(), Failure> {
        if !self.has_other_variables(stored) {
            return Ok(());
        }
        Err(Failure::cannot_tell(format!(
            "{}: the object is not found, but it was applied with other variables for the \
             provider's account, key or region. Check those variables on every member. If the \
             object is gone, apply its `.tf` directory, have it recreated with `anneal resource \
             mark`, or end its deletion with `anneal resource resolve --absent`",
            self.provider()
        )))
    }

    /// Fails unless a change would reach the object. If the object is not found, a deletion
    /// succeeds, and an update may lead to a second object.
    pub(crate) async fn confirm_reachable(
        &self,
        stored: Option<&StoredObject>,
        object: &ExistingObject,
    ) -> Result<(), Failure> {
        // If this command's plan has found the object, the new variables select the same account.
        let unproven = stored.filter(|stored| {
            self.has_other_variables(stored) && self.planned_read(object).is_none()
        });
        match unproven {
            Some(stored) if self.refresh(object).await?.is_none() => self
                .confirm_absence(stored)
                .map_err(|failure| Failure::refused(failure.message)),
            _ => Ok(()),
        }
    }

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
