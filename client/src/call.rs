//! Failover and retries: endpoint order, per-attempt timeouts and the overall deadline.
//!
//! This module is independent of the individual RPCs.

use std::{
    any::Any,
    collections::{HashMap, VecDeque},
    future::Future,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use anneal_proto::v1::{self, cluster_client::ClusterClient};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, transport::ClientTlsConfig};

use crate::{
    crash::{self, CrashGuard},
    endpoint::{self, Connection, EndpointError, Headers},
    error::{Attempt, AttemptError, Attempts, Error, classify_status},
    name::RequestId,
};

/// Timeout for the first attempt on an endpoint. Applies only if the client has other endpoints to
/// try.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of times the attempt timeout doubles. The timeout grows with each round over all
/// endpoints, in case the members are slow rather than down.
const MAX_TIMEOUT_DOUBLINGS: u32 = 3;

/// Initial delay between two rounds over all endpoints. Short, because a leader election takes only
/// a second or two.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum delay between two passes over all endpoints. Kept short, so that the client reconnects
/// soon after an outage ends.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// How long a submission is resent to a cluster that is busy with other submissions. The plans of a
/// whole repository can take minutes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Maximum delay before such a submission is resent, which repeats its upload.
const BUSY_DELAY: Duration = Duration::from_secs(4);

/// Maximum number of redirects to the leader that the client follows during a single pass over its
/// endpoints.
const MAX_REDIRECTS_PER_ROUND: u32 = 3;

/// Maximum number of slow attempts of a call that end with a change of leader, and do not count
/// towards its deadline. A rolling restart changes the leader once for each voter.
const MAX_SLOW_REDIRECTS: u32 = 8;

/// A response with its type erased, so that the retry loop is compiled once instead of once per RPC.
type AnyResponse = Box<dyn Any + Send>;
type SendRequest<'a> = dyn Fn(Connection) -> BoxFuture<'a, Result<AnyResponse, Status>> + Sync + 'a;

/// Specifies whether the client limits its wait for a member's response to a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ResponseTimeout<'a> {
    /// The member should respond immediately, so the attempt fails if the response takes longer
    /// than the per-endpoint timeout.
    Bounded,
    /// Wait for the response without a time limit. To skip dead members, the client first sends a
    /// health check, which does have a timeout.
    Unbounded,
    /// Like `Unbounded`, for requests that submit a template. The `CrashGuard` stops the retries if
    /// the request may have crashed a member.
    Guarded(&'a CrashGuard),
}

/// Whether a request has side effects. This matters if the response is lost, because the cluster
/// may have applied the request anyway.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SideEffect<'a> {
    /// The request is read-only or idempotent, so a lost response needs no special handling.
    None,
    /// The mutation with this request id may have been committed.
    Mutation(&'a RequestId),
}

/// Sends requests to the cluster with failover, preferring the endpoint that responded last.
#[derive(Debug)]
pub(crate) struct Caller {
    addresses: Vec<String>,
    channels: Mutex<HashMap<String, Connection>>,
    preferred_endpoint: Mutex<Option<String>>,
    tls: Option<ClientTlsConfig>,
    headers: Headers,
    call_deadline: Duration,
}

impl Caller {
    pub(crate) fn new(
        addresses: Vec<String>,
        tls: Option<ClientTlsConfig>,
        headers: Headers,
        call_deadline: Duration,
    ) -> Result<Self, EndpointError> {
        let mut channels = HashMap::new();
        for address in &addresses {
            let connection = endpoint::connect_lazy(address, tls.as_ref(), &headers)?;
            channels.insert(address.clone(), connection);
        }
        Ok(Self {
            addresses,
            channels: Mutex::new(channels),
            preferred_endpoint: Mutex::new(None),
            tls,
            headers,
            call_deadline,
        })
    }

    /// Returns a known endpoint that is reached over a network without TLS.
    pub(crate) fn exposed_endpoint(&self) -> Option<String> {
        let channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let mut addresses = channels.keys().filter(|_| self.tls.is_none());
        addresses.find(|it| !endpoint::is_loopback(it)).cloned()
    }

    /// Calls `send` on one endpoint after another, until a member returns a final response or the
    /// deadline passes.
    ///
    /// With `ResponseTimeout::Bounded`, the deadline covers the whole call. Otherwise, time spent
    /// waiting for a member's response does not count. This leaves time to try another member if
    /// the first member dies near the end of a slow request.
    pub(crate) async fn call<T, F>(
        &self,
        response_timeout: ResponseTimeout<'_>,
        effect: SideEffect<'_>,
        send: impl Fn(Connection) -> F + Sync,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send,
    {
        let send = |connection| -> BoxFuture<'_, Result<AnyResponse, Status>> {
            let response = send(connection);
            Box::pin(async move { Ok(Box::new(response.await?) as AnyResponse) })
        };
        let response = self.retry(response_timeout, effect, &send).await?;
        Ok(*response.downcast().expect("`send` returns a `T`"))
    }

