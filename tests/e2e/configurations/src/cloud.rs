//! An in-memory backend for the test provider. Unlike the simulated cloud of `anneal-tests`, this
//! backend injects no faults, and needs none of Anneal's crates.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use serde_json::{Value, json};

/// A fake cloud that stores the test provider's objects in memory. Each object is JSON with the
/// fields `id`, `stack`, `name`, `value`, `refs`, `saw` and `place`. Several objects may have the
/// same name.
pub struct Cloud {
    endpoint: String,
    world: Arc<Mutex<World>>,
}

#[derive(Default)]
struct World {
    objects: BTreeMap<String, Value>,
    created: usize,
    changes: Vec<String>,
    /// The stored response for each idempotency key, so that a slow request that the provider
    /// retries takes effect only once.
    responses: BTreeMap<String, Option<Value>>,
}

impl Cloud {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback port is free");
        let address = listener.local_addr().expect("the listener is bound");
        let world = Arc::new(Mutex::default());
        let shared = Arc::clone(&world);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let world = Arc::clone(&shared);
                thread::spawn(move || serve(&stream, &world));
            }
        });
        let endpoint = format!("http://{address}");
        Self { endpoint, world }
    }

    /// Returns the value for the provider's argument `endpoint`.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the sorted names of all objects.
    pub fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.world().objects.values().map(name).collect();
        names.sort();
        names
    }

    /// Returns the newest object with this name, which must exist.
    pub fn object(&self, wanted: &str) -> Value {
        let objects = self.world().objects.clone();
        let found = objects.into_values().rfind(|it| name(it) == wanted);
        found.unwrap_or_else(|| panic!("no object is named {wanted}"))
    }

    /// Returns the provider's changes since the last call, in order: `create NAME`, `update NAME`
    /// or `delete NAME`.
    pub fn take_changes(&self) -> Vec<String> {
        std::mem::take(&mut self.world().changes)
    }

    /// Creates an object outside of Anneal, and returns its id.
    pub fn insert(&self, name: &str, value: u64) -> String {
        let object = self.world().create(json!({ "name": name, "value": value }));
        id(&object)
    }

    /// Changes an object outside of Anneal.
    pub fn set_value(&self, name: &str, value: u64) {
        self.set_field(name, "value", value.into());
    }

    /// Like [`Self::set_value`], for any field.
    pub fn set_field(&self, name: &str, field: &str, value: Value) {
        let mut object = self.object(name);
        object[field] = value;
        self.world().objects.insert(id(&object), object);
    }

    /// Deletes an object outside of Anneal.
    pub fn remove(&self, name: &str) {
        let object = self.object(name);
        self.world().objects.remove(&id(&object));
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().expect("no request has panicked")
    }
}

impl World {
    fn create(&mut self, mut object: Value) -> Value {
        self.created += 1;
        // Like a file, an object with such a name overwrites its namesake.
        object["id"] = match name(&object) {
            name if name.starts_with("file-") => name.into(),
            _ => format!("o{:04}", self.created).into(),
        };
        self.objects.insert(id(&object), object.clone());
        object
    }

    /// Returns the body of the response, or `None` if the object does not exist.
    fn handle(&mut self, method: &str, path: &str, mut body: Value) -> Option<Value> {
        let all = || Vec::from_iter(self.objects.values());
        let (verb, object) = match (method, path.strip_prefix("/objects/")) {
            ("POST", None) if path == "/control/inventory" => return Some(json!(all())),
            ("GET", None) => return Some(json!({ "items": all() })),
            ("GET", Some(id)) => return self.objects.get(id).cloned(),
            ("POST", None) => ("create", self.create(body)),
            ("PUT", Some(id)) => {
                body["id"] = id.into();
                self.objects.get_mut(id)?.clone_from(&body);
                ("update", body)
            }
            ("DELETE", Some(id)) => ("delete", self.objects.remove(id)?),
            _ => return None,
        };
        self.changes.push(format!("{verb} {}", name(&object)));
        Some(object)
    }
}

fn id(object: &Value) -> String {
    object["id"].as_str().unwrap_or_default().to_owned()
}

fn name(object: &Value) -> String {
    object["name"].as_str().unwrap_or_default().to_owned()
}

/// Answers a single HTTP request. Refuses every request for the id `forbidden`.
fn serve(mut stream: &TcpStream, world: &Mutex<World>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let header =
        |name: &str| (head.iter()).find_map(|it| it.strip_prefix(name)?.strip_prefix(": "));
    let length = header("content-length").and_then(|it| it.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let mut words = head.iter().flat_map(|line| line.split(' '));
    let (Some(method), Some(path)) = (words.next(), words.next()) else {
        return Ok(());
    };
    let mut world = world.lock().expect("no request has panicked");
    let key = header("idempotency-key");
    let earlier = key.and_then(|key| world.responses.get(key).cloned());
    let body = serde_json::from_slice(&body).unwrap_or_default();
    let response = earlier.unwrap_or_else(|| world.handle(method, path, body));
    (world.responses).extend(key.map(|key| (key.to_owned(), response.clone())));
    drop(world);
    let (status, body) = match response {
        Some(body) => ("200 OK", body.to_string()),
        None if path == "/objects/forbidden" => ("403 Forbidden", String::new()),
        None => ("404 Not Found", String::new()),
    };
    let headers = format!("connection: close\r\ncontent-length: {}", body.len());
    stream.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}").as_bytes())
}
