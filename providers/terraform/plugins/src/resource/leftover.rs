//! Finds the object that a lost cluster created for a resource, when the user asks to adopt it.

use anneal_provider_core::{Failure, FailureClass, Values};

use super::Resource;
use super::lookup::Lookup;
use crate::diagnostics::is_authentication_error;
use crate::plan::differences;
use crate::schema::ID;
use crate::value::{ValueExt as _, null};

/// Fragments of rate-limit errors, in lower case and without spaces.
const RATE_LIMIT_ERRORS: [&str; 6] = [
    "rateexceeded",
    "ratelimit",
    "requestlimitexceeded",
    "slowdown",
    "throttl",
    "toomanyrequests",
];

impl Resource<'_> {
    /// Searches for an object that a previous cluster created before its state was lost, and
    /// returns the object's id.
    ///
    /// Objects of provider plugins have no ownership tag. An object therefore matches only if its
    /// identity and its properties agree with `wanted`. Without a match, the engine creates a new
    /// object, which the cloud rejects if the name is taken.
    pub(crate) async fn find_leftover(&self, wanted: &Values) -> Result<Option<String>, Failure> {
        // Skip the search if the properties do not form a valid configuration. This can happen
        // during a preview, when required properties may still be unknown.
        let Ok(config) = self.config(wanted, &[]) else {
            return Ok(None);
        };
        let Some(lookup) = self.lookup(&config, null())? else {
            return Ok(None);
        };
        let object = match self.look_up(&lookup).await {
            Ok(Some(object)) => object,
            Ok(None) => return Ok(None),
            Err(failure) if hides_object(&lookup, &failure) => {
                return Err(Failure::nothing_done(
                    FailureClass::Transient,
                    failure.message,
                ));
            }
            // Providers also fail for a missing object, and for a name that is not an import id.
            Err(failure) => {
                let remark = format!("warning: found no object to adopt: {failure}");
                self.ctx.inspect(|ctx| ctx.remark(&remark));
                return Ok(None);
            }
        };
        let planned = self.plan(Some(&object), config).await?;
        let differences = differences(&self.schema.block, &object.state, &planned.state);
        // Ignore attributes that are null on the object, since some values cannot be read back.
        let contradicts = differences.iter().any(|(path, found, _)| {
            path.top().is_some_and(|name| wanted.contains_key(name)) && !found.is_null()
        });
        let id = object.state.part(ID).as_str().filter(|_| !contradicts);
        Ok(id.map(str::to_owned))
    }
}

/// Returns whether a lookup may have failed although the object exists. The plugin protocol has no
/// error codes. A false match of a message only repeats the lookup, but a miss creates a duplicate.
fn hides_object(lookup: &Lookup, failure: &Failure) -> bool {
    let compact = failure.message.to_lowercase().replace(' ', "");
    (matches!(lookup, Lookup::Identity(_)) && failure.class != FailureClass::Permanent)
        || is_authentication_error(&failure.message)
        || RATE_LIMIT_ERRORS.iter().any(|it| compact.contains(it))
}
