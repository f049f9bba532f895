//! Builds the request for `--stored`, which plans the source that the cluster keeps for a stack.

use anneal_client::{ConfigurationRequest, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::is_link_tag;
use anneal_tf_workdir::origin::is_import_tag;
use anneal_tf_workdir::run::add_ephemeral_variables;

use super::directory::settings::{check_flags, run_settings, set_run_options};
use crate::client_error::failure;
use crate::context::Context;
use crate::options::{ChangeOptions, TerraformOptions};
use crate::select::target::{self, Target};
use crate::session::Purpose;

/// What `plan` or `apply` plans.
pub(crate) enum Source {
    Target(Target),
    /// The stored source of a Terraform configuration. A stored template is a [`Target::Stack`].
    Stored(Box<ConfigurationRequest>),
}

impl ChangeOptions {
    /// Resolves the positional `argument`, or `--stored`.
    pub(crate) async fn source(
        &self,
        ctx: &Context<'_>,
        argument: Option<&str>,
        flags: &TerraformOptions,
    ) -> Outcome<Source> {
        if self.stack_options.review_when_out_of_date == Some(true) && !ctx.has_endpoints() {
            let problem = "--when-out-of-date review needs a cluster: pass --endpoints";
            return Err(Failure::Usage(problem.into()));
        }
        let Some(name) = self.stack.as_ref().filter(|_| self.stored) else {
            let target = target::of_change(ctx, argument, self).await?;
            return Ok(Source::Target(target));
        };
        let session = ctx.connector.open(Purpose::RequestOnly).await?;
        let stack = session.cluster().stack_status(&ctx.stack(name)).await;
        session.close().await;
        let stack = stack.map_err(failure)?;
        if stack.language.is_empty() {
            return Ok(Source::Target(Target::Stack(name.clone())));
        }
        let request = self.stored_request(ctx, stack, flags)?;
        Ok(Source::Stored(Box::new(request)))
    }

    fn stored_request(
        &self,
        ctx: &Context<'_>,
        stack: v1::Stack,
        flags: &TerraformOptions,
    ) -> Outcome<ConfigurationRequest> {
        check_flags(self)?;
        if !ctx.has_endpoints() {
            return Err(Failure::Usage(format!(
                "--stored needs --endpoints for stack {}, because only a cluster stores .tf files\n  \
                 with local state, run the command in the stack's directory without --stored",
                stack.name
            )));
        }
        ctx.change_note.set_message(self.message.as_deref());
        let credentials = flags.credentials.collect(ctx)?.map(|it| it.credentials);
        let mut source = v1::Configuration {
            destroy: self.destroy,
            targets: flags.read_targets(ctx.environment)?,
            ..Default::default()
        };
        // Without the names of ephemeral variables, this adds only the flags, in their order.
        add_ephemeral_variables(
            ctx.environment,
            &mut source.variables,
            &[],
            &flags.variables,
        )
        .map_err(Failure::new)?;
        let settings = run_settings(ctx, self, flags, credentials.as_ref(), source)?;
        let mut request = ConfigurationRequest::new(&ctx.stack(&stack.name), settings);
        request.credentials = credentials;
        let header = &mut request.header;
        set_run_options(ctx, self, flags, header);
        header.set_verb(v1::Verb::Update);
        header.stored_source = true;
        header.tags = self.tags.clone().map(|mut tags| {
            let is_reserved = |tag: &String| is_link_tag(tag) || is_import_tag(tag);
            tags.retain(|tag| !is_reserved(tag));
            tags.extend(stack.tags.into_iter().filter(is_reserved));
            v1::Tags { tags }
        });
        Ok(request)
    }
}
