//! Detects when the provider's credentials have switched to a different account.
//!
//! Many AWS objects are identified by name. In a different account, the provider could find an
//! unrelated object with the same name and update or delete it.

use anneal_provider_core::{Failure, FailureClass};

use super::{ExistingObject, Resource};
use crate::schema::Block;
use crate::value::Value;

/// The position of the account in `arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE`.
const ARN_ACCOUNT_FIELD: usize = 4;

/// Returns the account in the own ARN of an object that has `schema`. Some ARNs, such as those of S3
/// buckets, have no account.
pub fn arn_account<'a>(schema: &Block, object: &'a Value) -> Option<&'a str> {
    // An `arn` that only the user sets names another object, such as the target of an event rule.
    if !schema.attributes.get("arn")?.computed {
        return None;
    }
    let arn = object.get("arn")?.as_str()?;
    let account = arn.split(':').nth(ARN_ACCOUNT_FIELD);
    account.filter(|it| !it.is_empty())
}

impl Resource<'_> {
    pub(super) fn account<'a>(&self, object: &'a ExistingObject) -> Option<&'a str> {
        arn_account(&self.schema.block, &object.state)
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
        match (self.account(known), found.and_then(|it| self.account(it))) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{Attribute, AttributeKind};
    use crate::value::Type;

    #[test]
    fn only_an_arn_that_the_provider_computes_names_the_account() {
        let account = |computed: bool, arn: &str| {
            let attribute = Attribute {
                kind: AttributeKind::Value(Type::String),
                description: String::new(),
                required: !computed,
                optional: false,
                computed,
                sensitive: false,
                write_only: false,
                deprecated: false,
            };
            let schema = Block {
                attributes: [("arn".to_owned(), attribute)].into(),
                ..Block::default()
            };
            let object = Value::object([("arn", Value::string(arn))]);
            arn_account(&schema, &object).map(str::to_owned)
        };
        let parameter = "arn:aws:ssm:eu-west-1:111:parameter/a";
        assert_eq!(account(true, parameter).as_deref(), Some("111"));
        assert_eq!(account(false, parameter), None);
        assert_eq!(account(true, "arn:aws:s3:::bucket"), None);
        assert_eq!(account(true, ""), None);
    }
}
