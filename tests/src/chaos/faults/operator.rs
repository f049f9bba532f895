//! What operators do to members while everything works on, by the commands that the pages name: a lost machine is replaced, one is
//! taken out of service, and the cluster grows and shrinks.

use std::time::{Duration, Instant};

use anneal_client::v1;
use tokio::time::sleep;

use super::{
    super::run::{HANG_GUARD, LOOK_EVERY, Run},
    Failure, Kind, Need, Seen,
};
use crate::Answer;

/// The word by which a run of one member finds what makes three of it.
pub(in crate::chaos) const GROW_AND_SHRINK: &str = "grow_and_shrink";

/// Voters of a cluster that began with one.
pub(in crate::chaos) const GROWN: usize = 3;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        // A voter's machine is lost. A new member joins, and one command puts it in the place of the old one.
        Kind::new("replace_member", &[Need::Level], |run, _| {
            Box::pin(run.replace_member())
        }),
        // An engine gets nothing new, comes to rest, and is put back into service.
        Kind::new("drain", &[Need::Level], |run, hold| {
            Box::pin(run.drain_for(hold))
        }),
        // Two more members join and vote, and are removed again. Of one member there are three first, which stay.
        Kind::new(GROW_AND_SHRINK, &[], |run, hold| {
            Box::pin(run.grow_and_shrink(hold))
        }),
    ]
}

impl Run {
    /// Runs a command as an operator does who tries again when it fails: every one of these can be repeated.
    pub(in crate::chaos) async fn command(&self, words: &[&str]) -> Result<String, Failure> {
        let began = Instant::now();
        loop {
            let Answer { code, out, err } = self.command_once(words).await?;
            if code == 0 {
                return Ok(out);
            }
            if began.elapsed() > HANG_GUARD {
                let words = words.join(" ");
                return Err(Failure::Product(format!(
                    "`anneal {words}` ended with {code}, again and again: {out}{err}"
                )));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Runs a command once, whatever becomes of it. The load goes on meanwhile.
    pub(in crate::chaos) async fn command_once(&self, words: &[&str]) -> Result<Answer, Failure> {
        let anneal = self.cluster.anneal();
        let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
        let ended = tokio::task::spawn_blocking(move || {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            anneal.run(&words)
        });
        Ok(ended.await.map_err(|e| format!("a command: {e}"))?)
    }

    async fn replace_member(&mut self) -> Result<Seen, Failure> {
        let chosen = self.any_member_that_votes();
        let old = self.known(chosen).await?.id;
        self.kill_now(chosen)?;
        self.cluster.start_anew(chosen);
        self.grant_load();
        let within = format!("{}s", HANG_GUARD.as_secs());
        let id = old.to_string();
        let mut replace = vec!["cluster", "replace", &id, "--within", &within];
        let new;
        if self.settings.learners > 0 {
            // Else a learner that was there before may be taken for the new member.
            new = self.joined_after(old, chosen).await?.to_string();
            replace.extend(["--by", &new]);
        }
        let Answer { code, out, err } = self.command_once(&replace).await?;
        let members = self.client.members(false).await;
        let members = members.map_err(|error| Failure::Product(error.to_string()))?;
        let is_there = members.members.iter().any(|member| member.id == old);
        match (code, is_there) {
            (0, false) => Ok(format!("member {old} was lost; {}", out.trim())),
            _ => Err(Failure::Product(format!(
                "`cluster replace {old}` ended with {code}: {out}{err}; there are {:?}",
                members.members
            ))),
        }
    }

    /// Waits until a new member has joined at that position, whose address the old one still has too.
    async fn joined_after(&self, old: u64, position: usize) -> Result<u64, Failure> {
        let address = self.cluster.members[position].address();
        let began = Instant::now();
        loop {
            let members = self.client.members(false).await;
            let members = members.map(|reply| reply.members).unwrap_or_default();
            let is_new = |one: &&v1::Member| one.address == address && one.id != old;
            if let Some(new) = members.iter().find(is_new) {
                return Ok(new.id);
            }
            if began.elapsed() > HANG_GUARD {
                let why = format!("nobody has joined at {address}: {members:?}");
                return Err(Failure::Product(why));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn drain_for(&mut self, hold: Duration) -> Result<Seen, Failure> {
        let chosen = self.any_member();
        let member = self.known(chosen).await?.id;
        let id = member.to_string();
        self.command(&["cluster", "drain", &id, "--wait=60s"])
            .await?;
        let began = Instant::now();
        while began.elapsed() < hold && !self.stop.is_told() {
            self.grant_load();
            if let Some(engine) = self.engine_of(member).await
                && engine.in_flight > 0
            {
                let why = format!("member {member} is out of service, and acts: {engine:?}");
                return Err(Failure::Product(why));
            }
            sleep(LOOK_EVERY).await;
        }
        self.command(&["cluster", "undrain", &id]).await?;
        let began = Instant::now();
        while self
            .engine_of(member)
            .await
            .is_none_or(|one| one.in_flight == 0)
        {
            self.grant_load();
            if self.stop.is_told() {
                return Ok(format!("member {member} rested"));
            }
            if began.elapsed() > HANG_GUARD {
                let why = format!("member {member} is back in service, and gets nothing to do");
                return Err(Failure::Product(why));
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(format!("member {member} rested, and acts again"))
    }

    async fn engine_of(&self, member: u64) -> Option<v1::Engine> {
        let engines = self.client.engines(false).await.ok()?;
        engines.into_iter().find(|one| one.member_id == member)
    }

    async fn grow_and_shrink(&mut self, hold: Duration) -> Result<Seen, Failure> {
        let began_with = self.settings.members;
        if began_with < GROWN {
            self.join(GROWN - began_with).await?;
            self.settings.members = GROWN;
            self.client = self.client_of_all()?;
            self.whole().await;
        }
        let stay = self.cluster.members.len();
        let changed = async {
            let joined = self.join(2).await?;
            self.hold(hold).await;
            for member in &joined {
                self.remove(*member).await?;
            }
            Ok(joined)
        };
        let changed: Result<_, Failure> = changed.await;
        while self.cluster.members.len() > stay {
            self.cluster.discard(self.cluster.members.len() - 1);
        }
        let joined = changed?;
        let voters = self.settings.members;
        Ok(format!(
            "{began_with} voters became {}, and {voters}: {joined:?} joined and were removed",
            voters + joined.len()
        ))
    }

    /// So many new members join at once; their ids, once they vote.
    async fn join(&mut self, count: usize) -> Result<Vec<u64>, Failure> {
        let flags = self.settings.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let first = self.cluster.members.len();
        for _ in 0..count {
            self.cluster.add(&flags);
        }
        let mut joined = Vec::new();
        for position in first..first + count {
            let member = self.known(position).await?.id;
            self.becomes(member, "voter").await?;
            joined.push(member);
        }
        Ok(joined)
    }
}
