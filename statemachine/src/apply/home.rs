//! Records where a Terraform configuration runs, and which stored files make up its directory.

use crate::command::{PlannedHome, Policy};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::id::{ResourceId, StackId, Text};
use crate::outcome::Rejection;
use crate::row::{HOME_PLACEMENT, Home, TakeoverPhase};
use crate::rules::takeover::{engines_on, may_move};
use crate::state::State;
use crate::state::work::Work;

impl ApplyContext<'_> {
    /// Records the working directory of an applied plan. The plan has evaluated every path on the
    /// home, so no resource needs an earlier home any longer.
    pub(super) fn plan_home(&mut self, stack: StackId, planned: &PlannedHome) {
        let (index, path) = (self.index, path_on(self.state, &planned.host));
        let home = self.home_or_new(stack, &planned.host);
        home.path = path;
        if planned.upload.is_some() {
            (home.upload, home.version) = (planned.upload, index);
        }
        if home.origin.is_some() {
            // The stack must still return to the files that only its earlier home has.
            home.origin = home.origin.take().filter(|_| home.has_local_files);
            self.follow_home(stack, |_| true);
        }
    }

    pub(super) fn store_directory(
        &mut self,
        stack: StackId,
        host: Text,
        (previous, snapshot): (Option<Digest>, Digest),
        has_local_files: bool,
    ) -> Result<(), Rejection> {
        let home = self.find_home(stack)?;
        if home.is_some_and(|home| home.snapshot != previous) {
            return Err(Rejection::HostNotFound(host));
        }
        let index = self.index;
        let home = self.home_or_new(stack, &host);
        (home.snapshot, home.version) = (Some(snapshot), index);
        if home.host == host && home.origin.is_none() {
            home.has_local_files = has_local_files;
        }
        Ok(())
    }

    pub(super) fn move_home(
        &mut self,
        id: StackId,
        from: &Text,
        to: Text,
        staying: &[ResourceId],
    ) -> Result<(), Rejection> {
        let home = self.find_home(id)?.filter(|home| home.host == *from);
        if home.is_none() || !self.state.is_live(&to) {
            return Err(Rejection::HostNotFound(to));
        }
        if !may_move(self.state, id) {
            return Err(Rejection::HostIsLive(from.clone()));
        }
        let may_return =
            engines_on(self.state, from).any(|row| row.takeover.phase != TakeoverPhase::Released);
        for resource in staying.iter().filter(|_| may_return) {
            let found = self.state.resources.get(resource);
            if found.is_some_and(|found| found.row.stack == id) {
                self.place(*resource, from, |host| &**host == HOME_PLACEMENT);
            }
        }
        let home = self.home_or_new(id, &to);
        let returns = home.origin.take_if(|origin| *origin == to).is_some();
        if may_return && !returns {
            home.origin.get_or_insert_with(|| from.clone());
        }
        home.host = to.clone();
        if returns {
            self.follow_home(id, |_| true);
        }
        // The lists of pending work record the host of each item.
        let stack = self.state.stack(id);
        let later = stack.later.iter().map(|(_, work)| work);
        let pending = stack.ready.keys().chain(later).map(|work| match work {
            Work::Apply(resource) => *resource,
            Work::Probe(instance) | Work::Delete(instance) => {
                self.state.instance(*instance).row.resource
            }
        });
        self.enqueue_all(Vec::from_iter(pending));
        Ok(())
    }

    /// Lets the resources that have stayed on `host` follow their stacks, because `host` is gone.
    pub(super) fn untie_from(&mut self, host: &Text) {
        let stacks = self.state.stacks.iter();
        let tied = stacks.filter(|(_, stack)| {
            (stack.row.home.as_ref()).is_some_and(|home| home.origin.as_ref() == Some(host))
        });
        for id in Vec::from_iter(tied.map(|(id, _)| *id)) {
            self.home_or_new(id, host).origin = None;
            self.follow_home(id, |placed| placed == host);
        }
    }

    fn find_home(&self, id: StackId) -> Result<Option<&Home>, Rejection> {
        let name = || id.to_string().into();
        let stack = self.state.stacks.get(&id);
        let stack = stack.ok_or_else(|| Rejection::StackNotFound { name: name() })?;
        Ok(stack.row.home.as_deref())
    }

    /// Returns the stack's home for editing. A stack without a home gets one on `host`, and the
    /// resources that an earlier release pinned to a host follow that home from now on.
    fn home_or_new(&mut self, stack: StackId, host: &Text) -> &mut Home {
        if self.state.stack(stack).row.home.is_none() {
            self.follow_home(stack, |_| true);
        }
        let path = path_on(self.state, host);
        self.edit_stack(stack).home.get_or_insert_with(|| {
            Box::new(Home {
                host: host.clone(),
                path,
                upload: None,
                snapshot: None,
                version: 0,
                has_local_files: false,
                origin: None,
            })
        })
    }

    /// Places the stack's resources on its home, if `selects` accepts the host that they have now.
    fn follow_home(&mut self, stack: StackId, selects: impl Fn(&Text) -> bool) {
        let home = Text::from(HOME_PLACEMENT);
        for id in Vec::from_iter(self.state.stack(stack).names.values().copied()) {
            self.place(id, &home, |host| *host != home && selects(host));
        }
    }

    /// Changes the host of the resource's placement to `to`, if `selects` accepts the current host.
    fn place(&mut self, id: ResourceId, to: &Text, selects: impl Fn(&Text) -> bool) {
        let mut is_changed = false;
        let mut place = |policy: &mut Option<Box<Policy>>| {
            let host = policy.as_mut().and_then(|it| it.placement.host.as_mut());
            if let Some(host) = host.filter(|host| selects(host)) {
                (*host, is_changed) = (to.clone(), true);
            }
        };
        let row = &mut self.state.resource_mut(id).row;
        if let Some(desired) = &mut row.desired {
            desired.extras.edit(|extras| place(&mut extras.policy));
        }
        place(&mut row.last_policy);
        if is_changed {
            self.touch_resource(id);
            self.enqueue(id);
        }
    }
}

/// Returns the path of the host directory on `host`, or an empty string if the path is unknown.
fn path_on(state: &State, host: &Text) -> Text {
    let engines = engines_on(state, host).filter(|row| row.takeover.directory.is_some());
    let newest = engines.max_by_key(|row| row.incarnation);
    let directory = newest.and_then(|row| row.takeover.directory.as_ref());
    directory.map_or_else(|| "".into(), |directory| directory.path.clone())
}