    async fn retry(
        &self,
        response_timeout: ResponseTimeout<'_>,
        effect: SideEffect<'_>,
        send: &SendRequest<'_>,
    ) -> Result<AnyResponse, Error> {
        let first_started = Instant::now();
        let mut deadline = first_started + self.call_deadline;
        let mut attempts = Attempts::default();
        let mut maybe_applied = false;
        let mut slow_redirects = MAX_SLOW_REDIRECTS;
        let mut round = 0;
        loop {
            let mut redirects = MAX_REDIRECTS_PER_ROUND;
            let mut order = self.endpoint_order();
            while let Some(address) = order.pop_front() {
                let time_limit = self.attempt_timeout(round, deadline);
                let started = Instant::now();
                match self
                    .attempt(&address, response_timeout, time_limit, send)
                    .await
                {
                    Ok(value) => {
                        self.set_preferred_endpoint(address);
                        return Ok(value);
                    }
                    // Another user may have taken the port of a member that is down. The other
                    // members can still serve the call, or tell the outcome of an earlier attempt.
                    Err(AttemptError::Final(Error::Endpoints(error)))
                        if self.addresses.len() > 1 || maybe_applied =>
                    {
                        attempts.record(&address, error.to_string(), false);
                    }
                    Err(AttemptError::Final(error)) => {
                        // A member refuses an argument without the log, where an earlier attempt
                        // may still be waiting for its commit.
                        let is_inconclusive = maybe_applied
                            && matches!(effect, SideEffect::Mutation(_))
                            && error
                                .refusal()
                                .is_some_and(|it| it.reason == "invalid_argument");
                        if is_inconclusive {
                            attempts.record(&address, error.to_string(), false);
                            return Err(exhausted_error(effect, true, attempts));
                        }
                        self.set_preferred_endpoint(address);
                        return Err(error);
                    }
                    Err(AttemptError::Retryable {
                        reason,
                        maybe_applied: attempt_maybe_applied,
                        leader,
                        is_timeout,
                        is_busy,
                        is_deposed,
                    }) => {
                        tracing::debug!(endpoint = %address, why = %reason, "endpoint failed, trying the next one");
                        maybe_applied |= attempt_maybe_applied;
                        if matches!(response_timeout, ResponseTimeout::Guarded(guard) if guard.has_tripped())
                        {
                            let last = self.explain_loss(&address, &reason).await;
                            return Err(exhausted_error(
                                effect,
                                maybe_applied,
                                Attempts(vec![last]),
                            ));
                        }
                        if is_busy
                            && matches!(response_timeout, ResponseTimeout::Guarded(_))
                            && first_started.elapsed() < BUSY_TIMEOUT
                        {
                            sleep(BUSY_DELAY.mul_f64(rand::random_range(0.5..=1.0))).await;
                            deadline += started.elapsed();
                        }
                        // A member that loses its leadership during a long plan has committed
                        // nothing, and the new leader needs time for the request too.
                        let is_slow_redirect = is_deposed
                            && slow_redirects > 0
                            && started.elapsed() >= self.call_deadline / 4;
                        slow_redirects -= u32::from(is_slow_redirect);
                        if (attempt_maybe_applied || is_slow_redirect)
                            && !matches!(response_timeout, ResponseTimeout::Bounded)
                        {
                            deadline += started.elapsed();
                        }
                        attempts.record(&address, reason, is_timeout);
                        if let Some(leader) = leader.filter(|leader| *leader != address)
                            && redirects > 0
                        {
                            redirects -= 1;
                            order.retain(|other| *other != leader);
                            order.push_front(leader);
                        }
                    }
                }
                if Instant::now() >= deadline {
                    break;
                }
            }
            let pause = backoff(round);
            if Instant::now() + pause >= deadline {
                return Err(exhausted_error(effect, maybe_applied, attempts));
            }
            sleep(pause).await;
            round += 1;
        }
    }

