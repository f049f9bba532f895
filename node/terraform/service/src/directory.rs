//! The directory in which a configuration is planned and applied.
//!
//! An embedded member uses the user's own directory. A member of a cluster keeps two copies of the
//! uploaded files for each stack, so that a preview never alters the files of running actions:
//!
//! ```text
//! HOST_DIRECTORY/configurations/CLUSTER/NAMESPACE/STACK/
//!     plan/           rebuilt for each plan from the upload and the generated files in apply/
//!     plan-user/      the same for the plans that run as the namespace's plan user
//!     plan-ID/        the same for a plan that finds another plan running, until that plan ends
//!     previews/ID/    the files that a preview wrote, if its record has no room for them
//!     staged/UPLOAD/  the changes to apply/ of a submitted plan, until the plan is committed
//!     apply/          used by engines
//!     retained/ID/    the files that a deleted stack left in apply/, or that an upload replaced or
//!                     cleaned away
//!     manifest.json   the upload that apply/ contains, and the stack that owns apply/
//!     stored.json     the bundles of the file store that apply/ contains
//!     listing.json    the files that apply/ last had in common with the file store
//!     destroyed.json  the stack whose destroy was requested; its events decide on the removal
//!     lock            held while a plan uses plan/ or plan-user/
//!     usage.lock      held, and shared, by every plan
//! ```
//!
//! `CLUSTER` is the id that the cluster had before any restore, so that a restore changes no path.
//!
//! Expressions always see paths under `apply/`, even during a plan, because a path may be saved in
//! a resource's attributes.
//!
//! Each revision records the id of its upload. Before an action or a plan runs, the current
//! revision's upload is moved from `staged/` to `apply/` if necessary. A rejected submission
//! therefore never changes `apply/`, and a crash after the commit loses nothing.
//!
//! The directory is a cache of the file store: see [`cache`].

mod cache;
mod copies;
mod handover;
mod head;
mod layout;
mod listing;
mod outputs;
mod owner;
mod plan_copy;
mod previews;
mod reads;
mod refill;
mod space;
mod storage;
mod tokens;
mod tree;
mod upkeep;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};

use anneal_planner::{ConfigurationRequest, FileId, HOME_PLACEMENT, SubmitError, Unavailable};
use anneal_proto::v1::{self, inventory_entry::Kind};
use anneal_tf_modules::Config;
use anneal_tf_plan::{PlannedChanges, token_error};

pub use self::cache::Snapshot;
pub(crate) use self::copies::Orphans;
use self::copies::{Copies, Staged, Upload};
pub(crate) use self::head::Pin;
use self::layout::Layout;
pub(crate) use self::outputs::stored_outputs;
pub(crate) use self::previews::RecordedFile;
use self::space::Room;
use self::storage::{DeletedFiles, StackKey};
use self::tree::Entry;
pub use self::upkeep::{Cleanup, WorkingDirectories};
use crate::files::UploadView;
use crate::pin;
use crate::problems::Failure;

pub(crate) struct WorkingDirectory<'a> {
    /// The path of the root module's directory during the plan.
    pub(crate) plan_root: PathBuf,
    /// The path of the root module's directory during the apply.
    pub(crate) apply_root: String,
    /// The value of `path.cwd`.
    pub(crate) cwd: String,
    /// Identifies the working directory of the stack's current revision, if any: the host that
    /// stores the directory, and the upload that the directory contains.
    pub(crate) pin: Option<Pin>,
    /// What functions may know about the paths in and around the upload.
    pub(crate) view: Option<UploadView>,
    /// Where the actions run that need this directory: on the stack's home, or on a named host.
    pub(crate) placement: &'a str,
    room: Room,
    /// How many bytes of files a plan's record may hold.
    record_room: u64,
    /// Whether the plan must be repeated in `plan/`.
    is_rejected: Cell<bool>,
    /// The deleted files of which later plans must still look for [`Orphans`].
    deleted_sources: RefCell<DeletedFiles>,
    copies: Option<Copies<'a>>,
}

