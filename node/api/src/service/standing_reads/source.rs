//! Lets the administrator of a namespace list its readers, and end their standing reads.

use std::collections::BTreeMap;

use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_proto::v1;
use anneal_statemachine::{command::CommandKind, record::RecordAudit};
use tonic::Status;

use super::{
    needed_roles,
    record::{self, ReaderRecord},
};
use crate::{
    service::{Api, reads::begin_read},
    status::to_status,
};

impl Api {
    /// Returns the other namespaces whose stacks have read the outputs of `source`.
    pub(in crate::service) async fn reading_namespaces(
        &self,
        source: &str,
    ) -> Result<Vec<v1::ReadingNamespace>, Status> {
        let api = self.clone();
        let source = source.to_owned();
        let listed = tokio::task::spawn_blocking(move || api.list_readers(&source)).await;
        listed.map_err(|error| Status::internal(error.to_string()))?
    }

    fn list_readers(&self, source: &str) -> Result<Vec<v1::ReadingNamespace>, Status> {
        let mut readers = BTreeMap::<String, v1::ReadingNamespace>::new();
        for id in self.links.readers_of_namespace(source) {
            let sources = self.recorded_sources(id)?;
            let found = self.replica.read(|state| {
                let row = state.stack(id)?.row;
                let role = *needed_roles(&row.namespace, &sources).get(source)?;
                let record = ReaderRecord::find(state, &row.namespace, &row.name);
                let mut read = None;
                if row.options.reviews_when_out_of_date {
                    read = self.check_read(state, &record, id, (source, role)).ok();
                }
                Some((row.namespace.to_string(), read))
            });
            let Some((name, read)) = found else {
                continue;
            };
            let reader = readers.entry(name.clone()).or_default();
            reader.name = name;
            reader.stacks += 1;
            reader.standing_reads += u64::from(read.is_some());
            let credential = read.and_then(|read| read.credential);
            reader.granted_by.extend(credential.map(|it| it.name));
        }
        for reader in readers.values_mut() {
            reader.granted_by.sort();
            reader.granted_by.dedup();
        }
        Ok(readers.into_values().collect())
    }

    /// Must be called on the leader.
    pub(in crate::service) async fn end_standing_reads(
        &self,
        message: &v1::EndReadsRequest,
    ) -> Result<(), Status> {
        let request = request_id(&message.request_id).map_err(to_status)?;
        let source = namespace(&message.namespace).map_err(to_status)?;
        let reader = &message.reader;
        begin_read(&self.replica, false).await?;
        let readers = self.reading_namespaces(source).await?;
        if !readers.iter().any(|it| it.name == *reader) {
            return Err(to_status(SubmitError::Argument(format!(
                "{reader:?} is not among the other namespaces that read {source}: run `anneal \
                 namespace show {source}` to list them"
            ))));
        }
        let audit = RecordAudit {
            action: "end_reads".into(),
            namespace: source.into(),
            target: reader.as_str().into(),
            ..RecordAudit::default()
        };
        let command = CommandKind::WriteRecords {
            request: Some(request),
            writes: vec![record::end(source, reader)],
            audit: Some(audit),
        };
        self.commit(command).await.map(drop)
    }
}
