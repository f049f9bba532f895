//! Stores a submission as a bundle of the file store: a review's inputs with its plan, or a stack's
//! source. These functions block.
//!
//! Each submitted document is a file of its own, so that bundles share the documents that have not
//! changed. The bundle's data is a sequence of file ids: first that of the `StoredReviewContent`,
//! whose documents are left empty, and then that of each document.

use std::{collections::BTreeSet, io, iter::zip};

use anneal_proto::v1;
use anneal_store::files::{Bundle, FileId, FileStore, references::BundleReference};
use bytes::Bytes;
use prost::Message as _;

/// How much of a bundle to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Parts {
    /// Everything except the data of the submitted documents.
    Plan,
    All,
}

/// Stores `content` on a quorum of the voters.
///
/// # Errors
///
/// Returns an error if the files cannot be written, or if no quorum is reachable.
pub fn write(
    files: &FileStore,
    mut content: v1::StoredReviewContent,
) -> io::Result<BundleReference> {
    let is_temporary = temporary_documents(&content);
    let documents: Vec<Bytes> = documents(&mut content).map(std::mem::take).collect();
    let first = (Bytes::from(content.encode_to_vec()), false);
    let mut bundle = Bundle::default();
    for (file, is_temporary) in std::iter::once(first).chain(zip(documents, is_temporary)) {
        let (id, bytes) = files.put(&mut &*file)?;
        if is_temporary {
            bundle.temporary.insert(id, bytes);
        } else {
            bundle.files.insert(id, bytes);
        }
        bundle.data.extend(id.0);
    }
    Ok(BundleReference {
        id: files.commit(&bundle)?,
        bytes: bundle.bytes(),
    })
}

/// Reads what [`write()`] has stored.
///
/// # Errors
///
/// Returns an error if no reachable member has a file, or if the bundle has another format.
pub fn read(
    files: &FileStore,
    bundle: FileId,
    parts: Parts,
) -> io::Result<v1::StoredReviewContent> {
    let ids = file_ids(files, bundle)?;
    let mut remaining = ids.iter();
    let mut read_next = || {
        let id = remaining.next().ok_or(io::ErrorKind::InvalidData)?;
        let mut file = Vec::new();
        files.copy_to(*id, &mut file).map(|()| Bytes::from(file))
    };
    let mut content = v1::StoredReviewContent::decode(read_next()?).map_err(io::Error::other)?;
    if parts == Parts::All {
        files.fetch(&ids)?;
        for document in documents(&mut content) {
            *document = read_next()?;
        }
    }
    Ok(content)
}

/// Returns the id of each document, in order.
pub(crate) fn document_ids(files: &FileStore, bundle: FileId) -> io::Result<Vec<FileId>> {
    Ok(file_ids(files, bundle)?.into_iter().skip(1).collect())
}

fn file_ids(files: &FileStore, bundle: FileId) -> io::Result<Vec<FileId>> {
    let data = files.bundle(bundle)?.data;
    Ok(data.as_chunks().0.iter().copied().map(FileId).collect())
}

/// Returns, for each document, whether it is a file that must stay out of backups.
fn temporary_documents(content: &v1::StoredReviewContent) -> Vec<bool> {
    let Some(submission) = &content.submission else {
        return Vec::new();
    };
    let settings = submission.header.iter().flat_map(|it| &it.configuration);
    let files = settings.flat_map(|settings| &settings.file_metadata);
    let names = BTreeSet::from_iter(files.filter(|it| it.is_temporary).map(|it| &it.name));
    let is_temporary = |text: &v1::TextPart| {
        text.kind() == v1::text_part::Kind::File && names.contains(&text.name)
    };
    submission.texts.iter().map(is_temporary).collect()
}

fn documents(content: &mut v1::StoredReviewContent) -> impl Iterator<Item = &mut Bytes> {
    let texts = content.submission.iter_mut().flat_map(|it| &mut it.texts);
    texts.map(|text| &mut text.data)
}
