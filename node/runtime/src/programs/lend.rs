//! The service that other members call for programs that are here.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use anneal_proto::peer::v1::{
    OfferedRequest, OfferedResponse, ProgramPart, SendProgramRequest,
    programs_server::{Programs, ProgramsServer},
};
use anneal_provider::Hosts;
use anneal_store::network::Addressee;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Bytes of one part: large enough that its own cost does not count, small enough to share a line.
const PART_BYTES: usize = 256 << 10;
/// Parts read ahead of the network.
const PARTS_AHEAD: usize = 8;

struct Lender {
    addressee: Addressee,
    hosts: Option<Arc<dyn Hosts>>,
}

pub(super) fn server(
    addressee: Addressee,
    hosts: Option<Arc<dyn Hosts>>,
) -> ProgramsServer<impl Programs> {
    ProgramsServer::new(Lender { addressee, hosts })
}

#[tonic::async_trait]
impl Programs for Lender {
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
        let here = match &self.hosts {
            Some(hosts) if platform == super::platform() => hosts.here(&source, &versions).await,
            _ => Ok(None),
        };
        let here = here.map_err(Status::unavailable)?;
        Ok(Response::new(OfferedResponse {
            programs: here.iter().map(ToString::to_string).collect(),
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
        let file = file.ok_or_else(|| Status::not_found("it is not here"))?;
        let (sender, parts) = mpsc::channel(PARTS_AHEAD);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = send(&file, from, &sender) {
                let why = format!("{}: {error}", file.display());
                let _ = sender.blocking_send(Err(Status::unavailable(why)));
            }
        });
        Ok(Response::new(ReceiverStream::new(parts)))
    }
}

fn send(
    file: &Path,
    from: u64,
    parts: &mpsc::Sender<Result<ProgramPart, Status>>,
) -> io::Result<()> {
    let mut file = File::open(file)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(from))?;
    let mut part = vec![0; PART_BYTES];
    loop {
        let length = file.read(&mut part)?;
        let data = Bytes::copy_from_slice(part.get(..length).unwrap_or_default());
        let sent = parts.blocking_send(Ok(ProgramPart { size, data }));
        // The last part is empty. Nobody may take them any more.
        if length == 0 || sent.is_err() {
            return Ok(());
        }
    }
}
