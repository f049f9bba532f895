//! Reads and changes registers, and changes their holders.
//!
//! Every operation collects promises from a quorum of the holders, changes the newest copy among
//! the responses, and writes the result back to a quorum. No operation on a value waits for more
//! members than necessary, so a dead or frozen voter causes no delay.

use std::sync::Arc;
use std::time::Duration;

use anneal_proto::peer::v1::{
    MemoryAcceptRequest, MemoryBallot, MemoryCopy, MemoryGroup, MemoryHolder, MemoryPromiseRequest,
    MemoryResponse,
};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::acceptor::{Acceptor, Message, version};
use super::group::{Survey, consists_of, is_quorum};
use super::network::{Members, Network};

/// How long a member may take to respond. Generous, because a quorum ends the wait earlier.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to respond to a probe. A later probe corrects a wrong result.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an operation on a value is retried. Long enough for a member to restart.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// How long a change of the holders may take. Delays the shutdown of a member.
const REGROUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The first and the largest upper bound of the random delay between attempts. The delay separates
/// competing proposers.
const RETRY_BACKOFF: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(500)];

/// The reason why the values of a run cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryError {
    /// No member has a copy.
    NotShared,
    /// A majority of the processes that held the values have ended.
    Lost,
    /// Too few members respond at the moment.
    Unavailable,
}

pub(super) struct Proposer {
    acceptor: Arc<Acceptor>,
    network: Arc<dyn Network>,
}

/// The responses to the first phase of an operation.
struct Promises {
    ballot: MemoryBallot,
    members: Members,
    granted: Vec<MemoryHolder>,
    newest: Option<MemoryCopy>,
}

impl Members {
    fn is_majority(&self, responders: &[MemoryHolder]) -> bool {
        let has_responded = |voter: &&MemoryHolder| includes(responders, voter.member_id);
        2 * self.voters.iter().filter(has_responded).count() > self.voters.len()
    }
}

fn includes(holders: &[MemoryHolder], member_id: u64) -> bool {
    holders.iter().any(|it| it.member_id == member_id)
}

impl Promises {
    /// Returns whether `newest` contains every value that was ever returned to a caller.
    fn is_complete(&self) -> bool {
        let newest = self.newest.as_ref();
        newest.is_some_and(|copy| is_quorum(&copy.groups, |it| self.granted.contains(it)))
    }

    /// Returns the newest copy, ready to be written with this ballot.
    fn current(&self) -> Result<MemoryCopy, MemoryError> {
        let may_respond = |holder: &MemoryHolder| {
            let is_member = self.members.all.contains(&holder.member_id);
            self.granted.contains(holder)
                || (is_member && !includes(&self.granted, holder.member_id))
        };
        match &self.newest {
            Some(copy) if self.is_complete() => Ok(MemoryCopy {
                ballot: Some(self.ballot),
                step: 0,
                ..copy.clone()
            }),
            _ if !self.members.is_majority(&self.granted) => Err(MemoryError::Unavailable),
            Some(copy) if is_quorum(&copy.groups, may_respond) => Err(MemoryError::Unavailable),
            Some(_) => Err(MemoryError::Lost),
            None => Err(MemoryError::NotShared),
        }
    }

    /// Returns a copy whose holders are the current processes of the voters.
    fn first_copy(&self, (namespace, stack): (&str, &str)) -> MemoryCopy {
        let voters = &self.members.voters;
        let present = (self.granted.iter()).filter(|it| includes(voters, it.member_id));
        let silent = (voters.iter()).filter(|it| !includes(&self.granted, it.member_id));
        let holders = present.chain(silent).copied().collect();
        MemoryCopy {
            ballot: Some(self.ballot),
            groups: vec![MemoryGroup { holders }],
            namespace: namespace.to_owned(),
            stack: stack.to_owned(),
            step: 0,
            values: self.newest.clone().unwrap_or_default().values,
        }
    }
}

impl Proposer {
    pub(super) fn new(acceptor: Arc<Acceptor>, network: Arc<dyn Network>) -> Self {
        Self { acceptor, network }
    }

