//! Presents a nested template as a stack with its own description, parameters and outputs.

use anneal_changes::submission::{StackReader as _, SubmitError};
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use serde_json::Value;
use tonic::Status;

use super::{Api, outputs::OutputRenderer};
use crate::{access::disclosure::Disclosure, status::to_status};

impl Api {
    /// Returns the nested template at `reference.path` as a stack. `parent` is the enclosing stack.
    pub(super) async fn show_nested(
        &self,
        mut parent: v1::Stack,
        reference: &v1::StackRef,
        disclosure: Disclosure,
    ) -> Result<v1::Stack, Status> {
        let resource = reference.path.trim_end_matches('/').to_owned();
        let names = (parent.namespace.clone(), parent.name.clone());
        let id = StackId(parent.id);
        let namespace = parent.namespace.clone();
        let name = parent.name.clone();
        let scope = anneal_policy::PolicyScope::stored(&namespace, &name);
        let found = self
            .submitter
            .run_job_in_namespace(scope, move |compiler, replica| {
                let read_stack = || replica.stack(&names.0, &names.1).filter(|now| now.id == id);
                let now = read_stack().ok_or_else(SubmitError::stack_changed)?;
                if now.deleting {
                    // The stack declares no resources.
                    return Ok(None);
                }
                let found =
                    compiler.nested_template(replica, (&names.0, &names.1), &now, &resource);
                // Check whether the stack changed during the read, because rows from different
                // revisions may be inconsistent.
                let has_changed =
                    || read_stack().is_none_or(|later| later.revision != now.revision);
                match found {
                    Err(_) if has_changed() => Err(SubmitError::stack_changed()),
                    found => found,
                }
            });
        let Some(found) = found.await.map_err(to_status)? else {
            return Ok(parent);
        };
        let renderer = OutputRenderer {
            nested: Some(&found.inside),
            ..self.output_renderer(id, disclosure)
        };
        if let Some(redactor) = &renderer.redactor {
            redactor.load_resource(&format!("{}/", reference.path.trim_end_matches('/')));
        }
        parent.description.clone_from(&found.inside.description);
        parent.outputs = renderer.outputs(&found.outputs);
        parent.members = renderer.outputs(&found.members);
        if let Some(redactor) = &renderer.redactor {
            let group = reference.path.trim_end_matches('/');
            for member in &mut parent.members {
                redactor.scan_member(&format!("{group}/{}", member.name));
                redactor.group_member(member);
            }
        }
        let values = renderer.outputs(found.parameters.iter().map(|(value, _)| value));
        let hidden = found.parameters.iter().map(|(_, hidden)| *hidden);
        let parameters = values.into_iter().zip(hidden);
        parent.parameters = parameters
            .map(|(value, hidden)| v1::ParameterValue {
                json: if hidden && !disclosure.shows_all() {
                    Value::from(MASK).to_string()
                } else {
                    value.json
                },
                name: value.name,
                hidden,
                given: true,
            })
            .collect();
        Ok(parent)
    }
}
