//! Omits the files that a stack already stores from the upload of a Terraform configuration.

use std::collections::BTreeSet;

use anneal_proto::v1::{self, text_part::Kind};
use bytes::Bytes;

use crate::{Client, Error, stacks::stacks_stub};

/// A smaller file takes a member longer to look up than to receive.
const MIN_FILE_BYTES: usize = 1 << 10;
/// A smaller upload takes less time than another round trip.
const MIN_UPLOAD_BYTES: usize = 64 << 10;

impl Client {
    /// Calls `send` with `documents`, in which digests replace the stored files. Calls `send` again
    /// with all files if the stack has changed in between.
    pub(crate) async fn upload<T, F: Future<Output = Result<T, Error>>>(
        &self,
        header: &v1::SubmitHeader,
        documents: Vec<v1::TextPart>,
        send: impl Fn(Vec<v1::TextPart>) -> F,
    ) -> Result<T, Error> {
        let has_credentials =
            |part: &v1::TextPart| part.kind() == Kind::Environment && !part.data.is_empty();
        let may_pass = header.configuration.is_some() || header.verb() == v1::Verb::Delete;
        let is_template = |part: &v1::TextPart| part.kind() == Kind::Template;
        if may_pass && !documents.iter().any(is_template) && documents.iter().any(has_credentials) {
            self.require_private_connection()?;
        }
        if let Some(shortened) = self.without_stored_files(header, &documents).await {
            match send(shortened).await {
                Err(Error::Refused(refusal)) if refusal.reason == "file_not_stored" => {}
                result => return result,
            }
        }
        send(documents).await
    }

    /// Returns `None` if nothing can be omitted.
    async fn without_stored_files(
        &self,
        header: &v1::SubmitHeader,
        documents: &[v1::TextPart],
    ) -> Option<Vec<v1::TextPart>> {
        let is_large =
            |part: &&v1::TextPart| part.kind() == Kind::File && part.data.len() >= MIN_FILE_BYTES;
        let large = documents.iter().filter(is_large);
        if header.configuration.is_none()
            || large.map(|part| part.data.len()).sum::<usize>() < MIN_UPLOAD_BYTES
            || documents.iter().any(|part| part.offset > 0)
        {
            return None;
        }
        let digest =
            |part: &v1::TextPart| Bytes::from(blake3::hash(&part.data).as_bytes().to_vec());
        let digests = documents.iter();
        let digests = Vec::from_iter(digests.map(|part| Some(part).filter(is_large).map(digest)));
        let stored = self.find_stored_files(header, digests.iter().flatten().cloned().collect());
        let stored = Some(stored.await).filter(|stored| !stored.is_empty())?;
        let shortened = documents.iter().zip(digests).map(|(part, digest)| {
            match digest.filter(|digest| stored.contains(digest)) {
                Some(stored_digest) => v1::TextPart {
                    data: Bytes::new(),
                    size: part.data.len() as u64,
                    stored_digest,
                    ..part.clone()
                },
                None => part.clone(),
            }
        });
        Some(shortened.collect())
    }

    async fn find_stored_files(
        &self,
        header: &v1::SubmitHeader,
        digests: Vec<Bytes>,
    ) -> BTreeSet<Bytes> {
        let request = v1::FindStoredFilesRequest {
            namespace: header.namespace.clone(),
            name: header.name.clone(),
            digests,
        };
        let reply = self.read(|connection| {
            let request = request.clone();
            async move { stacks_stub(connection).find_stored_files(request).await }
        });
        // The lookup only saves time, and the upload itself reports a lasting failure.
        let reply = reply.await;
        let reply = reply.inspect_err(|error| tracing::debug!(%error, "uploading all files"));
        BTreeSet::from_iter(reply.unwrap_or_default().digests)
    }
}
