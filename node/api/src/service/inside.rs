//! A nested template as a stack: with its own description, parameters and outputs.

use anneal_planner::submit::{Refused, Stored as _};
use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use serde_json::Value;
use tonic::Status;

use super::{Api, mask::MASK, outputs::Showing};
use crate::{access::disclosure::Disclosure, status::refused};

impl Api {
    /// `whole`: the stack that it is in.
    pub(super) async fn show_inside(
        &self,
        mut whole: v1::Stack,
        asked: &v1::StackRef,
        disclosure: Disclosure,
    ) -> Result<v1::Stack, Status> {
        let resource = asked.path.trim_end_matches('/').to_owned();
        let names = (whole.namespace.clone(), whole.name.clone());
        let id = StackId(whole.id);
        let namespace = whole.namespace.clone();
        let found = self
            .submitter
            .work_in(&namespace, move |compiler, replica| {
                let as_it_is = || replica.stack(&names.0, &names.1).filter(|now| now.id == id);
                let now = as_it_is().ok_or_else(Refused::stack_changed)?;
                if now.deleting {
                    // The stack declares no resources.
                    return Ok(None);
                }
                let found = compiler.inside(replica, (&names.0, &names.1), &now, &resource);
                // Rows from two revisions may be inconsistent.
                let has_moved = || as_it_is().is_none_or(|later| later.revision != now.revision);
                match found {
                    Err(_) if has_moved() => Err(Refused::stack_changed()),
                    found => found,
                }
            });
        let Some(found) = found.await.map_err(refused)? else {
            return Ok(whole);
        };
        let showing = Showing {
            inside: Some(&found.inside),
            ..self.showing(id, disclosure)
        };
        if let Some(redactor) = &showing.redactor {
            redactor.load_resource(&format!("{}/", asked.path.trim_end_matches('/')));
        }
        whole.description.clone_from(&found.inside.description);
        whole.outputs = showing.outputs(&found.outputs);
        whole.members = showing.outputs(&found.members);
        if let Some(redactor) = &showing.redactor {
            let group = asked.path.trim_end_matches('/');
            for member in &mut whole.members {
                redactor.scan_member(&format!("{group}/{}", member.name));
                redactor.group_member(member);
            }
        }
        let values = showing.outputs(found.parameters.iter().map(|(value, _)| value));
        let hidden = found.parameters.iter().map(|(_, hidden)| *hidden);
        let parameters = values.into_iter().zip(hidden);
        whole.parameters = parameters
            .map(|(value, hidden)| v1::ParameterValue {
                json: match hidden && !disclosure.shows_all() {
                    true => Value::from(MASK).to_string(),
                    false => value.json,
                },
                name: value.name,
                hidden,
                given: true,
            })
            .collect();
        Ok(whole)
    }
}
