//! Brings the files that a run has written on a cluster back to the checkout.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;

use anneal_client::{ConfigurationPlan, ConfigurationRequest, Error, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::checkout::Checkout;
use bytes::Bytes;

use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;

/// Does nothing by default, as with local state, where a run writes its files in place.
#[derive(Default)]
pub(crate) struct ReturnedFiles {
    checkout: Option<Checkout>,
    /// Whether the configuration has blocks that write files.
    writes_files: bool,
}

impl ReturnedFiles {
    /// `root` is the directory of the root module.
    pub(crate) fn new(
        ctx: &Context<'_>,
        root: &Path,
        uploaded_at: SystemTime,
        writes_files: bool,
    ) -> Self {
        Self {
            checkout: Some(Checkout::new(ctx.environment, root, uploaded_at)),
            writes_files,
        }
    }

    /// Makes the plans of `request` return the archives that they write.
    pub(crate) fn request_with_plans(&self, request: &mut ConfigurationRequest) {
        if let Some(settings) =
            (request.header.configuration.as_mut()).filter(|_| self.writes_files)
        {
            settings.push_extra_documents(v1::plan_document::Kind::Files);
        }
    }

    pub(crate) fn write(
        &mut self,
        ctx: &Context<'_>,
        request: &ConfigurationRequest,
        files: v1::GeneratedFilesReply,
    ) -> Outcome {
        let Some((checkout, settings)) = self
            .checkout
            .as_mut()
            .zip(request.header.configuration.as_ref())
        else {
            return Ok(());
        };
        let uploaded = |name: &Path| {
            let mut files = request.files.iter();
            files
                .find(|file| Path::new(&file.name) == name)
                .map(|file| &*file.data)
        };
        let warnings = checkout.write(files, Path::new(&settings.root), uploaded);
        (warnings.map_err(Failure::new)?.iter()).for_each(|warning| ctx.warn(warning));
        Ok(())
    }

    /// Returns the files whose resources `plan` deletes or replaces. Call this before the apply.
    pub(crate) async fn deleted_by(
        &self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Outcome<Vec<v1::GeneratedFile>> {
        let deleted = plan.resources.iter().filter(|it| {
            matches!(&*it.r#type, "local_file" | "local_sensitive_file")
                && matches!(&*it.action, "delete" | "replace")
        });
        let deleted = BTreeSet::from_iter(deleted.map(|it| &it.name));
        if deleted.is_empty() {
            return Ok(Vec::new());
        }
        let mut files = self
            .read(ctx, client, request)
            .await?
            .unwrap_or_default()
            .files;
        files.retain(|file| deleted.contains(&file.resource));
        Ok(files)
    }

    /// Writes the files of the stack that `request` has changed, and removes those of `deleted` that
    /// the stack no longer has.
    pub(crate) async fn update(
        &mut self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
        request: &ConfigurationRequest,
        mut deleted: Vec<v1::GeneratedFile>,
    ) -> Outcome {
        if !self.writes_files && deleted.is_empty() {
            return Ok(());
        }
        let Some((files, checkout)) = self
            .read(ctx, client, request)
            .await?
            .zip(self.checkout.as_ref())
        else {
            return Ok(());
        };
        // A copy never becomes less private, so a file with a new mode must be written afresh.
        deleted.retain(|old| {
            let mut current = files.files.iter();
            !files.unavailable.contains(&old.path)
                && !current.any(|new| new.path == old.path && new.mode == old.mode)
        });
        (deleted.iter().try_for_each(|file| checkout.remove(file))).map_err(Failure::new)?;
        self.write(ctx, request, files)
    }

    /// Returns `None` with local state, or if the cluster does not return files.
    async fn read(
        &self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
        request: &ConfigurationRequest,
    ) -> Outcome<Option<v1::GeneratedFilesReply>> {
        let Some(checkout) = &self.checkout else {
            return Ok(None);
        };
        let known = Vec::from_iter(checkout.known_digests().map(Bytes::copy_from_slice));
        match client.generated_files(&request.stack(), known).await {
            Ok(files) => Ok(Some(files)),
            Err(Error::NotFound(_)) => Ok(Some(v1::GeneratedFilesReply::default())),
            Err(error @ Error::Unavailable(_)) => Err(failure(error)),
            Err(error) => {
                ctx.warn(&format!("the generated files stay on the cluster: {error}"));
                Ok(None)
            }
        }
    }
}