impl<'a> WorkingDirectory<'a> {
    pub(crate) fn local(configuration: &v1::Configuration) -> Result<Self, SubmitError> {
        let mut root = PathBuf::from(&configuration.local_directory);
        if !root.is_absolute() {
            let reason = "`local_directory` must be an absolute path";
            return Err(SubmitError::Argument(reason.to_owned()));
        }
        root.extend(root_module(configuration)?);
        let apply_root = root.display().to_string();
        Ok(Self {
            cwd: if configuration.cwd.is_empty() {
                apply_root.clone()
            } else {
                configuration.cwd.clone()
            },
            plan_root: root,
            apply_root,
            pin: None,
            view: None,
            placement: "",
            room: Room::default(),
            record_room: 0,
            is_rejected: Cell::default(),
            deleted_sources: RefCell::default(),
            copies: None,
        })
    }

    /// Prepares the stack's working directory from the files uploaded with `request`. If another
    /// plan is using `plan/`, prepares a temporary copy, unless this plan `waits`.
    pub(crate) fn uploaded(
        host_directory: &Path,
        request: &ConfigurationRequest<'a>,
        configuration: &'a v1::Configuration,
        waits: bool,
    ) -> Result<Self, SubmitError> {
        let Some(store) = request.store else {
            let reason = "without a cluster, a configuration needs `local_directory`";
            return Err(SubmitError::Argument(reason.to_owned()));
        };
        let root = root_module(configuration)?;
        let inventory = configuration.inventory.as_ref();
        if let Some(inventory) = inventory.filter(|inventory| !inventory.parents.is_empty()) {
            check_relative(&inventory.parents)?;
        }
        for path in request.files.keys() {
            check_relative(path)?;
            let mut parents = Path::new(path).ancestors().filter_map(Path::to_str).skip(1);
            if let Some(parent) = parents.find(|it| request.files.contains_key(*it)) {
                let reason = format!("the uploaded path {parent:?} is both a file and a directory");
                return Err(SubmitError::Argument(reason));
            }
        }
        let namespace = match request.header.namespace.as_str() {
            "" => "default",
            namespace => namespace,
        };
        let host_directory = std::path::absolute(host_directory).map_err(disk_error)?;
        let name = &request.header.name;
        let directories = WorkingDirectories::new(&host_directory, request.cluster_id);
        let storage = directories.storage(namespace, name);
        let bytes: u64 = request.files.values().map(|file| file.len() as u64).sum();
        let demand = space::Demand {
            namespace,
            storage: &storage,
            bytes,
            is_destroy: configuration.destroy,
            stored: space::stored_bytes(store, request.policy, namespace).map_err(disk_error)?,
            other_copy: if request.sandbox.is_plan_user() {
                storage::PLAN
            } else {
                storage::PLAN_USER
            },
        };
        space::make_room(&host_directory, &directories, request.policy, &demand)?;
        let room = Room::of(request.policy, demand.stored);
        // The client must be able to send the record back.
        let record_room = previews::MAX_RECORDED_BYTES.min(request.limits.text_bytes as u64 / 4);
        let layout = Layout::new(root, inventory, request.stack.map(|stack| &*stack.head));
        let upload = Upload {
            stack: StackKey {
                namespace: namespace.to_owned(),
                name: name.clone(),
                id: request.stack.map_or(0, |it| it.id),
            },
            revision: request.stack.map_or(0, |stack| stack.revision) + 1,
            outputs: (request
                .stack
                .map(|stack| outputs::of_stack(stack, &layout.root)))
            .unwrap_or_default(),
            is_clean: configuration.cleans_workdir(),
            layout,
            files: request.files,
            metadata: &configuration.file_metadata,
            directories: inventory.map(complete_directories).unwrap_or_default(),
            private_directories: inventory.map(private_directories).unwrap_or_default(),
            is_destroy: configuration.destroy,
            sandbox: request.sandbox,
            apply_sandbox: request.sandbox.for_applies(),
            executables: configuration.executables.iter().map(|it| &**it).collect(),
            store,
            waits,
        };
        let mut pin = request.stack.and_then(|it| Pin::stored(&it.head));
        let has_home = store.home.is_some();
        if let Some(pin) = pin.as_mut().filter(|_| has_home) {
            HOME_PLACEMENT.clone_into(&mut pin.host);
        }
        let local_pin = pin
            .as_ref()
            .filter(|it| has_home || it.host == request.host);
        let root = upload.layout.root.clone();
        let cwd = match configuration.cwd.strip_prefix("./") {
            None => root.clone(),
            Some("") => upload.layout.prefix.clone(),
            Some(cwd) => check_relative(cwd).map(|()| upload.layout.prefix.join(cwd))?,
        };
        let copies = Copies::prepare(storage, upload, local_pin).map_err(disk_error)?;
        let [plan_root, apply_root] = [&copies.plan, &copies.apply].map(|top| {
            let mut path = top.clone();
            path.extend(&root);
            path
        });
        let apply_root = apply_root.display().to_string();
        let depth = root.iter().count();
        Ok(Self {
            view: Some(UploadView::new(
                configuration,
                request.files,
                &apply_root,
                depth,
            )),
            plan_root,
            cwd: PathBuf::from_iter(copies.apply.iter().chain(&cwd))
                .display()
                .to_string(),
            apply_root,
            pin,
            placement: HOME_PLACEMENT,
            room,
            record_room,
            is_rejected: Cell::default(),
            deleted_sources: RefCell::default(),
            copies: Some(copies),
        })
    }

