//! Moves a stack from Anneal to Heat. If Heat fails to adopt the stack, the stack returns to
//! Anneal.

use anneal_client::{Ended, Goal, Read, RequestId, v1};
use serde_json::{Value, json};

use super::Migration;
use crate::backup::{Backup, Direction};
use crate::checks::{self, NESTED_TYPE};
use crate::error::Error;
use crate::export::{add_external_ids, decoded_data, entries, objects_mut, physical_id, type_name};
use crate::heat::HeatStack;
use crate::plan::{MigrationPlan, Progress};
use crate::software::{self, created_id};

const INTERNAL_PORTS: &str = "internal_ports";
const EXTERNAL_PORTS: &str = "external_ports";

impl Migration<'_> {
    /// Checks whether a stack can be migrated from Anneal to Heat, and returns the plan. Has no
    /// side effects.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, or a request fails.
    pub async fn plan_export(&self, name: &str) -> Result<MigrationPlan, Error> {
        let unfinished = self.unfinished(name, false)?;
        let stack = self.anneal_stack(name).await?;
        if let Some(backup) = unfinished {
            let abandoned = backup.state.abandoned.map(|(id, _)| id);
            let is_kept = |it: &v1::Stack| {
                Some(it.id) == abandoned && it.action != "delete" && it.status != "deleting"
            };
            // An interrupted migration left a backup. If Anneal has already begun to abandon the
            // stack, resume from the backup. If Anneal still manages the stack, the backup may be
            // outdated, so start over.
            if !stack.as_ref().is_some_and(is_kept) {
                return Ok(MigrationPlan::interrupted(name, backup));
            }
        }
        match (stack, self.heat.find(name).await?) {
            (Some(stack), None) => self.rehearse_export(&stack).await,
            (Some(_), Some(_)) => {
                let reason = "Heat already has a stack with this name";
                Ok(MigrationPlan::blocked(name, reason.to_owned()))
            }
            (None, Some(_)) => Ok(MigrationPlan::new(name, Progress::Finished)),
            (None, None) => Err(Error::refused(
                format!("Anneal has no stack named {}", self.stack_name(name)),
                "check --namespace, and `anneal stack list`",
            )),
        }
    }

    async fn rehearse_export(&self, stack: &v1::Stack) -> Result<MigrationPlan, Error> {
        let name = &stack.name;
        if stack.status != "converged" || stack.stuck || stack.suspended {
            let status = if stack.suspended {
                "suspended"
            } else if stack.status == "converged" {
                "waiting for the approval of a repair"
            } else {
                &stack.status
            };
            let reason = format!("the stack is {status}; only a converged stack can be moved");
            return Ok(MigrationPlan::blocked(name, reason));
        }
        let mut backup = Backup {
            export: self.export_for_heat(name).await?,
            state: self.new_state(Direction::ToHeat),
        };
        backup.state.abandoned = Some((stack.id, stack.revision));
        let drift = stack.options.unwrap_or_default().drift();
        backup.state.repairs_drift =
            matches!(drift, v1::DriftPolicy::Heal | v1::DriftPolicy::Repair);
        backup.state.recreates_missing = drift == v1::DriftPolicy::Heal;
        let mut plan = MigrationPlan::new(name, Progress::NotStarted);
        plan.blockers = checks::adoption_blockers(&backup.export);
        plan.warnings = checks::stale_endpoints(&backup.export, "Anneal");
        let stack_name = self.stack_name(name);
        let snapshots = self.client.snapshots(&stack_name, Read::default()).await?;
        if !snapshots.is_empty() {
            let reason = "the stack has snapshots, which are not moved; first delete them";
            plan.blockers.push(reason.to_owned());
        }
        let request = adoption_request(name, &backup.export);
        match self
            .heat
            .require("POST", "stacks/preview", Some(&request))
            .await
        {
            Err(error) if error.is_rejection() => plan.blockers.push(error.to_string()),
            previewed => drop(previewed?),
        }
        let objects = entries(&backup.export).into_iter();
        let objects = objects.filter(|(_, it)| !physical_id(it).is_empty());
        let objects = objects.filter(|(_, it)| type_name(it) != NESTED_TYPE);
        plan.resources = objects
            .map(|(name, resource)| v1::PreviewResource {
                name,
                r#type: type_name(resource).to_owned(),
                action: "import".to_owned(),
                ..Default::default()
            })
            .collect();
        plan.backup = Some(backup);
        Ok(plan)
    }

    async fn export_for_heat(&self, name: &str) -> Result<Value, Error> {
        let read = Read {
            show_secrets: true,
            ..Read::default()
        };
        let text = self
            .client
            .export_stack(&self.stack_name(name), read)
            .await?;
        let mut export: Value = serde_json::from_slice(&text).map_err(|error| {
            Error::refused(format!("cannot parse the export of {name}: {error}"), "")
        })?;
        if export.get("language").is_some() {
            return Err(Error::refused(
                format!("stack {name} was applied from a Terraform configuration"),
                "Heat can only adopt a stack that has a template",
            ));
        }
        anneal_heat_api::to_heat_format(&mut export);
        // List the ports that were created for each server's `networks` in its `resource_data`.
        // Otherwise, Heat would not delete these ports with the server. List the other ports too,
        // so that Heat detaches them before it replaces the server.
        let cloud_error = |message| Error::Cloud {
            status: None,
            message,
        };
        for server in objects_mut(&mut export, |it| it == "OS::Nova::Server") {
            let tagged = self.heat.0.implicit_ports(physical_id(server)).await;
            let mut tagged = tagged.map_err(cloud_error)?;
            let imported = decoded_data(server, INTERNAL_PORTS);
            let imported = imported.as_array().into_iter().flatten();
            tagged.extend(imported.filter_map(|it| Some(it["id"].as_str()?.to_owned())));
            tagged.sort();
            tagged.dedup();
            let others = self.heat.0.attached_ports(physical_id(server)).await;
            let mut others = others.map_err(cloud_error)?;
            others.retain(|id| !tagged.contains(id));
            others.sort();
            for (key, ids) in [(INTERNAL_PORTS, tagged), (EXTERNAL_PORTS, others)] {
                let ports: Value = ids.iter().map(|id| json!({ "id": id })).collect();
                server["resource_data"][key] = ports.to_string().into();
            }
        }
        add_external_ids(&mut export);
        Ok(export)
    }

    /// Saves the backup, and then abandons the stack in Anneal.
    pub(super) async fn abandon_in_anneal(
        &self,
        name: &str,
        backup: &mut Backup,
    ) -> Result<(), Error> {
        let planned = backup.export.clone();
        software::register(&self.heat, &mut backup.export).await?;
        if self.heat.find(name).await?.is_some() || self.export_for_heat(name).await? != planned {
            return Err(Error::changed(name));
        }
        self.backups.save(name, backup)?;
        let revision = backup.state.abandoned.map(|(_, revision)| revision);
        let (request_id, stack) = (RequestId::fresh(), self.stack_name(name));
        match self
            .client
            .abandon_stack(&request_id, &stack, revision)
            .await
        {
            Ok(_) => Ok(()),
            Err(
                error @ (anneal_client::Error::BaseMoved(_) | anneal_client::Error::Refused(_)),
            ) => {
                self.backups.remove(name)?;
                Err(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Finishes a migration to Heat: waits until Anneal has abandoned the stack, and then adopts
    /// the stack in Heat. If Heat's adoption fails, imports the stack back into Anneal and returns
    /// an error.
    pub(super) async fn finish_export(&self, name: &str, backup: &mut Backup) -> Result<(), Error> {
        if backup.state.direction == Direction::ToHeat {
            self.wait_until_released(name, backup).await?;
            let Some(failure) = self.adopt_in_heat(name, backup).await? else {
                return self.backups.remove(name);
            };
            backup.state.direction = Direction::BackToAnneal;
            backup.state.failure = failure;
            self.backups.save(name, backup)?;
        }
        self.finish_import(name, backup).await?;
        Err(Error::refused(
            format!("Heat failed to adopt {name}: {}", backup.state.failure),
            "Anneal manages the stack again, but its options were reset to the defaults and its \
             revision history was lost",
        ))
    }

    async fn wait_until_released(&self, name: &str, backup: &Backup) -> Result<(), Error> {
        let Some(stack) = self.anneal_stack(name).await? else {
            return Ok(());
        };
        if backup.state.abandoned.map(|(id, _)| id) == Some(stack.id) {
            let mut follow = self.client.follow(&self.stack_name(name), Goal::Deleted, 0);
            if let Ended::Reached(_) | Ended::Gone = follow.to_end(None).await? {
                return Ok(());
            }
        }
        Err(Error::refused(
            format!(
                "Anneal has a stack named {name}, which may manage the same objects as the \
                stack being moved to Heat"
            ),
            format!("see `anneal stack explain {name}`"),
        ))
    }

    /// Asks Heat to adopt the stack, and waits for the result. Returns `None` on success, or
    /// `Some(reason)` if Heat rejects or fails the adoption.
    async fn adopt_in_heat(
        &self,
        name: &str,
        backup: &mut Backup,
    ) -> Result<Option<String>, Error> {
        let id = match (backup.state.heat_id.clone(), self.heat.find(name).await?) {
            (Some(id), _) => id,
            (None, Some(found)) if self.is_own_adoption(&found, backup).await? => found.id,
            (None, Some(found)) if found.stack_status.starts_with("CREATE_") => {
                return Ok(Some("another stack has taken the name".to_owned()));
            }
            // Heat has a stack with this name but a different template. Either the stack is
            // unrelated, or an interrupted migration created the stack and a user updated it later.
            // The two cases look the same, so let the operator decide.
            (None, Some(_)) => {
                return Err(Error::refused(
                    format!(
                        "Heat already has a stack named {name} that may manage the same \
                             objects as the stack being moved"
                    ),
                    "if the Heat stack manages these objects, delete the saved export file. \
                     Otherwise, return the stack to Anneal by passing that file to `anneal stack \
                     adopt`",
                ));
            }
            (None, None) => {
                let request = adoption_request(name, &backup.export);
                match self.heat.require("POST", "stacks", Some(&request)).await {
                    Err(error) if error.is_rejection() => return Ok(Some(error.to_string())),
                    created => created_id(&created?["stack"])?,
                }
            }
        };
        backup.state.heat_id = Some(id.clone());
        self.backups.save(name, backup)?;
        let is_done = |it: &HeatStack| it.stack_status != "ADOPT_IN_PROGRESS";
        match self.heat.wait(name, &id, is_done).await? {
            Some(it) if it.stack_status == "ADOPT_FAILED" => Ok(Some(it.reason().to_owned())),
            // Treat every other status as success, not only `ADOPT_COMPLETE`. Heat may already have
            // run another action on the adopted stack.
            Some(_) => Ok(None),
            None => Err(Error::refused(
                format!(
                    "cannot finish the export: stack {name} was removed from Heat while its \
                    resources were being adopted"
                ),
                "if the stack's objects still exist, recover the stack by passing the saved \
                 export file to `anneal stack adopt`",
            )),
        }
    }

    /// Returns whether an interrupted run of this migration created `stack` in Heat. That run may
    /// have sent the adopt request but never received the response.
    ///
    /// The stack is considered ours if its template matches the backup. Fails if the templates
    /// match but Heat's last action was not an adoption, because ownership is then unclear.
    async fn is_own_adoption(&self, stack: &HeatStack, backup: &Backup) -> Result<bool, Error> {
        let template = self.heat.part(&stack.stack_name, &stack.id, "template");
        let is_same_template = template.await? == backup.export["template"];
        if is_same_template && !stack.stack_status.starts_with("ADOPT_") {
            return Err(Error::refused(
                format!(
                    "Heat already has a stack named {} that may manage the same objects as the \
                     stack being moved",
                    stack.stack_name
                ),
                "if the Heat stack manages these objects, the move is complete and you can delete \
                 the saved export",
            ));
        }
        Ok(is_same_template)
    }
}

/// Builds the body of a Heat adopt request from a stack export. The environment, files and tags are
/// separate fields, because Heat reads only the template, parameters and resources from
/// `adopt_stack_data`.
fn adoption_request(name: &str, export: &Value) -> Value {
    let mut environment = export["environment"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    environment.shift_remove("providers");
    let data = json!({ "template": export["template"], "resources": export["resources"] });
    let mut request = json!({
        "stack_name": name,
        "adopt_stack_data": data.to_string(),
        "environment": environment,
        "files": export["files"],
        "disable_rollback": true,
    });
    let tags = export["tags"].as_array().into_iter().flatten();
    let tags: Vec<&str> = tags.filter_map(Value::as_str).collect();
    if !tags.is_empty() {
        // Heat returns tags as a list, but accepts only a comma-separated string.
        request["tags"] = tags.join(",").into();
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heat_receives_the_users_tags_as_a_string() {
        let export = json!({ "tags": ["web", "prod"] });
        assert_eq!(adoption_request("web", &export)["tags"], "web,prod");
    }
}
