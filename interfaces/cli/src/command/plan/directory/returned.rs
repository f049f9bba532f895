//! Brings the files that a run has written on a cluster back to the checkout.

use std::cell::RefCell;
use std::path::Path;
use std::time::SystemTime;

use anneal_client::{Client, ConfigurationRequest, Error, v1};
use anneal_tfconfig::checkout::Checkout;
use bytes::Bytes;

use crate::client_error::failure;
use crate::exit::{Failure, Outcome};
use crate::output;

/// Does nothing by default, as with local state, where a run writes its files in place.
#[derive(Default)]
pub(super) struct ReturnedFiles(Option<RefCell<Checkout>>);

impl ReturnedFiles {
    /// `root` is the directory of the root module.
    pub(super) fn new(root: &Path, uploaded_at: SystemTime) -> Self {
        Self(Some(RefCell::new(Checkout::new(root, uploaded_at))))
    }

    /// Makes the plans of `request` return the archives that they write.
    pub(super) fn request_with_plans(&self, request: &mut ConfigurationRequest) {
        if let Some((_, settings)) = self.0.as_ref().zip(request.header.configuration.as_mut()) {
            settings.push_extra_documents(v1::plan_document::Kind::Files);
        }
    }

    pub(super) fn write(
        &self,
        request: &ConfigurationRequest,
        files: v1::GeneratedFilesReply,
    ) -> Outcome {
        let Some((checkout, settings)) = self.0.as_ref().zip(request.header.configuration.as_ref())
        else {
            return Ok(());
        };
        let uploaded = |name: &Path| {
            let mut files = request.files.iter();
            files
                .find(|file| Path::new(&file.name) == name)
                .map(|file| &*file.data)
        };
        let warnings = (checkout.borrow_mut()).write(files, Path::new(&settings.root), uploaded);
        (warnings.map_err(Failure::new)?.iter()).for_each(|warning| output::warn(warning));
        Ok(())
    }

    /// Fetches and writes the files of the stack that `request` has changed.
    pub(super) async fn fetch(&self, client: &Client, request: &ConfigurationRequest) -> Outcome {
        let Some(checkout) = &self.0 else {
            return Ok(());
        };
        let known = Vec::from_iter(
            checkout
                .borrow()
                .known_digests()
                .map(Bytes::copy_from_slice),
        );
        match client.generated_files(&request.stack(), known).await {
            Ok(files) => self.write(request, files),
            Err(Error::NotFound(_)) => Ok(()),
            Err(error @ Error::Unavailable(_)) => Err(failure(error)),
            // A cluster of an earlier release has never returned files.
            Err(error) => {
                output::warn(&format!("the generated files stay on the cluster: {error}"));
                Ok(())
            }
        }
    }
}