    /// Returns the paths of the two copies of the uploaded files: `plan/`, in which plans run, and
    /// `apply/`, in which actions run. Returns `None` if both run in the user's own directory.
    pub(crate) fn copies(&self) -> Option<(&str, &str)> {
        let copies = self.copies.as_ref()?;
        copies.plan.to_str().zip(copies.apply.to_str())
    }

    /// Returns whether the plan runs in a temporary copy, because another plan is using `plan/`.
    pub(crate) fn is_temporary(&self) -> bool {
        self.copies.as_ref().is_some_and(Copies::is_temporary)
    }

    /// Asks for the plan to be repeated in `plan/`, and returns the error that ends this attempt.
    pub(crate) fn reject_temporary_copy(&self) -> SubmitError {
        self.is_rejected.set(true);
        SubmitError::Internal("the plan depends on the path of its temporary directory".to_owned())
    }

    /// Returns whether [`Self::reject_temporary_copy`] was called.
    pub(crate) fn is_rejected(&self) -> bool {
        self.is_rejected.get()
    }

    /// Returns whether actions need this plan's upload, because the store has lost files that
    /// `apply/` lacks: see [`refill`].
    pub(crate) fn is_incomplete(&self) -> bool {
        self.copies.as_ref().is_some_and(|it| it.is_incomplete)
    }

    /// Returns the host on which the stack was last applied, if the files from that apply are not
    /// available to this plan.
    pub(crate) fn lost_on(&self) -> Option<&str> {
        let (pin, copies) = self.pin.as_ref().zip(self.copies.as_ref())?;
        (!copies.has_earlier_files()).then_some(&pin.host)
    }

    /// Returns whether `apply/` has another upload, or is not marked for a destroy provisioner.
    pub(crate) fn needs_destroy_upload(&self) -> bool {
        self.copies
            .as_ref()
            .is_some_and(Copies::needs_destroy_upload)
    }

    /// Returns whether the upload changes or drops a file that a running action may be reading.
    pub(crate) fn replaces_files(&self) -> bool {
        self.copies.as_ref().is_some_and(Copies::replaces_files)
    }

    /// Returns whether the upload has files that last only for its run, or `None` without an upload.
    pub(crate) fn has_temporary_files(&self) -> Option<bool> {
        self.copies.as_ref().map(Copies::has_temporary_files)
    }

    /// Returns whether the upload replaces a file that an earlier apply has modified.
    pub(crate) fn reverts_files(&self) -> bool {
        self.copies
            .as_ref()
            .is_some_and(|copies| !copies.reverted.is_empty())
    }

    /// Returns a note about the uploaded files that an earlier apply has modified.
    pub(crate) fn modified_files_note(&self) -> Option<String> {
        let Copies {
            modified, reverted, ..
        } = self.copies.as_ref()?;
        if let Some(first) = reverted.first() {
            return Some(format!(
                "an earlier apply modified {} of the uploaded files, such as {}.\nApplying any change \
                 restores this checkout's version, and moves the modified copy to retained/ in the \
                 stack's directory on the member.",
                reverted.len(),
                first.display()
            ));
        }
        let (first, count) = (modified.first()?, modified.len());
        Some(format!(
            "an earlier apply modified {count} of the uploaded files, such as {first:?}.\nThe \
             cluster uses its modified copy until you edit, touch or check out the file."
        ))
    }

