//! Runs the simulated cloud in the test process.

use std::{net::TcpListener, path::Path};

use anneal_test_harness::cloud::serve;
use anneal_test_support::wait_for_path;

/// Starts the cloud on its own thread and returns its URL once `journal` can be read.
pub(crate) fn start_cloud(journal: &Path) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let path = journal.to_owned();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async { serve(listener.try_into()?, &path).await })
    });
    wait_for_path(journal);
    url
}
