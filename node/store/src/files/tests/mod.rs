//! Tests of stores that talk to each other over loopback, in a cluster without Raft.

mod disk;
mod replication;
mod temporary;

use std::{
    collections::BTreeSet,
    fs,
    net::TcpListener,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use anneal_seal::{Master, Seals};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;

use super::{Bundle, Cluster, FileId, FileStore, FilesService, LocalFiles, Peer, Voters, lock};
use crate::{
    network::{Addressee, Channels},
    storage::directory::DataDirectory,
};

/// The membership and the references, which all members see alike.
#[derive(Default)]
struct FakeCluster {
    members: Mutex<Vec<Peer>>,
    voters: Mutex<Voters>,
    references: Mutex<Vec<(&'static str, FileId)>>,
    /// The referenced bundles whose run has ended.
    finished: Mutex<BTreeSet<FileId>>,
}

impl Cluster for FakeCluster {
    fn voters(&self) -> Voters {
        lock(&self.voters).clone()
    }

    fn members(&self) -> Vec<Peer> {
        lock(&self.members).clone()
    }

    fn references(&self, namespace: Option<&str>) -> BTreeSet<FileId> {
        let mut references = lock(&self.references).clone();
        references.retain(|(owner, _)| namespace.is_none_or(|wanted| wanted == *owner));
        references.into_iter().map(|(_, id)| id).collect()
    }

    fn running(&self) -> BTreeSet<FileId> {
        &self.references(None) - &lock(&self.finished)
    }
}

struct Fixture {
    runtime: Runtime,
    cluster: Arc<FakeCluster>,
    root: TempDir,
}

fn voters(sets: &[&[u64]]) -> Voters {
    let sets = sets.iter().map(|set| set.iter().copied().collect());
    Voters(sets.collect())
}

impl Fixture {
    fn new(sets: &[&[u64]]) -> Self {
        let fixture = Self {
            runtime: Runtime::new().unwrap(),
            cluster: Arc::default(),
            root: tempfile::tempdir().unwrap(),
        };
        *lock(&fixture.cluster.voters) = voters(sets);
        fixture
    }

    /// Adds a member that accepts connections, but never responds.
    fn frozen(&self, id: u64) -> TcpListener {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let mut members = lock(&self.cluster.members);
        members.retain(|member| member.id != id);
        members.push(Peer { id, address });
        socket
    }

    /// Adds a member whose address is invalid, so that every call fails at once.
    fn dead(&self, id: u64) {
        let mut members = lock(&self.cluster.members);
        members.retain(|member| member.id != id);
        let address = "no address".to_owned();
        members.push(Peer { id, address });
    }

    fn start(&self, id: u64) -> FileStore {
        self.start_with_keys(id, "")
    }

    /// Starts or restarts a member, with a master key for each letter of `keys`.
    fn start_with_keys(&self, id: u64, keys: &str) -> FileStore {
        self.serve(id, self.open(id, keys))
    }

    fn start_with_full_disk(&self, id: u64) -> FileStore {
        let mut local = self.open(id, "");
        local.reserved_bytes = |_| u64::MAX;
        self.serve(id, local)
    }

    fn open(&self, id: u64, keys: &str) -> LocalFiles {
        let directory = DataDirectory::open(&self.root.path().join(id.to_string())).unwrap();
        let master = |letter: char| Master::parse_list(&letter.to_string().repeat(40)).unwrap();
        let masters: Vec<Master> = keys.chars().flat_map(master).collect();
        let seals = Seals::open(&directory.path().join("KEYS"), &masters).unwrap();
        let marker = directory.format_marker().clone();
        LocalFiles::open(&directory.files(), &seals, marker).unwrap()
    }

    fn serve(&self, id: u64, local: LocalFiles) -> FileStore {
        let own = Addressee {
            cluster_id: "c".into(),
            member_id: id,
        };
        let (cluster, runtime) = (self.cluster.clone(), self.runtime.handle().clone());
        let store = FileStore::new(
            Arc::new(local),
            cluster,
            (own, Channels::default()),
            runtime,
        );
        let (socket, service) = (self.frozen(id), FilesService::server(store.clone()));
        socket.set_nonblocking(true).unwrap();
        self.runtime.spawn(async {
            let socket = tokio::net::TcpListener::from_std(socket).unwrap();
            let server = tonic::transport::Server::builder().add_service(service);
            server
                .serve_with_incoming(TcpListenerStream::new(socket))
                .await
        });
        store
    }

    fn refer_to(&self, references: &[(&'static str, FileId)]) {
        *lock(&self.cluster.references) = references.to_vec();
    }

    /// Returns the paths of the files in a member's store.
    fn paths(&self, id: u64) -> Vec<PathBuf> {
        let list = |path: PathBuf| fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
        let root = self.root.path().join(format!("{id}/files"));
        list(root).flat_map(list).collect()
    }

    /// Returns the path of a synced file of a member without a key.
    fn path(&self, id: u64, content: &[u8]) -> PathBuf {
        let name = FileId::of(content);
        self.root.path().join(format!("{id}/files/plain/{name}"))
    }
}

/// Adds files to a store, and returns a bundle that lists them.
fn bundle_of(store: &FileStore, contents: &[&[u8]]) -> Bundle {
    let put = |mut content: &[u8]| store.put(&mut content).unwrap();
    Bundle {
        files: contents.iter().copied().map(put).collect(),
        data: b"paths".to_vec(),
        ..Bundle::default()
    }
}

/// Returns a bundle with one file, whose listing has about 60 parts.
fn large_bundle(store: &FileStore, content: &[u8]) -> Bundle {
    let mut data = vec![0; 1 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut data);
    Bundle {
        data,
        ..bundle_of(store, &[content])
    }
}

fn commit(store: &FileStore, contents: &[&[u8]]) -> FileId {
    store.commit(&bundle_of(store, contents)).unwrap()
}

/// Asserts that the store returns `content` for its id.
#[track_caller]
fn assert_reads(store: &FileStore, content: &[u8]) {
    let mut read = Vec::new();
    store.copy_to(FileId::of(content), &mut read).unwrap();
    assert!(read == content, "the content differs");
}

/// Returns content in which no two chunks are equal.
fn pattern(bytes: usize) -> Vec<u8> {
    let mut content = Vec::from_iter(0..251_u8).repeat(bytes / 251 + 1);
    content.truncate(bytes);
    content
}
