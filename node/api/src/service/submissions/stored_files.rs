//! Lets a client omit the files that its stack's last apply has uploaded.
//!
//! Only that stack's upload counts. Otherwise, a digest would reveal what other teams store.

use std::{collections::BTreeMap, io};

use anneal_changes::submission::{OmittedFile, namespace};
use anneal_proto::v1;
use anneal_store::{
    files::{FileId, FileStore},
    replica::Replica,
};
use bytes::Bytes;
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

use crate::{
    service::reads::begin_read,
    status::{status, to_status},
};

/// Returns the requested digests that the stack's upload contains.
pub(in crate::service) async fn find_stored_files(
    replica: &Replica,
    mut request: v1::FindStoredFilesRequest,
) -> Result<v1::FindStoredFilesReply, Status> {
    let namespace = namespace(&request.namespace).map_err(to_status)?;
    let sizes = uploaded_sizes(replica, namespace, &request.name).await?;
    let is_stored =
        |digest: &Bytes| FileId::try_from(&**digest).is_ok_and(|id| sizes.contains_key(&id));
    request.digests.retain(is_stored);
    Ok(v1::FindStoredFilesReply {
        digests: request.digests,
    })
}

/// Reads the `omitted` files of the submission with this `header`.
pub(super) async fn read_omitted_files(
    replica: &Replica,
    header: &v1::SubmitHeader,
    omitted: Vec<OmittedFile>,
) -> Result<Vec<Vec<u8>>, Status> {
    let sizes = uploaded_sizes(replica, &header.namespace, &header.name).await?;
    let not_stored = |what: &str| {
        let text = format!("stack {} does not store {what}: upload it", header.name);
        status(Code::FailedPrecondition, "file_not_stored", &text)
    };
    let find = |file: &OmittedFile| {
        let id = FileId::try_from(&*file.digest).ok();
        let id = id.filter(|id| sizes.get(id) == Some(&(file.bytes as u64)));
        let id = id.ok_or_else(|| not_stored(&format!("{:?}", file.name)))?;
        Ok((id, file.bytes))
    };
    let wanted: Vec<_> = omitted.iter().map(find).collect::<Result<_, Status>>()?;
    let contents = read_store(replica, move |files| {
        let read = |(id, bytes)| {
            let mut content = Vec::with_capacity(bytes);
            files.copy_to(id, &mut content).map(|()| content)
        };
        // Read on after a failure. Reading a damaged file discards it, so that the full upload which
        // follows is stored.
        Vec::from_iter(wanted.into_iter().map(read))
            .into_iter()
            .collect()
    });
    contents.await.ok_or_else(|| not_stored("an omitted file"))
}

/// Returns the size of each file in the stack's upload.
async fn uploaded_sizes(
    replica: &Replica,
    namespace: &str,
    stack: &str,
) -> Result<BTreeMap<FileId, u64>, Status> {
    begin_read(replica, false).await?;
    let upload = replica.read(|state| state.home(state.stack_named(namespace, stack)?)?.upload);
    let Some(upload) = upload else {
        return Ok(BTreeMap::new());
    };
    let bundle = read_store(replica, move |files| files.bundle(upload.into()));
    Ok(bundle.await.unwrap_or_default().files)
}

/// Logs a failure instead of returning it, because the client's copy can replace a lost file.
async fn read_store<T: Send + 'static>(
    replica: &Replica,
    read: impl FnOnce(&FileStore) -> io::Result<T> + Send + 'static,
) -> Option<T> {
    let files = replica.files().clone();
    let result = spawn_blocking(move || read(&files)).await;
    let result = result.map_err(io::Error::other).flatten();
    let warn = |error: &io::Error| anneal_telemetry::warn!(%error, "cannot read a stored upload");
    result.inspect_err(warn).ok()
}
