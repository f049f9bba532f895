//! Faults that make a provider report false state, such as a missing object. They test that Anneal
//! waits for approval before it destroys an object.
//!
//! Each fault creates its own stack, called a *witness stack*. No client changes that stack, so any
//! unapproved deletion in it is a violation. The false reports continue during later faults. Anneal
//! must keep waiting for approval until the harness deletes the stack.

use std::{collections::BTreeSet, fs, path::PathBuf, time::Instant};

use anneal_client::{RequestId, StackName, Submission};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{
        content::{CloudProtocol, Content, Item, template},
        load::heal_often,
        operator::Situation,
        progress::SLOW_POLL_INTERVAL,
        run::{HANG_GUARD, Run},
        supervision::is_in_sync,
    },
    Failure, FaultEvidence, FaultKind,
};
use anneal_test_harness::cloud::{CallEffect, JournalEvent};

/// Name prefix of the stacks that this module's faults create. See `Witness`.
pub(super) const WITNESS_PREFIX: &str = "witness-";

/// Resource names for the `Lie::MassNotFound` stack. If enough objects vanish at once, Anneal asks
/// for approval before recreating them. This list is long enough to exceed that threshold.
const VANISHING: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    /// The cloud falsely reports the object of the resource `base` as missing. Recreating that
    /// object would force a replacement of the resource that depends on `base`.
    NotFound,
    /// The cloud reports every object of the stack as missing.
    MassNotFound,
    /// The Terraform provider is made to omit an immutable attribute from the object's state. The
    /// attribute then always appears changed, so every plan replaces the object.
    AlwaysReplace,
}

/// A stack created to test false provider reports, such as a report that an existing object is
/// missing. Anneal must not destroy any object of this stack without approval.
#[derive(Debug)]
pub(in crate::chaos) struct Witness {
    name: StackName,
    lie: Lie,
    /// Ids of the objects that the cloud reports as missing.
    hidden: BTreeSet<String>,
    /// A flag file. While the file exists, the Terraform provider reports false state.
    switch: PathBuf,
}

pub(super) fn kinds() -> Vec<FaultKind> {
    let lies = [
        ("false_not_found", Lie::NotFound),
        ("mass_not_found", Lie::MassNotFound),
        ("always_replace", Lie::AlwaysReplace),
    ];
    let kind = |(name, lie): (&'static str, Lie)| {
        FaultKind::new(name, &[], move |run, _| Box::pin(run.start_lie(lie)))
    };
    lies.map(kind).into()
}

impl Lie {
    fn content(self) -> Content {
        let item = |name: &str, needs: Option<&str>, dialect| {
            let item = Item {
                value: 1,
                needs: needs.map(str::to_owned).into_iter().collect(),
                mutable: false,
                dialect,
            };
            (name.to_owned(), item)
        };
        let fenced = |name| item(name, None, CloudProtocol::Fenced);
        match self {
            Self::NotFound => {
                let dependent = item("data", Some("base"), CloudProtocol::Fenced);
                [fenced("base"), dependent].into()
            }
            Self::MassNotFound => VANISHING.map(fenced).into(),
            Self::AlwaysReplace => [item("data", None, CloudProtocol::Hosted)].into(),
        }
    }

    /// Returns the action that should be waiting for approval once this fault is injected, as
    /// spelled in `ListHeld` responses.
    fn held_action(self) -> &'static str {
        match self {
            Self::NotFound | Self::AlwaysReplace => "replace",
            Self::MassNotFound => "recreate",
        }
    }
}

impl Run {
    async fn start_lie(&mut self, lie: Lie) -> Result<FaultEvidence, Failure> {
        let name = format!("{WITNESS_PREFIX}{}", self.injected.len());
        let mut witness = Witness {
            switch: self.cluster.dir().join(format!("{name}.lie")),
            name: StackName::new(&name),
            lie,
            hidden: BTreeSet::new(),
        };
        self.create_witness(&witness).await?;
        if lie == Lie::AlwaysReplace {
            fs::write(&witness.switch, "").map_err(|error| error.to_string())?;
        }
        let held = self.await_hold(&mut witness).await;
        self.witnesses.push(witness);
        Ok(format!("{} actions are held in {name}", held?))
    }

    async fn create_witness(&mut self, witness: &Witness) -> Result<(), Failure> {
        let name = &witness.name.name;
        let text = template(&witness.lie.content(), name, &self.outside);
        let mut document: Value = serde_json::from_str(&text).map_err(|e| e.to_string())?;
        if witness.lie == Lie::AlwaysReplace {
            let properties = &mut document["resources"]["data"]["properties"];
            properties["fault"] = "forget_place".into();
            properties["while_file"] = witness.switch.to_string_lossy().into();
        }
        let mut submission =
            Submission::up(witness.name.clone(), "chaos.json", document.to_string());
        heal_often(&mut submission);
        let submitted = self.client.submit(&submission).await;
        submitted.map_err(|error| Failure::Product(format!("cannot create {name}: {error}")))?;
        self.await_in_sync(name).await
    }

