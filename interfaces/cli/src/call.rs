//! Who is asked, and how: the endpoints, the namespace, the form of the answer, the limit of a call.
//!
//! Knows nothing of any single command.

use std::time::Duration;

use anneal_client::{Client, ClientBuilder, EndpointError, Error, StackName};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::author::author;
use crate::cli::{Common, Form, Tls, Wait};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::interrupt::Interrupts;
use crate::limits::TemplateLimits;
use crate::output::{self, Out};
use crate::refusal::{failure, no_cluster};
use crate::tls::Pem;
use crate::token;

/// Who is asked when no cluster is named and there is no embedded one: a member with default flags on this machine.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:7400";

/// Whoever has a member running may believe that it does what is done here, and looks after it.
const NEW_CLUSTER: &str = "no cluster is named: this one lives in ./.anneal, and works only while a command runs here (a \
running member does it with --endpoints HOST:PORT)";

/// Who does not answer within this keeps people waiting, and they are told for what.
const SOON: Duration = Duration::from_secs(1);

/// A job that says nothing for long is taken for dead.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Time between two looks for the embedded engine; it takes some milliseconds to register.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// What a command was told about calls in general.
#[derive(Debug)]
pub(crate) struct Call {
    common: Common,
    limit: Duration,
    /// What an embedded member takes: it has no flags of its own.
    templates: TemplateLimits,
}

/// A client, and the embedded member behind it if there is one.
pub(crate) struct Session {
    /// To ask.
    pub(crate) client: Client,
    embedded: Option<Embedded>,
}

impl Call {
    /// From the arguments.
    pub(crate) fn new(common: Common, limit: Duration, templates: TemplateLimits) -> Self {
        Self {
            common,
            limit,
            templates,
        }
    }

    /// The form of the answer.
    pub(crate) fn form(&self) -> Form {
        self.common.output
    }

    /// Time between two lines that say what runs; none if that is not to be said.
    pub(crate) fn progress_interval(&self) -> Option<Duration> {
        let given = self.common.progress_interval;
        Some(given.unwrap_or(PROGRESS_INTERVAL)).filter(|interval| !interval.is_zero())
    }

    /// The same where a program reads the answer, which may take every further line for a complaint: so only if it was given.
    pub(crate) fn interval_for_programs(&self) -> Option<Duration> {
        self.common.progress_interval.and(self.progress_interval())
    }

    /// The namespace of stacks.
    pub(crate) fn namespace(&self) -> &str {
        &self.common.namespace
    }

    /// The files of mutual TLS.
    pub(crate) fn tls(&self) -> &Tls {
        &self.common.tls
    }

    /// A stack of the namespace.
    pub(crate) fn stack(&self, name: &str) -> StackName {
        StackName::within(self.namespace(), name)
    }

    /// Whether a cluster is named.
    pub(crate) fn names_cluster(&self) -> bool {
        !self.common.endpoints.is_empty()
    }

    /// Asks the cluster that is named, else the embedded one if it exists, else the member of this machine.
    pub(crate) async fn open(&self, purpose: Purpose) -> Outcome<Session> {
        if self.names_cluster() {
            return self.to_endpoints(&self.common.endpoints.join(","));
        }
        match Embedded::open_existing(purpose, self.templates).await? {
            Some(embedded) => self.to_embedded(embedded, purpose).await,
            None => self.to_default_member().await,
        }
    }

    /// Whether a member with default flags runs on this machine and answers us.
    async fn finds_default_member(&self) -> bool {
        let asked = async {
            // Where nobody listens, a client would try again.
            TcpStream::connect(DEFAULT_ENDPOINT).await.ok()?;
            let session = self.to_endpoints(DEFAULT_ENDPOINT).ok()?;
            session.client.members(true).await.ok()
        };
        matches!(timeout(SOON, asked).await, Ok(Some(_)))
    }

    /// Asks the member of this machine, or says that there is no cluster where one was looked for.
    async fn to_default_member(&self) -> Outcome<Session> {
        let session = self.to_endpoints(DEFAULT_ENDPOINT)?;
        let client = session.client.clone();
        let mut looks = Box::pin(client.members(true));
        let looked = match timeout(SOON, &mut looks).await {
            Ok(looked) => looked,
            Err(_) => {
                output::note(&format!(
                    "there is no ./.anneal here, and nobody answers at {DEFAULT_ENDPOINT} yet"
                ));
                looks.await
            }
        };
        match looked {
            Err(Error::Unavailable(attempts)) => Err(no_cluster(&attempts)),
            _ => Ok(session),
        }
    }