    /// Returns the generated files that predate a deletion, if the plan `runs_programs` that could
    /// ship them. Otherwise, the new revision leaves the question to the next such plan.
    pub(crate) fn find_orphans(&self, runs_programs: bool) -> Option<Orphans> {
        let copies = self.copies.as_ref()?;
        let deleted = copies.deleted_files();
        let orphans = copies.find_orphans(&deleted);
        // A clean plan does not see the generated files, and may leave them in `apply/`.
        let is_open = !runs_programs && (copies.is_clean() || orphans.is_some());
        self.deleted_sources.replace(if is_open {
            deleted
        } else {
            DeletedFiles::new()
        });
        if runs_programs { orphans } else { None }
    }

    /// Returns whether the plan's providers have written to the plan's copy.
    pub(crate) fn has_written_files(&self) -> Result<bool, SubmitError> {
        let written = self.copies.as_ref().map(|it| it.plan_files().written());
        let written = written.transpose().map_err(disk_error)?;
        Ok(written.is_some_and(|entries| !entries.is_empty()))
    }

    /// Keeps the files that the preview with `seed` has written, for that preview's apply. Returns
    /// the files for the record, and a digest of all written files if the preview runs programs.
    pub(crate) fn save_preview(
        &self,
        config: &Config,
        plan: &PlannedChanges,
        seed: &[u8],
    ) -> Result<(Vec<RecordedFile>, String), SubmitError> {
        let runs_programs = pin::warn_about_programs(config, plan).is_some();
        let save = |copies: &Copies<'_>| {
            let files = copies.plan_files();
            let written = files.written()?;
            // The apply builds the same archives again.
            let archives = outputs::of_plan(plan, &copies.layout().root);
            let is_needed = written.iter().any(|(path, entry)| {
                runs_programs || (*entry != Entry::Directory && !archives.contains(path))
            });
            if !is_needed {
                return Ok(Default::default());
            }
            let recorded = files.save(&preview_id(seed), &written, self.record_room)?;
            let digest = runs_programs.then(|| files.digest(&written)).transpose()?;
            Ok((recorded, digest.unwrap_or_default()))
        };
        let saved = self.copies.as_ref().map(save).transpose();
        Ok(saved.map_err(disk_error)?.unwrap_or_default())
    }

    /// Fails if the plan's programs have written a token to a file, which a saved plan would contain.
    /// Removes such files, because the plan's copy outlasts the plan.
    pub(crate) fn check_written_files(&self) -> Result<(), Failure> {
        let Some(copies) = &self.copies else {
            return Ok(());
        };
        let files = copies.plan_files();
        let written = files.written().map_err(disk_error)?;
        let removed =
            tokens::remove_files(files.top, &written, files.sandbox).map_err(disk_error)?;
        match removed.first() {
            Some(path) => Err(token_error(&format!("the generated file {path:?}")).into()),
            None => Ok(()),
        }
    }

    /// Gives an apply the files of its preview, given the results of [`Self::save_preview`].
    /// Returns the digest of the files that the apply then has.
    pub(crate) fn restore_preview(
        &self,
        seed: &[u8],
        recorded: &[RecordedFile],
        digest: &str,
    ) -> Result<String, SubmitError> {
        let restore = |copies: &Copies<'_>| {
            let files = copies.plan_files();
            if files.restore(&preview_id(seed), recorded)? || digest.is_empty() {
                return Ok(digest.to_owned());
            }
            // The programs may have written the same files again.
            files.digest(&files.written()?)
        };
        let restored = self.copies.as_ref().map(restore).transpose();
        Ok(restored.map_err(disk_error)?.unwrap_or_default())
    }

    /// Copies the uploaded and generated files to `staged/`, and returns a `Pin` that identifies
    /// the copy. The new revision stores the `Pin`, so that its actions can find the files and move
    /// them to `apply/`. Also returns the new bundle of the file store, if there is one.
    pub(crate) fn stage(
        &self,
        plan: &PlannedChanges,
        has_actions: bool,
        has_destroy_provisioner: bool,
    ) -> Result<Option<(Pin, Option<FileId>)>, SubmitError> {
        let Some(copies) = &self.copies else {
            return Ok(None);
        };
        let outputs = outputs::of_plan(plan, &copies.layout().root);
        let deleted = self.deleted_sources.borrow().clone();
        let staged = copies.stage(
            has_actions,
            has_destroy_provisioner,
            outputs,
            deleted,
            self.room,
        );
        let Staged { upload, bundle } = staged.map_err(disk_error)?;
        let host = self.placement.to_owned();
        Ok(Some((Pin { host, upload }, bundle)))
    }

    /// Reads the files that the plan has written to the paths in `arguments`.
    pub(crate) fn planned_outputs<'b>(
        &self,
        arguments: impl Iterator<Item = &'b str>,
        files: &anneal_terraform::FileAccess,
    ) -> Result<v1::GeneratedFilesReply, SubmitError> {
        let read = |copies: &Copies<'_>| {
            outputs::planned((&copies.plan, &copies.layout().root), arguments, files)
        };
        let reply = self.copies.as_ref().map(read).transpose();
        Ok(reply.map_err(disk_error)?.unwrap_or_default())
    }

    /// Records the root module's place in the working directory in the new revision's `head`.
    pub(crate) fn store_layout(&self, head: &mut String) {
        if let Some(copies) = &self.copies {
            copies.layout().store(head);
        }
    }

    /// Records that a destroy was requested, so that the directory is considered for removal once
    /// the stack is deleted.
    pub(crate) fn mark_destroyed(&self) -> Result<(), SubmitError> {
        let marked = self.copies.as_ref().map_or(Ok(()), Copies::mark_destroyed);
        marked.map_err(disk_error)
    }
}

