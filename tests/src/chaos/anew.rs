//! A new cluster takes over from one that was lost, as the page about recovery says: it is paused, everybody submits again what they
//! want, it is told to go on, and others join. Then what it has is judged, all is deleted, and the clients begin again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use anneal_client::{Error, More, Read, RequestId, ResourceName, StackName, Submission, v1};
use tokio::time::sleep;

use super::{
    content::{Content, is_sought, template},
    era::{Anew, as_found},
    evidence::Evidence,
    failure::Failure,
    finish::{Holds, lock},
    history::{Asked, Outcome},
    load::OBSERVE_MS,
    record::{Did, Recorded, now_ns, seen, values},
    run::{HANG_GUARD, LOOK_EVERY, Run},
    shared::STACKS,
    verdict::stock_of,
};
use crate::{
    cloud::{Behaviour, Object, now_us},
    judge::{acted_unasked, forgotten, is_by_provider, not_as_declared, stock},
};

/// What clients want of each stack; `None`: that there is none.
type Wishes = BTreeMap<String, Option<Content>>;

impl Run {
    /// Ends all clients; what they recorded.
    pub(super) async fn end_era(&mut self) -> Result<Evidence, Failure> {
        self.abort_load();
        self.end_load().await?;
        self.gather().await?;
        for story in self.stories.clone() {
            let broken = lock(&story).broken.clone();
            self.all_guilty("answer", broken);
        }
        let ended = std::mem::take(&mut self.evidence.ended);
        let before = std::mem::take(&mut self.evidence);
        self.evidence.ended = ended;
        Ok(before)
    }

    /// Goes on with a new cluster, whose first member has just been started on what was left.
    pub(super) async fn go_on_anew(
        &mut self,
        before: Evidence,
        mut anew: Anew,
        first: usize,
    ) -> Result<(), Failure> {
        self.await_pause().await?;
        anew.found = self.found().await?;
        let wishes = self.wishes(&before);
        self.submit_anew(&wishes).await?;
        // What can't be looked at now may be gone, and others would refer to it: whoever goes on waits until all can be.
        self.cloud.behave(&Behaviour::good()).await?;
        self.command(&["cluster", "resume", "--preview"]).await?;
        let journal = self.cloud.journal()?;
        let unasked = acted_unasked(&journal, anew.at_us, now_us());
        self.all_guilty("acted before it was told to go on", unasked);
        self.command(&["cluster", "resume"]).await?;
        for other in (0..self.cluster.members.len()).filter(|n| *n != first) {
            self.cluster.start_anew(other);
        }
        self.whole().await;
        self.say("a new cluster is whole");

        self.forget_openstack().await?;
        let late = Duration::from_millis(Behaviour::good().late_ms);
        let since = Duration::from_micros(now_us().saturating_sub(anew.at_us));
        sleep(late.saturating_sub(since)).await;
        self.check_all(Holds::AreResolved).await;
        self.judge_anew(&wishes, &anew).await?;
        self.delete_all().await?;
        self.members_agree().await;
        self.evidence.ended.push((before, anew));

        self.cloud.behave(&self.bad_days()).await?;
        self.begin_load().await?;
        self.await_progress().await;
        Ok(())
    }

