//! The gRPC service from which other members download this member's provider plugins.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use anneal_proto::peer::v1::{
    OfferedRequest, OfferedResponse, ProgramPart, SendProgramRequest,
    programs_server::{Programs, ProgramsServer},
};
use anneal_provider_core::Hosts;
use anneal_store::network::Addressee;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Chunk size in bytes: large enough to amortize per-message overhead, and small enough not to
/// monopolize a shared connection.
const CHUNK_BYTES: usize = 256 << 10;
/// Number of chunks buffered ahead of the network.
const BUFFERED_CHUNKS: usize = 8;

struct PluginService {
    addressee: Addressee,
    hosts: Option<Arc<dyn Hosts>>,
}

pub(super) fn server(
    addressee: Addressee,
    hosts: Option<Arc<dyn Hosts>>,
) -> ProgramsServer<impl Programs> {
    ProgramsServer::new(PluginService { addressee, hosts })
}

#[tonic::async_trait]
impl Programs for PluginService {
    async fn offered(
        &self,
        request: Request<OfferedRequest>,
    ) -> Result<Response<OfferedResponse>, Status> {
        self.addressee.check(request.metadata())?;
        let OfferedRequest {
            source,
            versions,
            platform,
        } = request.into_inner();
        let installed = match &self.hosts {
            Some(hosts) if platform == super::platform() => hosts.here(&source, &versions).await,
            _ => Ok(None),
        };
        let installed = installed.map_err(Status::unavailable)?;
        Ok(Response::new(OfferedResponse {
            programs: installed.iter().map(ToString::to_string).collect(),
        }))
    }

    type SendStream = ReceiverStream<Result<ProgramPart, Status>>;

    async fn send(
        &self,
        request: Request<SendProgramRequest>,
    ) -> Result<Response<Self::SendStream>, Status> {
        self.addressee.check(request.metadata())?;
        let SendProgramRequest {
            program,
            from,
            platform,
        } = request.into_inner();
        let chosen = serde_json::from_str(&program)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let file = match &self.hosts {
            Some(hosts) if platform == super::platform() => {
                hosts.file(&chosen).await.map_err(Status::unavailable)?
            }
            _ => None,
        };
        let file = file
            .ok_or_else(|| Status::not_found("this member does not have the requested plugin"))?;
        let (sender, parts) = mpsc::channel(BUFFERED_CHUNKS);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = send_file(&file, from, &sender) {
                let message = format!("{}: {error}", file.display());
                let _ = sender.blocking_send(Err(Status::unavailable(message)));
            }
        });
        Ok(Response::new(ReceiverStream::new(parts)))
    }
}

fn send_file(
    file: &Path,
    from: u64,
    parts: &mpsc::Sender<Result<ProgramPart, Status>>,
) -> io::Result<()> {
    let mut file = File::open(file)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(from))?;
    let mut part = vec![0; CHUNK_BYTES];
    loop {
        let length = file.read(&mut part)?;
        let data = Bytes::copy_from_slice(part.get(..length).unwrap_or_default());
        let sent = parts.blocking_send(Ok(ProgramPart { size, data }));
        // An empty chunk ends the stream. Also stop if the receiver has disconnected.
        if length == 0 || sent.is_err() {
            return Ok(());
        }
    }
}