fn preview_id(seed: &[u8]) -> String {
    blake3::hash(seed).to_string()
}

/// Returns the path of the root module, or `None` if the root module is the top directory.
fn root_module(configuration: &v1::Configuration) -> Result<Option<&str>, SubmitError> {
    match configuration.root.as_str() {
        "" | "." => Ok(None),
        root => check_relative(root).map(|()| Some(root)),
    }
}

/// Returns the directories of which nothing was withheld, including the empty ones. Any other
/// directory without uploaded files must stay missing, or a program would take it for empty.
fn complete_directories(inventory: &v1::Inventory) -> BTreeSet<&Path> {
    let (mut listed, mut partial) = (BTreeSet::new(), BTreeSet::new());
    for entry in &inventory.entries {
        let Ok(path) = Path::new(&entry.path).strip_prefix(&inventory.parents) else {
            continue;
        };
        match entry.kind() {
            Kind::Directory => listed.extend(check_relative(&entry.path).is_ok().then_some(path)),
            Kind::Absent => {}
            _ => partial.extend(path.ancestors()),
        }
    }
    &listed - &partial
}

/// Returns the modes of the directories that the client keeps from group or others.
fn private_directories(inventory: &v1::Inventory) -> BTreeMap<&Path, u32> {
    let private = inventory.entries.iter().filter(|entry| entry.mode != 0);
    let modes = private.filter_map(|entry| {
        let path = Path::new(&entry.path).strip_prefix(&inventory.parents);
        Some((path.ok()?, entry.mode))
    });
    modes.collect()
}

fn check_relative(path: &str) -> Result<(), SubmitError> {
    let is_name = |part: &str| {
        let first = Path::new(part).components().next();
        matches!(first, Some(Component::Normal(_))) && !part.contains('\0')
    };
    if path.split('/').all(is_name) {
        Ok(())
    } else {
        Err(SubmitError::Argument(format!(
            "invalid path {path:?}: a path must be relative, without empty, `.` or `..` parts"
        )))
    }
}

const FULL_DISK_HINT: &str =
    "Free space there, or move the host's stacks with `anneal cluster drain`";

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn disk_error(error: io::Error) -> SubmitError {
    let mut message = format!("cannot write the working directory: {error}");
    if error.kind() == io::ErrorKind::StorageFull {
        message = format!("{message}. {FULL_DISK_HINT}");
    }
    if error.kind() != io::ErrorKind::HostUnreachable {
        return SubmitError::Internal(message);
    }
    SubmitError::Unavailable(Unavailable {
        reason: "no_quorum",
        message,
        ..Unavailable::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_cannot_leave_the_top_directory() {
        for path in [
            "",
            "/etc/x",
            "../x",
            "a/../../x",
            "a//b",
            "a/./b",
            "a/",
            "a\0",
        ] {
            assert!(check_relative(path).is_err(), "{path:?}");
        }
        assert!(check_relative("app/.terraform/a..b").is_ok());
        assert!(anneal_terraform::directory_name("..").starts_with('+'));
    }
}