    /// Does as `stack explain` asks of a person: looks into the cloud, and says whether a provider has made the object.
    pub(super) async fn resolve_holds(&mut self, stack: &v1::Stack) -> Result<(), Failure> {
        if stack.counts.is_none_or(|it| it.on_hold == 0) && !stack.stuck && stack.status != "failed"
        {
            return Ok(());
        }
        let name = StackName::within(&stack.namespace, &stack.name);
        let all = self.client.list_resources(&name, Read::default(), true);
        let all = all.all().await.map_err(|error| error.to_string())?;
        self.replace_adopted(&name, &all).await;
        let inventory = self.cloud.inventory().await?;
        // What is unwanted may be on hold too. Of all else the word of a person is refused.
        for held in all
            .iter()
            .filter(|it| matches!(&*it.phase, "on_hold" | "unwanted"))
        {
            let there = inventory.iter().find(|object| {
                let place = (&object.body.stack, &object.body.name);
                is_by_provider(&object.instance) && place == (&stack.name, &held.name)
            });
            // It is refused if that object is another instance's.
            let present = there.map(|it| format!("--present={}", it.id));
            for verdict in present.into_iter().chain(["--absent".to_owned()]) {
                let words = ["resource", "resolve", &stack.name, &held.name, &verdict];
                if self.command_once(&words).await?.code == 0 {
                    self.say(&words.join(" "));
                    break;
                }
            }
        }
        Ok(())
    }

    /// Approves the replacement of adopted objects, as their error message tells the operator to.
    ///
    /// An adopted object may need replacing before its first update, because a dependency that it
    /// references was recreated. The engine never does that without approval.
    async fn replace_adopted(&self, stack: &StackName, resources: &[v1::Resource]) {
        for resource in resources {
            if resource.reason.contains("`anneal resource mark`") {
                let name = ResourceName::new(stack.clone(), resource.name.clone());
                let (request, reason) = (RequestId::fresh(), "replacement approved");
                // A failed request is repeated by the caller's next poll.
                let marked = self.client.mark_resource(&request, &name, true, reason);
                if marked.await.is_ok() {
                    self.say(&format!("resource mark {stack} {}", resource.name));
                }
            }
        }
    }

