//! A configured provider: what all calls for the resources of one configuration go to.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, OnceLock, PoisonError, Weak};
use std::time::Duration;

use anneal_provider::{
    CallContext, Companion, Failure, FailureClass, Lenders, Seals, Values, default_host_dir,
};
use serde_json::Value as Json;
use tokio::sync::OnceCell;

use crate::call_error::CallError;
use crate::client::Client;
use crate::digest::digest;
use crate::host::Host;
use crate::install::{Chosen, Error, Places};
use crate::program::{NOT_CONFIGURED, Program};
use crate::said::{complaint, problems, unanswered};
use crate::typed::configuration;
use crate::wire::ConfigureRequest;

/// The key under which the template language puts the program that was chosen.
pub(crate) const PROGRAM: &str = "$program";
/// Providers ask for the version of Terraform, and some refuse old ones. They get that of the newest whose calls are all known here.
const TERRAFORM_VERSION: &str = "1.11.0";

/// Keys that are remembered at a time: some MiB. Whatever is forgotten is only said again.
const MOST_TAKEN: usize = 50_000;

/// Resources are looked at every few minutes; a start of the largest providers takes seconds.
const UNUSED_FOR: Duration = Duration::from_secs(10 * 60);

/// A provider that has its configuration.
pub(crate) struct Session {
    pub(crate) program: Arc<Program>,
    pub(crate) client: Client,
    /// Keys of calls whose answers are known to be safe.
    taken: Mutex<HashSet<String>>,
    /// Since somebody last asked.
    is_used: AtomicBool,
}

impl Session {
    /// The answer to the call with this key is in the log by now, so that it need not be kept beside the provider any more.
    pub(crate) async fn taken(&self, key: &str) {
        let told = {
            let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
            if taken.len() >= MOST_TAKEN {
                taken.clear();
            }
            !taken.insert(key.to_owned())
        };
        if !told && let Err(error) = self.client.taken(key).await {
            // It is said again by the next engine.
            tracing::debug!(key, %error, "an answer is kept longer than it has to be");
        }
    }
}

/// All that this engine uses.
pub(crate) struct Sessions {
    companion: Companion,
    warn: fn(&str),
    /// The settings are read again for every submission; their warning is reported once.
    warned: Once,
    /// The other machines of the cluster.
    lenders: OnceLock<Arc<dyn Lenders>>,
    programs: Known<Program>,
    sessions: Arc<Known<Session>>,
}

/// What was made once, by name.
type Known<T> = Mutex<HashMap<String, Arc<OnceCell<Arc<T>>>>>;

/// From where a call is made.
#[derive(Clone)]
pub(crate) struct Place {
    host_dir: Arc<Path>,
    seals: Seals,
    /// Previews have connections of their own: they can open no answer that is sealed.
    is_preview: bool,
}

impl Place {
    /// Where no call of an engine says it: nothing is made then.
    pub(crate) fn of_preview() -> Self {
        Self {
            host_dir: Arc::from(default_host_dir()),
            seals: Seals::default(),
            is_preview: true,
        }
    }

    pub(crate) fn of(ctx: &CallContext) -> Self {
        Self {
            host_dir: Arc::clone(&ctx.host_dir),
            seals: ctx.seals.clone(),
            is_preview: false,
        }
    }
}

impl Sessions {
    pub(crate) fn new(companion: Companion, warn: fn(&str)) -> Self {
        Self {
            companion,
            warn,
            warned: Once::new(),
            lenders: OnceLock::new(),
            programs: Mutex::default(),
            sessions: Arc::default(),
        }
    }

    fn host(&self, place: &Place) -> Host {
        let dir = Arc::clone(&place.host_dir);
        Host::new(self.companion.clone(), dir, place.seals.clone())
    }

    /// Asks these for programs that are not here.
    pub(crate) fn borrow_from(&self, lenders: Arc<dyn Lenders>) {
        // A process that is several members has their programs in one place.
        let _ = self.lenders.set(lenders);
    }

    /// Where providers are looked for.
    pub(crate) fn places(&self, host_dir: &Path) -> Result<Places, Error> {
        let places = Places::of_this_host(host_dir)?;
        if let Some(warning) = places.warning() {
            self.warned.call_once(|| (self.warn)(warning));
        }
        Ok(places.and_others(self.lenders.get().cloned()))
    }

    /// A chosen provider, found once.
    pub(crate) async fn program(
        &self,
        place: &Place,
        chosen: &Chosen,
    ) -> Result<Arc<Program>, Failure> {
        let known = cell(&self.programs, &chosen.sha256);
        let found = known
            .get_or_try_init(|| async {
                let waits = |error: Error| {
                    Failure::nothing_done(FailureClass::Transient, error.to_string())
                };
                let places = self.places(&place.host_dir).map_err(waits)?;
                let host = self.host(place);
                let program = Program::of(&host, &place.host_dir, &places, chosen).await?;
                Ok::<_, Failure>(Arc::new(program))
            })
            .await;
        found.cloned()
    }