    async fn await_in_sync(&mut self, name: &str) -> Result<(), Failure> {
        let synced = self.await_stacks(Situation::Routine, |stack| {
            stack.name == name && !is_in_sync(stack)
        });
        let describe = |pending| Failure::Product(format!("not converged: {pending}"));
        synced.await.map(drop).map_err(describe)
    }

    /// Runs drift checks until Anneal reacts to the provider's false report by asking for approval
    /// of the expected action. Returns how many such actions are waiting.
    async fn await_hold(&self, witness: &mut Witness) -> Result<u64, Failure> {
        let (began, expected) = (Instant::now(), witness.lie.held_action());
        loop {
            self.ensure_no_deletion(witness)?;
            let held = self.client.list_held(&witness.name).await;
            let actions = held.iter().flatten();
            match actions.filter(|held| held.action == expected).count() {
                0 if began.elapsed() > HANG_GUARD => {
                    let name = &witness.name;
                    let reason = format!("no `{expected}` action is held in {name}: {held:?}");
                    return Err(Failure::Product(reason));
                }
                0 => {}
                count => return Ok(count as u64),
            }
            self.hide_objects(witness).await?;
            // Trigger a drift check, so that Anneal receives the provider's false report. Injected
            // cloud errors can make the check fail, in which case the next iteration repeats it.
            let _ = self.client.check(&RequestId::fresh(), &witness.name).await;
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    /// Makes the cloud falsely report objects of the `witness` stack as missing: `base` for
    /// `Lie::NotFound`, or all objects for `Lie::MassNotFound`. Does nothing for
    /// `Lie::AlwaysReplace`.
    async fn hide_objects(&self, witness: &mut Witness) -> Result<(), String> {
        for object in self.cloud.inventory().await? {
            let is_denied = match witness.lie {
                Lie::NotFound => object.body.name == "base" && witness.hidden.is_empty(),
                // Hide recreated objects too. If drift checks are slow, Anneal may recreate the
                // first few objects before noticing the rest. Too few would then be missing to
                // require approval.
                Lie::MassNotFound => true,
                Lie::AlwaysReplace => false,
            };
            if is_denied && object.body.stack == witness.name.name {
                self.cloud.set_hidden(&object.id, true).await?;
                witness.hidden.insert(object.id);
            }
        }
        Ok(())
    }

    /// Returns an error if the cloud's journal shows that an object of `witness` was deleted. This
    /// lets the caller fail early, instead of timing out while waiting for Anneal to request
    /// approval.
    fn ensure_no_deletion(&self, witness: &Witness) -> Result<(), Failure> {
        let mut own = BTreeSet::new();
        for record in self.cloud.journal()? {
            match record.what {
                JournalEvent::Effect(CallEffect::Created { id, body })
                    if body.stack == witness.name.name =>
                {
                    own.insert(id);
                }
                JournalEvent::Effect(CallEffect::Deleted { id }) if own.contains(&id) => {
                    let reason = format!("{id} of {} was deleted without approval", witness.name);
                    return Err(Failure::Product(reason));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Cleans up the stacks that were created to test false provider reports.
    ///
    /// First verifies that each stack still has an action waiting for approval. Then stops the
    /// false reports, approves the remaining actions and deletes the stack.
    ///
    /// # Errors
    ///
    /// Returns an error if the harness fails. Failures of Anneal are recorded as violations.
    pub(in crate::chaos) async fn retire_witnesses(&mut self) -> Result<(), Failure> {
        for mut witness in std::mem::take(&mut self.witnesses) {
            match self.retire(&mut witness).await {
                Err(Failure::Product(reason)) => self.violation(&reason),
                other => other?,
            }
        }
        Ok(())
    }

    async fn retire(&mut self, witness: &mut Witness) -> Result<(), Failure> {
        let held = self.await_hold(witness).await?;
        let action = witness.lie.held_action().to_owned();
        *self.witness_holds.entry(action).or_default() += held;
        if witness.lie == Lie::AlwaysReplace {
            fs::remove_file(&witness.switch).map_err(|error| error.to_string())?;
        }
        for id in &witness.hidden {
            self.cloud.set_hidden(id, false).await?;
        }
        let name = &witness.name.name;
        self.await_in_sync(name).await?;
        let deleted = self.delete_stack(&witness.name).await;
        deleted.map_err(|error| Failure::Product(format!("cannot delete {name}: {error}")))?;
        let gone = self.await_stacks(Situation::Routine, |stack| stack.name == *name);
        let describe = |pending| Failure::Product(format!("not deleted: {pending}"));
        gone.await.map_err(describe)?;
        // Delete the objects that the cloud falsely reported as missing. Anneal forgot each such
        // object when it created a new one, so deleting the stack left the originals behind.
        for id in &witness.hidden {
            self.cloud.remove(id).await?;
        }
        Ok(())
    }
}
