//! Refuses the option `replace_lost_creates` where it could not be honoured.

use anneal_changes::submission::SubmitError;
use anneal_proto::v1;
use tonic::Status;

use crate::status::to_status;

pub(super) fn check_option(header: &v1::SubmitHeader) -> Result<(), Status> {
    let is_set = (header.options).is_some_and(|it| it.replace_lost_creates());
    if is_set && header.configuration.is_none() {
        let message = "--replace-lost-creates needs a Terraform configuration, because a template \
                       can change without a plan that permits the replacement: omit the flag";
        return Err(to_status(SubmitError::Argument(message.to_owned())));
    }
    Ok(())
}