    async fn await_pause(&self) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let status = self.client.cluster_status(false).await;
            match status {
                Ok(status) if status.leader != 0 && status.paused => return Ok(()),
                Ok(status) if status.leader != 0 => {
                    let why = format!("a cluster that begins anew is not paused: {status:?}");
                    return Err(Failure::Product(why));
                }
                other if began.elapsed() > HANG_GUARD => {
                    let why = format!("the new cluster does not answer: {other:?}");
                    return Err(Failure::Product(why));
                }
                _ => sleep(LOOK_EVERY).await,
            }
        }
    }

    /// What the cluster knows of each stack that there may be.
    async fn found(&self) -> Result<Vec<Recorded>, Failure> {
        let mut found = Vec::new();
        for stack in self.all_stacks() {
            let (name, called_ns) = (StackName::new(&stack), now_ns());
            let shown = self.client.show_stack(&name, Read::default()).await;
            let read = self.client.stack_template(&name, Read::default()).await;
            let did = match (shown, read) {
                (Ok(shown), Ok(text)) => vec![
                    Did::Shown(Some(as_found(seen(&shown)))),
                    Did::Read(Some(values(&text)?)),
                ],
                (Err(Error::NotFound(_)), Err(Error::NotFound(_))) => vec![Did::Shown(None)],
                other => {
                    let why = format!("{stack} can't be read in a new cluster: {other:?}");
                    return Err(Failure::Product(why));
                }
            };
            found.extend(did.into_iter().map(|did| Recorded {
                client: "run".to_owned(),
                stack: stack.clone(),
                called_ns,
                returned_ns: now_ns(),
                did,
            }));
        }
        Ok(found)
    }

    fn all_stacks(&self) -> Vec<String> {
        let stories = self.stories.iter().map(|story| lock(story).stack.clone());
        stories.chain(STACKS.map(str::to_owned)).collect()
    }

    /// What clients last asked for, as far as they know.
    fn wishes(&self, before: &Evidence) -> Wishes {
        let of_story = |story: &std::sync::Arc<std::sync::Mutex<super::load::Story>>| {
            let story = lock(story);
            (story.stack.clone(), story.known.likely().cloned().flatten())
        };
        let mut wishes: Wishes = self.stories.iter().map(of_story).collect();
        for stack in STACKS {
            let of_stack = before.operations.iter().filter(|one| one.stack == stack);
            let whole = of_stack.filter_map(|one| match &one.did {
                Did::Changed {
                    asked: Asked::Up(content) | Asked::Create(content),
                    outcome: Outcome::Ok { index, .. },
                    ..
                } => Some((index, content)),
                _ => None,
            });
            let last = whole.max_by_key(|(index, _)| **index);
            wishes.insert(stack.to_owned(), last.map(|(_, content)| content.clone()));
        }
        wishes
    }

    /// Everybody submits again what they want, and has it take over what is there.
    async fn submit_anew(&self, wishes: &Wishes) -> Result<(), Failure> {
        for (stack, wish) in wishes {
            let name = StackName::new(stack);
            let done = match wish {
                Some(content) => {
                    let text = template(content, stack, &self.outside);
                    let mut submission = Submission::up(name, "chaos.json", text);
                    submission.options.observe_interval_ms = Some(OBSERVE_MS);
                    let more = More {
                        adopt: true,
                        ..More::default()
                    };
                    let done = self.client.submit_with(&submission, &more).await;
                    done.map(drop)
                }
                None => self.delete(&name).await,
            };
            done.map_err(|error| {
                Failure::Product(format!("{stack} can't be submitted anew: {error}"))
            })?;
        }
        Ok(())
    }

    async fn delete(&self, name: &StackName) -> Result<(), Error> {
        let request = RequestId::fresh();
        match self.client.delete_stack(&request, name, None).await {
            Ok(_) | Err(Error::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Each wish is fulfilled, once. What the cluster before has made and this one could not know of is removed by hand.
    async fn judge_anew(&mut self, wishes: &Wishes, anew: &Anew) -> Result<(), Failure> {
        let ids = self.known_ids().await;
        let inventory = self.cloud.inventory().await?;
        let is_known = |object: &&Object| ids.contains(&object.id);
        let (known, left): (Vec<&Object>, Vec<&Object>) = inventory.iter().partition(is_known);
        let journal = self.cloud.journal()?;
        let guilty = forgotten(&left, &known, &journal, anew.beginning(), is_sought);
        self.all_guilty("exists, and no stack knows it", guilty);
        let there: BTreeSet<_> = known.iter().map(|object| object.id.clone()).collect();
        let lost = ids.difference(&there).cloned().collect();
        self.all_guilty("a stack knows it, and it does not exist", lost);
        for object in &left {
            self.cloud.remove(&object.id).await?;
        }

        let known: Vec<Object> = known.into_iter().cloned().collect();
        let (exists, wrong) = stock(&known);
        self.all_guilty("inventory", wrong);
        for (stack, wish) in wishes {
            let here = exists.get(stack).cloned().unwrap_or_default();
            let wish = wish.as_ref().map(stock_of).unwrap_or_default();
            self.all_guilty("declared", not_as_declared(stack, &here, &[wish]));
        }
        self.say(&format!(
            "{} objects are known, {} were left over",
            known.len(),
            left.len()
        ));
        Ok(())
    }

    /// The next era begins with nothing.
    async fn delete_all(&mut self) -> Result<(), Failure> {
        for stack in self.all_stacks() {
            let deleted = self.delete(&StackName::new(&stack)).await;
            deleted.map_err(|error| Failure::Product(format!("{stack}: {error}")))?;
        }
        let began = Instant::now();
        loop {
            let listed = self.client.list_stacks(None, false).all().await;
            match listed {
                Ok(stacks) if stacks.is_empty() => break,
                other if began.elapsed() > HANG_GUARD => {
                    let why = format!("not deleted after {HANG_GUARD:?}: {other:?}");
                    return Err(Failure::Product(why));
                }
                _ => sleep(LOOK_EVERY).await,
            }
        }
        let left = self.cloud.inventory().await?;
        let left = left.iter().map(|object| format!("{object:?}")).collect();
        self.all_guilty("all is deleted, and it exists", left);
        Ok(())
    }
}
