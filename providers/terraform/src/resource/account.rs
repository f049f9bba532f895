//! Detects when the provider's credentials have switched to a different account.
//!
//! Many AWS objects are identified by name. In a different account, the provider could find an
//! unrelated object with the same name and update or delete it. Any other object looks deleted there.

use std::collections::BTreeMap;

use anneal_provider_core::{Failure, FailureClass, Sandbox};

use super::{ExistingObject, Resource};
use crate::digest::digest;
use crate::stored::StoredObject;

/// The position of the account in `arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE`.
const ARN_ACCOUNT_FIELD: usize = 4;

/// Returns whether `variable` names the account or location of the provider of `type_name`. Keys and
/// tokens do not count, because they change with every rotation.
fn selects_account(variable: &str, type_name: &str) -> bool {
    let prefix = match type_name.split('_').next().unwrap_or_default() {
        "azapi" | "azuread" | "azurerm" => "arm",
        "openstack" => "os",
        provider => provider,
    };
    let mut words = variable.split('_');
    words
        .next()
        .is_some_and(|first| first.eq_ignore_ascii_case(prefix))
        && matches!(
            words.rfind(|word| !matches!(*word, "ID" | "NAME" | "URL")),
            Some(
                "ACCOUNT"
                    | "CLOUD"
                    | "ENDPOINT"
                    | "PROFILE"
                    | "PROJECT"
                    | "REGION"
                    | "SUBSCRIPTION"
                    | "TENANT"
            )
        )
}

impl ExistingObject {
    /// Returns the account in the object's ARN. Some ARNs, such as S3 bucket ARNs, have no account.
    pub(super) fn account(&self) -> Option<&str> {
        let arn = self.state.get("arn")?.as_str()?;
        let account = arn.split(':').nth(ARN_ACCOUNT_FIELD);
        account.filter(|it| !it.is_empty())
    }
}

impl Resource<'_> {
    /// Returns the current value of [`StoredObject::account_variables`].
    pub(super) fn account_variables(&self) -> String {
        let sandbox = Sandbox::current();
        let inherited = std::env::vars_os()
            .filter(|_| sandbox.inherits_environment())
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let variables: BTreeMap<String, String> = inherited
            .chain(sandbox.secrets().clone())
            .filter(|(name, _)| selects_account(name, self.type_name))
            .collect();
        digest(
            variables
                .iter()
                .flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]),
        )
    }

    fn has_other_variables(&self, stored: &StoredObject) -> bool {
        !stored.account_variables.is_empty() && stored.account_variables != self.account_variables()
    }

    /// Fails if a read that did not find the `stored` object may have searched another account.
    pub(crate) fn confirm_absence(&self, stored: &StoredObject) -> Result<(), Failure> {
        if !self.has_other_variables(stored) {
            return Ok(());
        }
        Err(Failure::cannot_tell(format!(
            "{}: the object is not found, but it was applied with other variables for the \
             provider's account, profile or region. Restore those variables on every member. If \
             the object is gone, have it recreated with `anneal resource mark`, or end its \
             deletion with `anneal resource resolve --absent`",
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