    /// As [`Call::open`], but where no cluster is named and there is no embedded one, that is made.
    pub(crate) async fn open_or_make(&self, purpose: Purpose) -> Outcome<Session> {
        if self.names_cluster() {
            return self.open(purpose).await;
        }
        if self.finds_default_member().await {
            output::note(&format!(
                "note: a member runs on this machine, and has no part in this; to use it: --endpoints {DEFAULT_ENDPOINT}"
            ));
        }
        let is_new = !Embedded::exists();
        // To look, one that another command runs here will do.
        if purpose == Purpose::Look && !is_new {
            return self.open(purpose).await;
        }
        let embedded = Embedded::open_or_make(purpose, self.templates).await?;
        if is_new && self.form() == Form::Table {
            let mut out = Out::new();
            // Nobody may be reading; the stack is made all the same.
            let _ = out.line(NEW_CLUSTER).and_then(|()| out.done());
        }
        self.to_embedded(embedded, purpose).await
    }

    /// As [`Call::open`], for a command that changes something.
    pub(crate) async fn open_to_change(&self, wait: &Wait) -> Outcome<Session> {
        self.open(Purpose::of(wait.patience())).await
    }

    /// Opens, asks, and closes whatever the answer was.
    pub(crate) async fn with(
        &self,
        purpose: Purpose,
        ask: impl AsyncFnOnce(&Client) -> Outcome,
    ) -> Outcome {
        let session = self.open(purpose).await?;
        let outcome = ask(&session.client).await;
        session.close().await;
        outcome
    }

    fn to_endpoints(&self, endpoints: &str) -> Outcome<Session> {
        let mut builder = self.client(endpoints)?;
        if let Some(pem) = Pem::read(&self.common.tls)? {
            builder = builder.tls(pem.for_client());
        }
        if let Some(token) = token::given(self.common.token_file.as_deref())? {
            let shown = builder.token(&token);
            builder = shown.map_err(|error| Failure::Usage(error.to_string()))?;
        }
        Ok(Session {
            client: builder.build().map_err(usage)?,
            embedded: None,
        })
    }

    async fn to_embedded(&self, embedded: Embedded, purpose: Purpose) -> Outcome<Session> {
        let session = Session {
            client: self.client(embedded.address())?.build().map_err(usage)?,
            embedded: Some(embedded),
        };
        if purpose != Purpose::Look
            && let Err(failure) = self.engine_is_there(&session.client).await
        {
            session.close().await;
            return Err(failure);
        }
        Ok(session)
    }

    /// Waits until the embedded engine has registered: a stack that no engine can reach counts as failed.
    async fn engine_is_there(&self, client: &Client) -> Outcome {
        let deadline = Instant::now() + self.limit;
        loop {
            let engines = client.engines(false).await.map_err(failure)?;
            if engines.iter().any(|engine| engine.lease == "live") {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Failure::refused(
                    "the embedded engine does not begin to work",
                ));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn client(&self, endpoints: &str) -> Outcome<ClientBuilder> {
        let builder = Client::builder(endpoints).map_err(usage)?;
        let builder = builder.call_deadline(self.limit).by(author());
        // Pipelines that are traced say so.
        Ok(match std::env::var("TRACEPARENT") {
            Ok(trace) => builder.trace(&trace),
            Err(_) => builder,
        })
    }
}

fn usage(error: EndpointError) -> Failure {
    Failure::Usage(error.to_string())
}

impl Session {
    /// Whether the cluster lives in this process, and ends with it.
    pub(crate) fn is_embedded(&self) -> bool {
        self.embedded.is_some()
    }

    /// The command has made its change: an embedded member carries out what follows from it.
    pub(crate) fn begin_work(&self) {
        if let Some(embedded) = &self.embedded {
            embedded.begin_work();
        }
    }

    /// Waits for an answer. Where the cluster lives in this process, Ctrl-C ends the wait alone: what its engine does meanwhile
    /// is to be finished.
    pub(crate) async fn unless_interrupted<T>(
        &self,
        answer: impl Future<Output = T>,
    ) -> Outcome<T> {
        if !self.is_embedded() {
            return Ok(answer.await);
        }
        let mut interrupts = Interrupts::listen()?;
        tokio::select! {
            answer = answer => Ok(answer),
            () = interrupts.next() => {
                Err(Failure::GaveUp("interrupted before there was an answer".into()))
            }
        }
    }

    /// Ends the embedded member in order: what runs is finished.
    pub(crate) async fn close(self) {
        if let Some(embedded) = self.embedded {
            embedded.close().await;
        }
    }
}
