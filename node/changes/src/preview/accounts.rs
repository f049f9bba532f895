//! Rejects provider settings that no longer reach the objects of a template.
//!
//! Any setting of a Terraform provider may select the account, even a token. In another account,
//! every object looks deleted and would be created again. The evidence is an object that the applied
//! settings find and the new settings do not.

use std::collections::HashSet;

use crate::submission::SubmitError;
use anneal_definition::provider::PREFIX;
use anneal_provider_core::{Observed, Prior, ReadRequest, Values, is_hosted};
use anneal_resource::config::{ResolvedConfig, declared_config};
use anneal_resource::parameters::stored_parameters;
use anneal_statemachine::{command::Definition, id::Text};
use tokio::runtime::Handle;

use super::{planner::Planner, read_call::call_with_timeout, stack_plan::StoredResource};

impl Planner<'_> {
    /// Checks the objects that the plan found missing. A new secret redefines no resource, so this
    /// also reads one object of each type whose provider's secrets change. Blocks during the reads.
    pub(super) fn check_accounts(&self, kept: &[StoredResource]) -> Result<(), SubmitError> {
        let stored = self.base.as_ref().and_then(|base| base.parameters);
        let stored = stored_parameters(&self.replica().rows().newest(), stored);
        let stored = stored.map_err(SubmitError::storage)?;
        let has_new_secrets = stored.iter().any(|(name, old)| {
            name.starts_with(PREFIX)
                && (self.parameters.get(name)).is_some_and(|new| new.value != old.value)
        });
        let mut checked = HashSet::new();
        let hosted = kept
            .iter()
            .filter(|resource| is_hosted(&resource.type_name));
        for name in hosted
            .map(|resource| &resource.name)
            .chain(self.old_names.keys())
        {
            let action = self.planned.get(name).map(|(change, _)| change.action);
            // A replacement deletes the old object with the applied settings.
            if action == Some("create") || (has_new_secrets && action != Some("replace")) {
                self.check_account(name, &mut checked)?;
            }
        }
        Ok(())
    }

    /// Returns the `applied` properties of an HTTP resource with the headers that the change declares,
    /// if those are known, differ, and are meant for the same URL.
    pub(super) fn with_new_headers(
        &self,
        name: &Text,
        type_name: &str,
        applied: Option<&Values>,
    ) -> Result<Option<Values>, SubmitError> {
        let Some(applied) = applied.filter(|_| type_name == "Anneal::Http") else {
            return Ok(None);
        };
        let Some(definition) = self.definition_after(name)? else {
            return Ok(None);
        };
        let after = self.evaluate_update(&definition, &self.instances(name))?;
        let is_usable = after.properties.get("url") == applied.get("url")
            && !after
                .unknown
                .iter()
                .any(|path| path.starts_with("/headers"));
        let headers = after.properties.get("headers");
        let headers = headers.filter(|new| is_usable && applied.get("headers") != Some(new));
        Ok(headers.map(|headers| {
            let mut renewed = applied.clone();
            renewed.insert("headers".to_owned(), headers.clone());
            renewed
        }))
    }

    fn definition_after(&self, name: &Text) -> Result<Option<Definition>, SubmitError> {
        match self.declared(name) {
            Some(declared) => Ok(Some(declared.clone())),
            None => self.desired_definition(name),
        }
    }

    /// `checked` holds the combinations of a type and its settings that need no further read.
    fn check_account(&self, name: &Text, checked: &mut HashSet<String>) -> Result<(), SubmitError> {
        let definition = self.definition_after(name)?;
        let (Some(definition), Some((id, row, type_name))) =
            (definition, self.instances(name).current)
        else {
            return Ok(());
        };
        let is_managed = !row.traits.derived_id && !row.traits.is_reference();
        if !is_hosted(&type_name) || !is_managed || type_name != definition.type_name {
            return Ok(());
        }
        let (body, runtime) = (self.applied_body(&row)?, Handle::current());
        let old = match self.computed_config(&type_name, &body) {
            None => self.previous_provider_config(&type_name, &body)?,
            Some(declared) => runtime.block_on(self.existing_config(&declared, id)).ok(),
        };
        let (Some(old), Ok(new)) = (old, runtime.block_on(self.desired_config(&definition))) else {
            return Ok(());
        };
        let key = format!("{type_name} {} {}", old.config, new.config);
        if old.config == new.config || checked.contains(&key) {
            return Ok(());
        }
        let private = self.private(id)?;
        let finds = |config: &ResolvedConfig| {
            let provider = self.provider(&type_name)?;
            let request = ReadRequest {
                type_name: &type_name,
                prior: Prior {
                    properties: None,
                    attributes: None,
                    physical_id: row.physical_id.as_deref(),
                    private: &private,
                },
                aim: None,
            };
            let read = call_with_timeout(self.replica(), name, config, async |ctx| {
                provider.read(&ctx, request).await
            });
            Some(matches!(
                runtime.block_on(read)?.ok()?,
                Observed::Present(_)
            ))
        };
        let is_missing = finds(&new) == Some(false);
        match is_missing.then(|| finds(&old)).flatten() {
            Some(true) => {
                let [applied, desired] = [&body, &definition.body]
                    .map(|body| declared_config(self.schema(&type_name), body));
                return Err(unreachable_object(name, applied == desired));
            }
            // The object has been deleted, so the next object decides.
            Some(false) => {}
            // A failed read is no evidence: a rotation usually revokes the applied credentials.
            None => {
                checked.insert(key);
            }
        }
        Ok(())
    }
}

/// A new secret overwrites the old secret, which a replacement would need for its deletion.
fn unreachable_object(name: &str, is_secret: bool) -> SubmitError {
    let advice = if is_secret {
        "first remove the resources while the secret is unchanged"
    } else {
        "add `--replace RESOURCE` for each resource"
    };
    SubmitError::Argument(format!(
        "the object of {name} still exists, but the new settings of its provider do not find it, \
         and may select another account. Restore the settings. To move to that account, {advice}"
    ))
}