    /// The provider that a configuration names, with that configuration.
    pub(crate) async fn of(&self, place: &Place, config: &Json) -> Result<Arc<Session>, Failure> {
        let chosen = chosen(config)?;
        let program = self.program(place, &chosen).await?;
        let said = without_program(config);
        let text = Json::Object(said.clone()).to_string();
        let digest = digest([text.as_bytes()]);
        let key = format!(
            "{} {digest} {} {}",
            chosen.sha256,
            place.is_preview,
            place.host_dir.display()
        );
        let known = cell(&self.sessions, &key);
        let found = known
            .get_or_try_init(|| async {
                let client = self.connect(place, &program, &digest).await?;
                configure(&program, &client, &said).await?;
                let session = Arc::new(Session {
                    program,
                    client,
                    taken: Mutex::default(),
                    is_used: AtomicBool::new(true),
                });
                tokio::spawn(let_go(Arc::clone(&self.sessions), Arc::downgrade(&session)));
                Ok::<_, Failure>(session)
            })
            .await;
        let found = found.cloned()?;
        found.is_used.store(true, Ordering::Relaxed);
        Ok(found)
    }

    /// A chosen provider without a configuration: it can tell what is wrong with properties.
    pub(crate) async fn unconfigured(
        &self,
        place: &Place,
        program: &Program,
    ) -> Result<Client, Failure> {
        self.connect(place, program, NOT_CONFIGURED).await
    }

    async fn connect(
        &self,
        place: &Place,
        program: &Program,
        digest: &str,
    ) -> Result<Client, Failure> {
        let connected = self.host(place).connect(&program.executable, digest).await;
        connected.map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))
    }

    /// Forgets a connection that is broken, so that the next call makes another one.
    pub(crate) fn forget(&self, session: &Arc<Session>, error: &CallError) {
        if matches!(error, CallError::Gone { .. }) {
            let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
            sessions.retain(|_, known| known.get().is_none_or(|it| !Arc::ptr_eq(it, session)));
        }
    }
}

/// Forgets a session that was not used for a while: its provider runs as long as somebody is connected.
async fn let_go(all: Arc<Known<Session>>, session: Weak<Session>) {
    loop {
        tokio::time::sleep(UNUSED_FOR).await;
        let Some(session) = session.upgrade() else {
            return;
        };
        if !session.is_used.swap(false, Ordering::Relaxed) {
            let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, known| known.get().is_none_or(|it| !Arc::ptr_eq(it, &session)));
            return;
        }
    }
}

fn cell<T>(all: &Known<T>, key: &str) -> Arc<OnceCell<Arc<T>>> {
    let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(all.entry(key.to_owned()).or_default())
}

/// The program that a configuration names.
pub(crate) fn chosen(config: &Json) -> Result<Chosen, Failure> {
    let program = config.get(PROGRAM).cloned().unwrap_or_default();
    serde_json::from_value(program).map_err(|_| {
        Failure::refused("no provider was chosen for it: declare one in the template's `providers`")
    })
}

fn without_program(config: &Json) -> Values {
    let mut said = config.as_object().cloned().unwrap_or_default();
    said.remove(PROGRAM);
    said
}

async fn configure(program: &Program, client: &Client, said: &Values) -> Result<(), Failure> {
    let name = &program.name;
    let refused =
        |why: String| Failure::refused(format!("the configuration of the provider {name}: {why}"));
    let schema = program.config_schema().await?;
    let config =
        configuration(&schema.block, said, &[]).map_err(|found| refused(problems(&found)))?;
    let config = config.to_wire(&schema.block.implied_type());
    let config = config.map_err(|error| refused(error.to_string()))?;
    let prepared = client.prepare_config(config).await;
    let prepared = prepared.map_err(|error| unanswered(name, &error))?;
    if let Some(complaint) = complaint(&prepared.diagnostics) {
        return Err(refused(complaint));
    }
    let configured = client
        .configure(&ConfigureRequest {
            terraform_version: TERRAFORM_VERSION.to_owned(),
            config: prepared.config,
            client_capabilities: None,
        })
        .await;
    let configured = configured.map_err(|error| unanswered(name, &error))?;
    match complaint(&configured.diagnostics) {
        // What is wrong may be mended outside: credentials, a service that is down.
        Some(complaint) => Err(Failure {
            class: FailureClass::Transient,
            ..refused(complaint)
        }),
        None => Ok(()),
    }
}
