//! Implements `ignore_changes` for `Anneal::Http`. Reads the remote object's current values at the
//! ignored paths, so that an update sends these values back unchanged. Omitting them would not
//! suffice, because PUT replaces the whole object.

use serde_json::Value;

use super::spec::HttpSpec;
use super::{HttpProvider, fields};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::ignore::{AcceptRequest, Accepted};
use anneal_provider_core::read_values::to_private;

impl HttpProvider {
    pub(super) async fn accept(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        let Some(stored) = HttpSpec::from_prior(request.prior) else {
            return Ok(None);
        };
        // Build the read request from the template's current properties. The credentials in the
        // stored properties may have been revoked.
        let reader = HttpSpec::parse(request.properties)?;
        let (name, pointer) = match stored.desired_request() {
            Some((name, _)) => (name, format!("/{name}/body")),
            None => ("body", "/body".to_owned()),
        };
        let is_relevant =
            reader.create.is_some() && reader.url == stored.url && request.paths.touches(name);
        let mut current = Value::Object(request.applied().clone());
        let read = reader.read.as_ref().filter(|_| is_relevant);
        let Some((read, body)) = read.zip(current.pointer_mut(&pointer)) else {
            return Ok(None);
        };
        let id = stored.id_or_url(request.prior.physical_id);
        let response = self.send(ctx, &reader, read, Some(&id)).await?;
        if response.is_not_found() {
            return Ok(None);
        }
        if !read.expects(response.status) {
            return Err(response.failure("read"));
        }
        // Some servers never respond with JSON, so tolerate other content. Require JSON only if
        // `seen_fields` shows that this server has returned JSON fields before.
        let mut found = if stored.seen_fields.is_empty() {
            response.json()
        } else {
            response.parsed("read")?
        };
        // If `ignore_changes` covers the whole body, later updates send the object back as the
        // server returned it. Drop the top-level fields that the template does not declare, such as
        // `id`, because an update must not send them.
        if let (true, Value::Object(found)) = (request.paths.covers_pointer(&pointer), &mut found) {
            found.retain(|field, _| body.get(field).is_some());
        }
        let found = Some(&found).filter(|found| !found.is_null());
        if let Some(value) = fields::current_body(body, found, "", &stored.seen_fields) {
            *body = value;
        }
        let mut properties = request.applied().clone();
        if let Value::Object(current) = &current {
            request.paths.copy(current, &mut properties);
        }
        let accepted = HttpSpec::parse(&properties)?;
        let mut spec = HttpSpec {
            body: accepted.body,
            create: accepted.create,
            update: accepted.update,
            ..stored
        };
        if let Some(digests) = &mut spec.made_of {
            digests.record(name, &properties);
        }
        let private = to_private(&spec);
        Ok(Some(Accepted {
            properties,
            private,
        }))
    }
}
