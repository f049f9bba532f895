//! Keeps uploads within the namespace's quota and the free space of the disk.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anneal_memory::DiskSpace;
use anneal_planner::{DirectoryStore, SubmitError};
use anneal_policy::Policy;

use super::listing::Listing;
use super::storage::{LISTING, PLAN, PLAN_USER, PREVIEWS, Storage, read_json};
use super::{FULL_DISK_HINT, WorkingDirectories, disk_error, tree};

/// Growth that a nearly full disk still accepts, because the edit may be one that deletes resources.
const SMALL_UPLOAD_BYTES: u64 = 256 << 10;

/// The directories that an idle stack gives up, in this order, if space is short. Each plan
/// rebuilds `plan/`, but a saved plan may become stale without `previews/`.
const EXPENDABLE: [&str; 3] = [PLAN_USER, PLAN, PREVIEWS];

/// An upload that is about to be written to a stack's directory.
pub(super) struct Demand<'a> {
    pub(super) namespace: &'a str,
    pub(super) storage: &'a Storage,
    pub(super) bytes: u64,
    /// Whether the upload is for a destroy, which may use the last free space.
    pub(super) is_destroy: bool,
    /// See [`stored_bytes`].
    pub(super) stored: u64,
    /// The one of `plan/` and `plan-user/` that the upload does not replace.
    pub(super) other_copy: &'static str,
}

/// Returns the size of the namespace's files in the file store, or 0 if it has no quota.
pub(super) fn stored_bytes(
    store: &DirectoryStore,
    policy: &Policy,
    namespace: &str,
) -> io::Result<u64> {
    if policy.max_storage_bytes.is_none() {
        return Ok(0);
    }
    store.files.usage(namespace)
}

/// By how many bytes the namespace's quota lets a stack's generated files grow. They never use up
/// the quota, because actions would then stop.
#[derive(Clone, Copy, Default)]
pub(super) struct Room {
    /// For the [outputs](super::outputs), which reach a checkout only through the store: half of
    /// what is left.
    pub(super) outputs: u64,
    /// For all other files, which leave half of the quota to the replicated state.
    pub(super) others: u64,
}

impl Room {
    pub(super) const UNLIMITED: Self = Self {
        outputs: u64::MAX,
        others: u64::MAX,
    };

    /// `stored` is the result of [`stored_bytes`].
    pub(super) fn of(policy: &Policy, stored: u64) -> Self {
        (policy.max_storage_bytes).map_or(Self::UNLIMITED, |limit| Self {
            outputs: limit.saturating_sub(stored) / 2,
            others: (limit / 2).saturating_sub(stored),
        })
    }
}

/// Checks that an upload fits. First removes the [`EXPENDABLE`] files of idle stacks if space is
/// short.
pub(super) fn make_room(
    host_directory: &Path,
    directories: &WorkingDirectories,
    policy: &Policy,
    demand: &Demand<'_>,
) -> Result<(), SubmitError> {
    fs::create_dir_all(host_directory).map_err(disk_error)?;
    let disk = DiskSpace::at(host_directory).map_err(disk_error)?;
    if policy.max_storage_bytes.is_none() && !disk.after(2 * demand.bytes).is_tight() {
        return Ok(());
    }
    // The plan and the apply each keep a copy, which replaces the stack's previous copy.
    let other = size_of(&demand.storage.path(demand.other_copy)).map_err(disk_error)?;
    let replaced = (size_of(&demand.storage.0).map_err(disk_error)?).saturating_sub(other);
    // An upload that fits without a plan user must also fit with one.
    let remove_other = || remove_unless_planning(demand.storage, demand.other_copy);
    let growth = (2 * demand.bytes).saturating_sub(replaced);
    if policy.max_storage_bytes.is_some() && !demand.is_destroy {
        let stacks = directories
            .stacks_of(demand.namespace)
            .map_err(disk_error)?;
        let check = || {
            let used = stacks.iter().map(|stack| size_of(stack));
            let used = used.sum::<io::Result<u64>>().map_err(disk_error)?;
            Ok::<_, SubmitError>(policy.check_working_directories(used + growth))
        };
        // The store also has the namespace's stacks whose home is another host.
        let applied = read_json::<Listing>(&demand.storage.path(LISTING)).map_err(disk_error)?;
        let previous = applied.unwrap_or_default().bytes().max(replaced / 2);
        policy.check_storage(demand.stored + demand.bytes.saturating_sub(previous))?;
        if other > 0 && check()?.is_err() {
            remove_other().map_err(disk_error)?;
        }
        let mut expendable = EXPENDABLE.iter();
        while let Err(violation) = check()? {
            let name = expendable.next().ok_or(violation)?;
            remove_from_idle(&stacks, name, demand.storage).map_err(disk_error)?;
        }
    }
    let space = || {
        Ok::<_, SubmitError>(
            DiskSpace::at(host_directory)
                .map_err(disk_error)?
                .after(growth),
        )
    };
    if growth > 0 && space()?.is_tight() {
        remove_other().map_err(disk_error)?;
        let stacks = directories.all_stacks().map_err(disk_error)?;
        for name in EXPENDABLE {
            if space()?.is_tight() {
                remove_from_idle(&stacks, name, demand.storage).map_err(disk_error)?;
            }
        }
        if space()?.is_nearly_full() && !demand.is_destroy && growth > SMALL_UPLOAD_BYTES {
            return Err(SubmitError::HostDiskFull(format!(
                "the disk for {} is nearly full. {FULL_DISK_HINT}",
                host_directory.display()
            )));
        }
    }
    Ok(())
}

fn remove_from_idle(stacks: &[PathBuf], name: &str, except: &Storage) -> io::Result<()> {
    for storage in stacks.iter().filter(|path| **path != except.0) {
        remove_unless_planning(&Storage(storage.clone()), name)?;
    }
    Ok(())
}

fn remove_unless_planning(storage: &Storage, name: &str) -> io::Result<()> {
    if storage.path(name).exists()
        && let Some(_lock) = tree::if_exists(storage.try_lock_plan())?.flatten()
    {
        // A plan in a temporary copy may be saving its preview.
        let _files_lock = storage.lock_files()?;
        tree::remove(&storage.path(name))?;
    }
    Ok(())
}

/// Returns the total length of the files under `top`, without following symbolic links.
fn size_of(top: &Path) -> io::Result<u64> {
    let (mut bytes, mut pending) = (0, vec![top.to_owned()]);
    while let Some(directory) = pending.pop() {
        for entry in tree::if_exists(fs::read_dir(directory))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            match tree::if_exists(entry.metadata())? {
                Some(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Some(metadata) => bytes += metadata.len(),
                None => {}
            }
        }
    }
    Ok(bytes)
}
