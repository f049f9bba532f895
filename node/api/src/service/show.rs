//! One stack, its outputs, or one of its resources: from memory first, then from the rows that memory names.

use anneal_planner::{
    preview::given_properties,
    submit::{
        Refused, Stored as _, stored_head,
        values::{Secret, StackValues},
    },
};
use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use tonic::Status;

use super::{
    Api,
    explain::no_resource,
    object::Object,
    operations,
    resource::{self, Detail, Seen, declared_only},
    stack::{self, complete, parameters},
    stacks::no_stack,
};
use crate::{
    access::disclosure::Disclosure,
    status::{refused, status, storage},
};

impl Api {
    pub(super) async fn show_stack(
        &self,
        message: &v1::StackRef,
        disclosure: Disclosure,
    ) -> Result<v1::Stack, Status> {
        let gone = |missing: Status| operations::gone_stack(self, message).ok_or(missing);
        let id = match self.find(Some(message)).await {
            Ok(id) => id,
            Err(missing) => return gone(missing),
        };
        let now_ms = self.replica.state_ms_now();
        let seen = self.replica.read(|state| {
            let values = state.stack(id)?.row.parameters;
            Some((stack::see(state, id, now_ms)?, values))
        });
        let Some((seen, values)) = seen else {
            return gone(no_stack(&message.name));
        };
        if !message.path.is_empty() {
            return self.show_inside(seen.stack, message, disclosure).await;
        }
        let showing = self.showing(id, disclosure);
        let parameters = parameters(&showing, (seen.head, values));
        Ok(v1::Stack {
            parameters: parameters.map_err(refused)?,
            ..complete(seen, &showing).map_err(refused)?
        })
    }

    pub(super) async fn show_outputs(
        &self,
        message: &v1::OutputsRequest,
        disclosure: Disclosure,
    ) -> Result<v1::OutputsReply, Status> {
        let id = self.find(message.stack.as_ref()).await?;
        let head = self.replica.read(|state| Some(state.stack(id)?.row.head));
        let head = head.ok_or_else(Refused::stack_changed).map_err(refused)?;
        let outputs = match head {
            Some(digest) => stored_head(&self.replica, digest).map_err(refused)?.outputs,
            None => Vec::new(),
        };
        let unknown = message
            .names
            .iter()
            .find(|name| outputs.iter().all(|output| output.name != **name));
        if let Some(name) = unknown {
            let text = format!("there is no output {name}");
            return Err(status(tonic::Code::NotFound, "output_not_found", &text));
        }
        let showing = self.showing(id, disclosure);
        let wanted = |name: &String| message.names.is_empty() || message.names.contains(name);
        let outputs = showing.outputs(outputs.iter().filter(|output| wanted(&output.name)));
        Ok(v1::OutputsReply { outputs })
    }

    pub(super) async fn show_resource(
        &self,
        message: &v1::ResourceRef,
        disclosure: Disclosure,
    ) -> Result<v1::Resource, Status> {
        let stack = self.find(message.stack.as_ref()).await?;
        let detail = Detail {
            edges: true,
            attributes: true,
            show_secrets: disclosure.shows_derived(),
            now_ms: self.replica.state_ms_now(),
        };
        let resource = self.replica.read_then(
            |state| resource::see(state, state.resource_named(stack, &message.name)?, detail),
            |seen, rows| {
                let complete = |mut seen: Seen| {
                    seen.add_difference(rows)?;
                    seen.complete(&self.replica, rows, &self.registry, detail)
                };
                seen.map(complete).transpose()
            },
        );
        let declared = || {
            let name = &message.name;
            self.replica.read(|state| declared_only(state, stack, name))
        };
        let resource = resource.map_err(storage)?.or_else(declared);
        let mut resource = resource.ok_or_else(|| no_resource(&message.name))?;
        let fragment = self.replica.read(|state| {
            let desired = state.declared(stack, &message.name)?;
            Some(desired.fragment)
        });
        if let Some(fragment) = fragment {
            self.describe(fragment, &mut resource).map_err(refused)?;
        }
        if message.properties {
            let properties = self.properties_of(stack, message).map_err(refused)?;
            resource.properties_json = properties.unwrap_or_default();
        }
        if let Some(redactor) = self.redactor(stack, disclosure) {
            redactor.resource(&mut resource);
        }
        Ok(resource)
    }

    /// The properties that a resource is made from, or is to be, with secrets masked. `None`: nothing was made of it, or nothing is to be.
    fn properties_of(
        &self,
        stack: StackId,
        asked: &v1::ResourceRef,
    ) -> Result<Option<String>, Refused> {
        let digest = self.replica.read(|state| match asked.desired {
            true => state.declared(stack, &asked.name)?.definition,
            false => Some(Object::find(state, stack, &asked.name)??.definition),
        });
        let Some(digest) = digest else {
            return Ok(None);
        };
        let values = StackValues {
            replica: &self.replica,
            registry: &self.registry,
            stack,
            secret: Secret::Any,
        };
        let definition = self.replica.definition(digest)?;
        let schema = self.registry.schema(&definition.type_name);
        let given = given_properties(&*self.frontend, &definition.body, schema, &values)?;
        Ok(Some(serde_json::Value::Object(given).to_string()))
    }
}
