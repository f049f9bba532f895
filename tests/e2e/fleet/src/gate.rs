//! Delays the test provider's requests to the cloud. `tests/fakes/provider/src/gate.rs` is the
//! client.

use std::{
    io::{self, BufRead as _, BufReader, ErrorKind, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    thread,
    time::{Duration, Instant},
};

use anneal_test_harness::{TEST_TIMEOUT, eventually};
use serde::Deserialize;

use crate::cloud::IMAGES;

/// How often a held call checks whether its hold has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A request that a plugin is about to send to the cloud.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Call {
    /// The plugin's process id.
    pub pid: i32,
    /// The cloud token of the job whose credentials the plugin has.
    pub token: String,
    /// The HTTP method.
    pub method: String,
    /// The root that owns the object.
    pub stack: String,
    /// The name of the object within its root.
    pub name: String,
}

impl Call {
    /// Returns whether this is the lookup of the machine image, which each plan makes once.
    pub fn is_lookup(&self) -> bool {
        self.stack == IMAGES
    }

    /// Returns whether the request creates, updates or deletes an object.
    pub fn is_change(&self) -> bool {
        self.method != "GET"
    }
}

struct Rule {
    matches: Box<dyn Fn(&Call) -> bool + Send + Sync>,
    limit: Duration,
    /// Whether the call fails after its wait.
    refuses: bool,
    waiting: Mutex<Vec<Call>>,
}

type Rules = Mutex<Vec<Weak<Rule>>>;

/// A gate that serves until the process exits.
pub struct Gate {
    address: String,
    rules: Arc<Rules>,
}

/// Holds calls until this value is dropped.
pub struct Hold(Arc<Rule>);

impl Gate {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let gate = Self {
            address: listener.local_addr().expect("an address").to_string(),
            rules: Arc::default(),
        };
        let rules = Arc::clone(&gate.rules);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let rules = Arc::clone(&rules);
                // Errors are expected, because plugins are killed.
                thread::spawn(move || drop(serve(&stream, &rules)));
            }
        });
        gate
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Holds every call that matches.
    pub fn hold(&self, matches: impl Fn(&Call) -> bool + Send + Sync + 'static) -> Hold {
        self.delay(Duration::MAX, matches)
    }

    /// Holds every call that matches for `limit`. Of several holds, the earliest gets the call.
    pub fn delay(
        &self,
        limit: Duration,
        matches: impl Fn(&Call) -> bool + Send + Sync + 'static,
    ) -> Hold {
        self.add(Rule {
            matches: Box::new(matches),
            limit,
            refuses: false,
            waiting: Mutex::default(),
        })
    }

    /// Makes every call that matches fail, without reaching the cloud.
    pub fn refuse(&self, matches: impl Fn(&Call) -> bool + Send + Sync + 'static) -> Hold {
        self.add(Rule {
            matches: Box::new(matches),
            limit: Duration::ZERO,
            refuses: true,
            waiting: Mutex::default(),
        })
    }

    fn add(&self, rule: Rule) -> Hold {
        let rule = Arc::new(rule);
        let mut rules = lock(&self.rules);
        rules.retain(|rule| rule.strong_count() > 0);
        rules.push(Arc::downgrade(&rule));
        Hold(rule)
    }
}

impl Hold {
    /// Returns the calls that are held now. A call leaves the list when its plugin exits.
    pub fn calls(&self) -> Vec<Call> {
        lock(&self.0.waiting).clone()
    }

    /// Waits until a call is held, and returns the call.
    #[track_caller]
    pub fn wait(&self) -> Call {
        eventually("a call reaches the gate", TEST_TIMEOUT, || {
            let call = self.calls().into_iter().next();
            call.ok_or_else(|| "no matching call".to_owned())
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(mut stream: &TcpStream, rules: &Rules) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let call: Call = serde_json::from_str(&line)?;
    stream.set_read_timeout(Some(POLL_INTERVAL))?;
    let matches = |rule: &&Weak<Rule>| rule.upgrade().is_some_and(|rule| (rule.matches)(&call));
    let rule = lock(rules).iter().find(matches).cloned();
    if let Some(rule) = rule {
        wait(stream, &rule, call);
        if rule.upgrade().is_some_and(|rule| rule.refuses) {
            return Ok(());
        }
    }
    stream.write_all(b"\n")
}

/// Returns when the hold is dropped, its limit has passed, or the plugin has exited. A strong
/// reference would keep the hold alive, so none is kept while waiting.
fn wait(stream: &TcpStream, rule: &Weak<Rule>, call: Call) {
    let started = Instant::now();
    if let Some(rule) = rule.upgrade() {
        lock(&rule.waiting).push(call.clone());
    }
    let is_held = || (rule.upgrade()).is_some_and(|rule| started.elapsed() < rule.limit);
    // The plugin sends nothing more, so a read times out unless the connection is closed.
    let is_connected = || {
        let error = stream.peek(&mut [0]).err().map(|error| error.kind());
        matches!(error, Some(ErrorKind::WouldBlock | ErrorKind::Interrupted))
    };
    while is_held() && is_connected() {}
    if let Some(rule) = rule.upgrade() {
        let mut waiting = lock(&rule.waiting);
        if let Some(position) = waiting.iter().position(|other| *other == call) {
            waiting.remove(position);
        }
    }
}