    /// Sets a value, and creates the register if the register is missing or unusable.
    pub(super) async fn begin(
        &self,
        run: &str,
        stack: (&str, &str),
        name: &str,
        value: Bytes,
    ) -> Result<(), MemoryError> {
        let value = &value;
        retry(|| async move {
            let is_new = |it: &Promises| it.newest.is_none() && it.members.is_majority(&it.granted);
            let promises = self.prepare(run, is_new).await?;
            let mut copy = match promises.current() {
                Ok(copy) => copy,
                Err(_) if promises.members.is_majority(&promises.granted) => {
                    promises.first_copy(stack)
                }
                Err(error) => return Err(error),
            };
            copy.values.insert(name.to_owned(), value.clone());
            let members = &promises.members;
            (self.write(run, &copy, members, |it| members.is_majority(it))).await
        })
        .await
    }

    /// Returns the value `name`. If the register has no such value, inserts `offered` first.
    pub(super) async fn get_or_insert(
        &self,
        run: &str,
        name: &str,
        offered: Option<Bytes>,
    ) -> Result<Option<Bytes>, MemoryError> {
        let offered = offered.as_ref();
        retry(|| async move {
            let promises = self.prepare(run, |_| false).await?;
            let mut copy = promises.current()?;
            if let Some(value) = offered {
                (copy.values.entry(name.to_owned())).or_insert_with(|| value.clone());
            }
            // A read writes too, because the value that was found may be on a single member.
            let members = &promises.members;
            (self.write(run, &copy, members, |it| members.is_majority(it))).await?;
            Ok(copy.values.remove(name))
        })
        .await
    }

    /// Makes the current processes of the voters the holders of this process's registers. Sends no
    /// request if they are the holders already.
    pub(super) async fn spread(&self) {
        let mut runs = self.acceptor.groups();
        if runs.is_empty() {
            return;
        }
        let voters = self.network.members().voters;
        runs.retain(|(_, groups)| !consists_of(groups, &voters));
        if runs.is_empty() {
            return;
        }
        let (survey, responders) = self.survey().await;
        runs.retain(|(_, groups)| {
            survey.successor(groups).is_some() && is_quorum(groups, |it| responders.contains(it))
        });
        join_all(runs.iter().map(|(run, _)| self.regroup(run, &survey))).await;
    }

    /// Removes this process from the holders of its registers. Returns the runs that other voters
    /// can continue.
    pub(super) async fn hand_over(&self) -> Vec<String> {
        self.acceptor.announce_stop();
        let runs = self.acceptor.groups().into_iter();
        let runs: Vec<_> = runs.map(|(run, _)| run).collect();
        if runs.is_empty() {
            return runs;
        }
        let (survey, _) = self.survey().await;
        if survey.present.is_empty() {
            return Vec::new();
        }
        join_all(runs.iter().map(|run| self.regroup(run, &survey))).await;
        runs
    }

    pub(super) async fn probe(&self, member_id: u64) -> Option<MemoryResponse> {
        if member_id == self.acceptor.holder.member_id {
            return Some(self.acceptor.handle(Message::Probe));
        }
        let response = self.network.send(member_id, Message::Probe);
        timeout(PROBE_TIMEOUT, response).await.ok()?
    }

    /// Probes all members. Also returns every process that has responded, even as a learner or
    /// while stopping.
    async fn survey(&self) -> (Survey, Vec<MemoryHolder>) {
        let members = self.network.members();
        let responses = join_all(members.all.iter().map(|id| self.probe(*id))).await;
        let (mut survey, mut responders) = (Survey::default(), Vec::new());
        for (&member_id, response) in members.all.iter().zip(responses) {
            let is_voter = includes(&members.voters, member_id);
            let Some(response) = response else {
                survey.silent.extend(is_voter.then_some(member_id));
                continue;
            };
            let process = response.process;
            let holder = MemoryHolder { member_id, process };
            responders.push(holder);
            (survey.present).extend((is_voter && !response.is_stopping).then_some(holder));
        }
        (survey, responders)
    }

    /// Changes the holders of a register to match `survey`. A failure leaves the register usable,
    /// and a later call of [`Self::spread`] on any holder tries again.
    ///
    /// The three writes keep the quorums of consecutive groups overlapping. The first write
    /// supersedes any unfinished change of an earlier ballot.
    async fn regroup(&self, run: &str, survey: &Survey) {
        let attempts = retry(|| async move {
            let promises = self.prepare(run, |_| false).await?;
            let (mut copy, members) = (promises.current()?, &promises.members);
            self.write(run, &copy, members, |_| true).await?;
            let Some(next) = survey.successor(&copy.groups) else {
                return Ok(());
            };
            copy.step += 1;
            copy.groups.push(next.clone());
            self.write(run, &copy, members, |_| true).await?;
            copy.step += 1;
            copy.groups = vec![next];
            let has_all = |stored: &[MemoryHolder]| {
                (survey.present.iter()).all(|it| includes(stored, it.member_id))
            };
            self.write(run, &copy, members, has_all).await
        });
        let _ = timeout(REGROUP_TIMEOUT, attempts).await;
    }

