//! A cloud that can hold a call before or after the call takes effect.
//!
//! The cloud has no idempotency keys and no fencing. Each call is a TCP connection that starts with
//! a [`Request`] on a line of JSON. A read or a plan gets a single line in reply. A change
//! continues:
//!
//! 1. The cloud sends an empty line when the caller may send its request.
//! 2. The caller sends an empty line. The change takes effect, and the cloud sends the object.
//! 3. The cloud sends an empty line when the change has finished.
//! 4. For an update, the caller sends another empty line, as a provider restarts a server that it
//!    has resized. The cloud confirms with `null`. Reads show the new values from step 2.
//!
//! A caller that is frozen in the first step therefore sends a late request after the thaw.

use std::{
    collections::BTreeMap,
    env,
    fmt::Write as _,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use serde::Deserialize;
use serde_json::{Value, json};

use super::journal::{Action, Call, Event, Kind, settings};
use crate::{TEST_TIMEOUT, eventually};

/// The variable that gives providers and provisioners the cloud's address.
pub(super) const ADDRESS_VARIABLE: &str = "REHEARSAL_SLOW_CLOUD";
/// The variable that tells providers and provisioners on which host they run.
pub(super) const HOST_VARIABLE: &str = "REHEARSAL_HOST";

#[derive(Deserialize)]
#[serde(tag = "verb", rename_all = "snake_case")]
enum Request {
    Plan {
        host: String,
        stack: String,
    },
    Read {
        host: String,
        id: String,
    },
    Change {
        host: String,
        kind: Kind,
        action: Action,
        object: Value,
    },
}

/// The point at which a call is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The request has not arrived yet.
    BeforeEffect,
    /// The change has taken effect, and the caller waits for the cloud to finish.
    AfterEffect,
}

struct Hold {
    target: (String, Kind, Action, Stage),
    call: Option<Call>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    journal: Vec<(Instant, Event)>,
    hold: Option<Hold>,
    /// The calls whose connections are open.
    running: Vec<Call>,
    /// How long a change takes to finish.
    pace: Duration,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    released: Condvar,
}

/// A handle to a cloud that serves until the process exits.
#[derive(Clone)]
pub struct SlowCloud {
    address: String,
    shared: Arc<Shared>,
}

/// Holds a call until this value is dropped.
pub struct HeldCall(SlowCloud);

impl SlowCloud {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let cloud = Self {
            address: listener.local_addr().expect("an address").to_string(),
            shared: Arc::default(),
        };
        let server = cloud.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = server.clone();
                // Errors are expected, because callers are killed.
                thread::spawn(move || drop(server.serve(&stream)));
            }
        });
        cloud
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Sets how long each change takes to finish.
    pub fn set_pace(&self, pace: Duration) {
        self.state().pace = pace;
    }

    /// Holds the next call of `stack` that matches.
    pub fn hold(&self, stack: &str, kind: Kind, action: Action, stage: Stage) -> HeldCall {
        let target = (stack.to_owned(), kind, action, stage);
        self.state().hold = Some(Hold { target, call: None });
        HeldCall(self.clone())
    }

    /// Returns the calls that are in progress.
    pub fn running(&self) -> Vec<Call> {
        self.state().running.clone()
    }

    /// Returns the id of a server of `stack`, as an operator would find it in a console.
    pub fn find_server(&self, stack: &str) -> Option<String> {
        let state = self.state();
        let mut servers = state.objects.iter().filter(|(id, _)| *id != stack);
        let server = servers.find(|(_, object)| object["name"] == stack);
        server.map(|(id, _)| id.clone())
    }

    /// Returns all events so far.
    pub fn journal(&self) -> Vec<Event> {
        Vec::from_iter(self.state().journal.iter().map(|(_, event)| event.clone()))
    }

    pub(super) fn record(&self, event: Event) {
        self.state().record(event);
    }

    /// Formats the journal, with the position and the time of each event.
    pub(super) fn transcript(&self) -> String {
        let (state, mut text) = (self.state(), String::new());
        for (position, (time, event)) in state.journal.iter().enumerate() {
            let seconds = time.duration_since(state.journal[0].0).as_secs_f64();
            let _ = writeln!(text, "{position:4} {seconds:7.2} s  {event:?}");
        }
        text
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let state = self.shared.state.lock();
        state.unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        match serde_json::from_str(&receive(&mut BufReader::new(stream))?)? {
            Request::Plan { host, stack } => {
                self.record(Event::Planned { host, stack });
                writeln!(stream, "null")
            }
            Request::Read { host, id } => {
                let object = self.state().objects.get(&id).cloned();
                self.record(Event::Read { host, id });
                writeln!(stream, "{}", object.unwrap_or_default())
            }
            Request::Change {
                host,
                kind,
                action,
                object,
            } => {
                let call = self.state().begin(host, kind, action, &object);
                let result = self.change(stream, &call, object);
                self.state().running.retain(|running| *running != call);
                result
            }
        }
    }

    fn change(&self, mut stream: &TcpStream, call: &Call, object: Value) -> io::Result<()> {
        self.wait_while_held(call, Stage::BeforeEffect);
        writeln!(stream)?;
        receive(&mut BufReader::new(stream))?;
        let reply = self.state().apply(call, object);
        writeln!(stream, "{reply}")?;
        self.wait_while_held(call, Stage::AfterEffect);
        let pace = self.state().pace;
        thread::sleep(pace);
        writeln!(stream)?;
        if call.action == Action::Update {
            receive(&mut BufReader::new(stream))?;
            self.record(Event::Finished(call.clone()));
            writeln!(stream, "null")?;
        }
        Ok(())
    }

    fn wait_while_held(&self, call: &Call, stage: Stage) {
        let mut state = self.state();
        let target = (call.stack.clone(), call.kind, call.action, stage);
        if let Some(hold) = state.hold.as_mut().filter(|hold| hold.target == target) {
            hold.call.get_or_insert_with(|| call.clone());
        }
        let is_held = |state: &mut State| state.held() == Some(call);
        drop(self.shared.released.wait_while(state, is_held));
    }
}

