//! The simulated cloud in which the roots keep their objects.

use std::path::{Path, PathBuf};

use anneal_test_harness::{
    cloud::{Behaviour, Object, Record, read_journal, serve},
    http_client,
};
use serde_json::{Value, json};
use tokio::{
    net::TcpListener,
    runtime::{Handle, Runtime},
};

/// The `stack` of the machine image, which every plan looks up and no root manages.
pub(crate) const IMAGES: &str = "images";
/// The time of each request, in milliseconds. Without latency, few faults would hit a request.
const LATENCY_MS: u64 = 50;

/// A cloud that serves as long as its runtime exists.
#[derive(Debug)]
pub struct Cloud {
    url: String,
    journal: PathBuf,
    runtime: Handle,
}

impl Cloud {
    pub(crate) fn start(runtime: &Runtime, journal: &Path) -> Self {
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let cloud = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            journal: journal.to_owned(),
            runtime: runtime.handle().clone(),
        };
        let journal = journal.to_owned();
        runtime.spawn(async move { serve(listener, &journal).await });
        let image = json!({"stack": IMAGES, "name": "base", "value": 1});
        cloud.post("objects", &image);
        let behaviour = Behaviour {
            pace_ms: LATENCY_MS,
            ..Behaviour::reliable()
        };
        cloud.post("control/behave", &json!(behaviour));
        cloud
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the objects that the roots have created.
    pub fn objects(&self) -> Vec<Object> {
        let inventory = self.post("control/inventory", &Value::Null);
        let mut objects: Vec<Object> = serde_json::from_str(&inventory).expect("a list of objects");
        objects.retain(|object| object.body.stack != IMAGES);
        objects
    }

    /// Sets the value of the object `id`, as a person would in the cloud's console.
    pub fn change_by_hand(&self, id: &str, value: u64) {
        self.post("control/change", &json!({"id": id, "value": value}));
    }

    /// Returns the records of all calls so far.
    pub fn journal(&self) -> Vec<Record> {
        read_journal(&self.journal).expect("the journal is readable")
    }

    fn post(&self, path: &str, body: &Value) -> String {
        let response = self.runtime.block_on(async {
            let request = http_client().post(format!("{}/{path}", self.url));
            // The provider finds an object by this tag. Control requests ignore the header.
            let request = request.header("x-instance", format!("{IMAGES}/base"));
            let request = request.body(body.to_string());
            request.send().await?.error_for_status()?.text().await
        });
        response.expect("the cloud responds")
    }
}