    /// Collects promises for a new ballot, until they are complete, `suffices` returns `true`, or
    /// no further member responds.
    async fn prepare(
        &self,
        run: &str,
        suffices: impl Fn(&Promises) -> bool,
    ) -> Result<Promises, MemoryError> {
        let mut promises = Promises {
            ballot: self.acceptor.next_ballot(),
            members: self.network.members(),
            granted: Vec::new(),
            newest: None,
        };
        let message = Message::Promise(MemoryPromiseRequest {
            run: run.to_owned(),
            ballot: Some(promises.ballot),
        });
        let mut responses = self.broadcast(&promises.members.all, message);
        while let Some((holder, response)) = responses.recv().await {
            self.check(&response)?;
            promises.granted.push(holder);
            if response.copy.as_ref().map(version) > promises.newest.as_ref().map(version) {
                promises.newest = response.copy;
            }
            if promises.is_complete() || suffices(&promises) {
                break;
            }
        }
        Ok(promises)
    }

    /// Sends `copy` to its holders and to the voters. Returns once the processes that have stored
    /// the copy are a quorum, and satisfy `suffices`.
    async fn write(
        &self,
        run: &str,
        copy: &MemoryCopy,
        members: &Members,
        suffices: impl Fn(&[MemoryHolder]) -> bool,
    ) -> Result<(), MemoryError> {
        let mut recipients = members.all.clone();
        recipients.retain(|&id| {
            includes(&members.voters, id) || copy.groups.iter().any(|it| includes(&it.holders, id))
        });
        let message = Message::Accept(MemoryAcceptRequest {
            run: run.to_owned(),
            copy: Some(copy.clone()),
        });
        let (mut responses, mut stored) = (self.broadcast(&recipients, message), Vec::new());
        while let Some((holder, response)) = responses.recv().await {
            self.check(&response)?;
            stored.push(holder);
            if is_quorum(&copy.groups, |it| stored.contains(it)) && suffices(&stored) {
                return Ok(());
            }
        }
        Err(MemoryError::Unavailable)
    }

    /// Fails the attempt if another proposer has a higher ballot.
    fn check(&self, response: &MemoryResponse) -> Result<(), MemoryError> {
        let Some(higher) = response.refused_for else {
            return Ok(());
        };
        self.acceptor.observe(higher);
        Err(MemoryError::Unavailable)
    }

    /// Sends `message` to this process and to `recipients`, and returns the stream of responses.
    /// Slow recipients still get the message after the stream is dropped.
    fn broadcast(
        &self,
        recipients: &[u64],
        message: Message,
    ) -> mpsc::Receiver<(MemoryHolder, MemoryResponse)> {
        let own = self.acceptor.holder;
        let (sender, receiver) = mpsc::channel(recipients.len() + 1);
        let _ = sender.try_send((own, self.acceptor.handle(message.clone())));
        for &member_id in recipients.iter().filter(|id| **id != own.member_id) {
            let (network, sender) = (Arc::clone(&self.network), sender.clone());
            let message = message.clone();
            tokio::spawn(async move {
                let response = timeout(REQUEST_TIMEOUT, network.send(member_id, message)).await;
                if let Ok(Some(response)) = response {
                    let process = response.process;
                    let _ = sender.try_send((MemoryHolder { member_id, process }, response));
                }
            });
        }
        receiver
    }
}

/// Repeats `attempt` while the result is [`MemoryError::Unavailable`], for up to [`RETRY_TIME`].
async fn retry<T, F>(attempt: impl Fn() -> F) -> Result<T, MemoryError>
where
    F: Future<Output = Result<T, MemoryError>>,
{
    let deadline = Instant::now() + RETRY_TIME;
    let [mut delay, max_delay] = RETRY_BACKOFF;
    loop {
        match attempt().await {
            Err(MemoryError::Unavailable) if Instant::now() < deadline => {}
            result => return result,
        }
        sleep(delay.mul_f64(rand::random())).await;
        delay = max_delay.min(2 * delay);
    }
}