impl State {
    fn record(&mut self, event: Event) {
        self.journal.push((Instant::now(), event));
    }

    fn held(&self) -> Option<&Call> {
        self.hold.as_ref()?.call.as_ref()
    }

    fn begin(&mut self, host: String, kind: Kind, action: Action, object: &Value) -> Call {
        let (number, stack) = (self.journal.len(), text(object, "name").to_owned());
        let id = match (kind, action) {
            (Kind::Database, _) => stack.clone(),
            (Kind::Server, Action::Create) => format!("{stack}/{number}"),
            _ => text(object, "id").to_owned(),
        };
        let call = Call {
            number,
            host,
            stack,
            kind,
            action,
            id,
        };
        self.record(Event::Began(call.clone()));
        self.running.push(call.clone());
        call
    }

    fn apply(&mut self, call: &Call, mut object: Value) -> Value {
        let [size, zone, content] = ["size", "zone", "content"].map(|name| text(&object, name));
        self.record(Event::Arrived(call.clone(), settings(size, zone, content)));
        match (call.action, self.objects.contains_key(&call.id)) {
            _ if call.kind == Kind::Script => Value::Null,
            (Action::Create, true) => json!({"error": "the name is taken"}),
            (Action::Update, false) => json!({"error": "the object does not exist"}),
            (Action::Create | Action::Update, _) => {
                object["id"] = call.id.clone().into();
                self.objects.insert(call.id.clone(), object.clone());
                object
            }
            (Action::Delete, _) => {
                self.objects.remove(&call.id);
                Value::Null
            }
        }
    }
}

impl HeldCall {
    /// Returns the call, if it has reached the stage at which it is held.
    pub fn call(&self) -> Option<Call> {
        self.0.state().held().cloned()
    }

    /// Waits until the call is held, and returns it.
    #[track_caller]
    pub fn wait(&self) -> Call {
        eventually("the call begins", TEST_TIMEOUT, || {
            self.call().ok_or_else(|| "no matching call".to_owned())
        })
    }
}

impl Drop for HeldCall {
    fn drop(&mut self) {
        self.0.state().hold = None;
        self.0.shared.released.notify_all();
    }
}

fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

fn receive(reader: &mut BufReader<&TcpStream>) -> io::Result<String> {
    let line = reader.lines().next();
    line.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
}

/// Makes the call of a provisioner of the resource `id`. `action` is `create` or `delete`.
///
/// # Errors
///
/// Returns an error if the cloud cannot be reached.
pub fn run_script(stack: &str, action: &str, id: &str) -> io::Result<()> {
    let [address, host] = [ADDRESS_VARIABLE, HOST_VARIABLE].map(env::var);
    let stream = TcpStream::connect(address.map_err(io::Error::other)?)?;
    let (mut writer, mut reader) = (&stream, BufReader::new(&stream));
    let request = json!({
        "verb": "change",
        "host": host.map_err(io::Error::other)?,
        "kind": Kind::Script,
        "action": action,
        "object": {"name": stack, "id": id},
    });
    writer.write_all(format!("{request}\n").as_bytes())?;
    receive(&mut reader)?;
    writeln!(writer)?;
    receive(&mut reader)?;
    receive(&mut reader).map(drop)
}
