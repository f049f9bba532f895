//! Saved plans. A plan file contains every input of the change, so applying the file reads no other
//! file.
//!
//! Format 1 consists of the line `anneal-plan 1`, a line with the BLAKE3 hash of the remaining
//! bytes in hexadecimal, and a [`Contents`] message in Protocol Buffers encoding.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use anneal_client::{PlanOptions, StackName, Submission, SubmitOptions, Text, v1};
pub(super) use anneal_tfconfig::SAVED_PLAN_MAGIC as MAGIC;
use bytes::Bytes;
use prost::Message;

use super::request::PlanRequest;
use crate::exit::{Failure, Outcome};

/// The format of the plan of a template.
const FORMAT: &str = "1";

/// A plan's inputs and id, bound to the cluster that computed the plan.
#[derive(Debug)]
pub(super) struct SavedPlan {
    pub(super) cluster_id: String,
    pub(super) plan_id: String,
    pub(super) request: PlanRequest,
}

/// The body of a plan file. Field numbers are part of the format.
#[derive(Message)]
struct Contents {
    #[prost(string, tag = "1")]
    cluster_id: String,
    #[prost(message, required, tag = "2")]
    header: v1::SubmitHeader,
    #[prost(message, required, tag = "3")]
    template: Document,
    #[prost(message, repeated, tag = "4")]
    environments: Vec<Document>,
    #[prost(message, repeated, tag = "5")]
    files: Vec<Document>,
}

#[derive(Message)]
pub(super) struct Document {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

impl From<&Text> for Document {
    fn from(text: &Text) -> Self {
        Self {
            name: text.name.clone(),
            data: text.data.clone(),
        }
    }
}

impl From<Document> for Text {
    fn from(document: Document) -> Self {
        Self::new(document.name, document.data)
    }
}

/// Returns `true` if `path` is a regular file that starts like a plan file.
pub(super) fn is_plan_file(path: &Path) -> bool {
    starts_with(path, MAGIC)
}

pub(super) fn starts_with(path: &Path, prefix: &str) -> bool {
    let mut start = vec![0; prefix.len()];
    path.is_file()
        && File::open(path).is_ok_and(|mut file| file.read_exact(&mut start).is_ok())
        && start == prefix.as_bytes()
}

/// Fails if saving a plan at `path` would replace anything but an earlier plan or an empty file.
pub(super) fn check_destination(path: &Path) -> Outcome {
    match fs::metadata(path) {
        Ok(found) if !(found.is_file() && (found.len() == 0 || is_plan_file(path))) => {
            Err(Failure::with_hint(
                format!("{} exists and is not a plan file", path.display()),
                "pass another path to --out",
            ))
        }
        _ => Ok(()),
    }
}

/// Saves the plan of a template.
pub(super) fn write(path: &Path, cluster_id: &str, plan_id: &str, plan: &PlanRequest) -> Outcome {
    write_message(path, FORMAT, &contents(cluster_id, plan_id, plan))
}

/// Saves a plan atomically. Only the owner can read the file, because inputs may be secret.
pub(super) fn write_message(path: &Path, format: &str, contents: &impl Message) -> Outcome {
    let body = contents.encode_to_vec();
    let head = format!("{MAGIC}{format}\n{}\n", blake3::hash(&body).to_hex());
    let write_atomically = || -> io::Result<()> {
        let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
        // A temporary file is created with mode 0600.
        let mut file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new(".")))?;
        file.write_all(head.as_bytes())?;
        file.write_all(&body)?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    write_atomically().map_err(|error| {
        let (path, reason) = (path.display(), error.kind());
        Failure::new(format!("cannot save the plan to {path}: {reason}"))
    })
}

/// Reads the plan of a template.
pub(super) fn read(path: &Path) -> Outcome<SavedPlan> {
    read_message::<Contents>(path, FORMAT).map(Into::into)
}

/// Reads and verifies a plan file.
pub(super) fn read_message<T: Message + Default>(path: &Path, expected_format: &str) -> Outcome<T> {
    let name = path.display();
    let cannot_read = |error| Failure::new(format!("cannot read {name}: {error}"));
    let invalid = |problem: &str| {
        let hint = "nothing was changed; create a new plan with `anneal plan --out FILE`";
        Failure::with_hint(format!("{name} {problem}"), hint)
    };
    File::open(path).map_err(cannot_read)?;
    if !is_plan_file(path) {
        return Err(invalid("is not a plan file, or is truncated"));
    }
    let data = Bytes::from(fs::read(path).map_err(cannot_read)?);
    let damaged = || invalid("is truncated or damaged");
    let rest = data.get(MAGIC.len()..).unwrap_or_default();
    let mut parts = rest.splitn(3, |byte| *byte == b'\n');
    let (Some(format), Some(hash), Some(body)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(damaged());
    };
    if format != expected_format.as_bytes() {
        return Err(invalid("has a format that this release does not support"));
    }
    if hash != blake3::hash(body).to_hex().as_bytes() {
        return Err(damaged());
    }
    T::decode(data.slice_ref(body)).map_err(|_| damaged())
}

fn contents(cluster_id: &str, plan_id: &str, plan: &PlanRequest) -> Contents {
    let (submission, options) = (&plan.submission, &plan.options);
    let parameter = |(name, value)| v1::Parameter { name, value };
    let import = |(resource, physical_id)| v1::Import {
        resource,
        physical_id,
    };
    Contents {
        cluster_id: cluster_id.to_owned(),
        header: v1::SubmitHeader {
            namespace: submission.stack.namespace.clone(),
            name: submission.stack.name.clone(),
            verb: submission.verb.into(),
            options: Some(submission.options),
            parameters: submission
                .parameters
                .iter()
                .cloned()
                .map(parameter)
                .collect(),
            plan_id: Some(plan_id.to_owned()),
            imports: options.submit.imports.iter().cloned().map(import).collect(),
            adopt: options.submit.adopt,
            tags: options.submit.tags.clone().map(|tags| v1::Tags { tags }),
            keep_absent: options.submit.keep_absent,
            refresh: options.refresh,
            replace: options.replace.clone(),
            ..Default::default()
        },
        template: (&submission.document).into(),
        environments: submission.environments.iter().map(Into::into).collect(),
        files: submission.files.iter().map(Into::into).collect(),
    }
}

impl From<Contents> for SavedPlan {
    fn from(contents: Contents) -> Self {
        let header = contents.header;
        let stack = StackName::within(&header.namespace, &header.name);
        let mut submission = Submission::new(header.verb(), stack, contents.template.into());
        submission.environments = contents.environments.into_iter().map(Into::into).collect();
        submission.files = contents.files.into_iter().map(Into::into).collect();
        let parameters = header.parameters.into_iter();
        submission.parameters = parameters.map(|it| (it.name, it.value)).collect();
        submission.options = header.options.unwrap_or_default();
        let imports = header.imports.into_iter();
        let mut options = PlanOptions::from(SubmitOptions {
            imports: imports.map(|it| (it.resource, it.physical_id)).collect(),
            adopt: header.adopt,
            tags: header.tags.map(|it| it.tags),
            keep_absent: header.keep_absent,
            ..SubmitOptions::default()
        });
        options.refresh = header.refresh;
        options.replace = header.replace;
        Self {
            cluster_id: contents.cluster_id,
            plan_id: header.plan_id.unwrap_or_default(),
            request: PlanRequest::new(submission, options),
        }
    }
}