    async fn attempt(
        &self,
        address: &str,
        response_timeout: ResponseTimeout<'_>,
        time_limit: Duration,
        send: &SendRequest<'_>,
    ) -> Result<AnyResponse, AttemptError> {
        let channel = self
            .channel(address)
            .map_err(|error| invalid_endpoint(error.to_string()))?;
        let response = match response_timeout {
            ResponseTimeout::Bounded => timeout(time_limit, send(channel))
                .await
                .map_err(|_| timed_out(time_limit, true))?,
            ResponseTimeout::Unbounded | ResponseTimeout::Guarded(_) => {
                let member = timeout(time_limit, check_health(channel.clone()))
                    .await
                    .map_err(|_| timed_out(time_limit, false))?
                    .map_err(|status| classify_status(&status))?;
                match response_timeout {
                    ResponseTimeout::Guarded(guard) => guard.attempt(send(channel), &member).await,
                    _ => send(channel).await,
                }
            }
        };
        response.map_err(|status| classify_status(&status))
    }

    /// Describes the loss of a submission's connection, which a member also closes when the
    /// caller's credentials are revoked or expire.
    async fn explain_loss(&self, address: &str, reason: &str) -> Attempt {
        // The cached channel may not have noticed the loss yet, and would then send the check over
        // the closed connection.
        if let Ok(channel) = endpoint::connect_lazy(address, self.tls.as_ref(), &self.headers)
            && let Ok(Err(status)) = timeout(ATTEMPT_TIMEOUT, check_health(channel)).await
            && status.code() == Code::Unauthenticated
        {
            return Attempt {
                endpoint: address.to_owned(),
                why: format!("the member closed the connection: {}", status.message()),
            };
        }
        crash::last_attempt(address, reason)
    }

    /// Returns how long to wait for a single endpoint.
    ///
    /// A sole endpoint gets all the time until `deadline`. With several endpoints, the wait is
    /// shorter, to leave time for the others. That shorter limit doubles with each pass (`round`)
    /// over the endpoints, up to a maximum.
    fn attempt_timeout(&self, round: u32, deadline: Instant) -> Duration {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if self.addresses.len() == 1 {
            return remaining;
        }
        remaining.min(ATTEMPT_TIMEOUT * 2_u32.pow(round.min(MAX_TIMEOUT_DOUBLINGS)))
    }

    /// Returns the endpoints in the order to try: the last responsive endpoint, then the rest in
    /// configured order.
    fn endpoint_order(&self) -> VecDeque<String> {
        let preferred = self
            .preferred_endpoint
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut order: VecDeque<String> = preferred.iter().cloned().collect();
        for address in &self.addresses {
            if Some(address) != preferred.as_ref() {
                order.push_back(address.clone());
            }
        }
        order
    }

    fn set_preferred_endpoint(&self, address: String) {
        *self
            .preferred_endpoint
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Stops preferring the last responsive endpoint. Called when a stream from that endpoint
    /// breaks or stalls.
    pub(crate) fn clear_preferred_endpoint(&self) {
        *self
            .preferred_endpoint
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the channels to all endpoints, including the leaders that members redirected to.
    pub(crate) fn channels(&self) -> Vec<Connection> {
        let channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.values().cloned().collect()
    }

    fn channel(&self, address: &str) -> Result<Connection, EndpointError> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let channel = endpoint::connect_lazy(address, self.tls.as_ref(), &self.headers)?;
        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }
}

/// Checks that the endpoint is a responsive cluster member. The check fails or hangs if the member
/// is down, is frozen or has not joined a cluster yet.
async fn check_health(channel: Connection) -> Result<v1::ClusterStatus, Status> {
    let request = v1::MembersRequest { local: true };
    let status = ClusterClient::new(channel).status(request).await?;
    Ok(status.into_inner())
}

fn timed_out(time_limit: Duration, maybe_applied: bool) -> AttemptError {
    AttemptError::Retryable {
        reason: format!("no response within {:.1} s", time_limit.as_secs_f64()),
        maybe_applied,
        leader: None,
        is_timeout: true,
        is_busy: false,
        is_deposed: false,
    }
}

fn invalid_endpoint(reason: String) -> AttemptError {
    AttemptError::Retryable {
        reason,
        maybe_applied: false,
        leader: None,
        is_timeout: false,
        is_busy: false,
        is_deposed: false,
    }
}

fn exhausted_error(effect: SideEffect<'_>, maybe_applied: bool, attempts: Attempts) -> Error {
    match effect {
        SideEffect::Mutation(request_id) if maybe_applied => Error::OutcomeUnknown {
            request_id: request_id.clone(),
            attempts: attempts.0,
        },
        _ => Error::Unavailable(attempts.0),
    }
}

/// Returns an exponential backoff with 50% jitter, so that clients that lost the same member do not
/// all retry at once.
pub(crate) fn backoff(round: u32) -> Duration {
    let full = INITIAL_BACKOFF
        .saturating_mul(2_u32.saturating_pow(round))
        .min(MAX_BACKOFF);
    full.mul_f64(rand::random_range(0.5..=1.0))
}
