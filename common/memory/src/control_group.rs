//! Reads memory limits from cgroups v1 and v2. A cgroup's limit also applies to all of its
//! descendants.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{Memory, number_after, read_number};

/// Names of the memory controller's files in one cgroup version.
struct ControllerFiles {
    /// Files that may each hold a limit. A non-numeric value such as `max` means unlimited.
    limits: &'static [&'static str],
    used: &'static str,
    /// Keys in `memory.stat` that count page cache, which the kernel can reclaim.
    page_cache_keys: [&'static str; 2],
}

const V1: ControllerFiles = ControllerFiles {
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    page_cache_keys: ["total_inactive_file ", "total_active_file "],
};

const V2: ControllerFiles = ControllerFiles {
    // Above `memory.high` the kernel throttles the process so heavily that it barely progresses.
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    page_cache_keys: ["inactive_file ", "active_file "],
};

/// Limits at or above this value mean unlimited, since cgroup v1 has no `max` keyword.
const NO_LIMIT: u64 = 1 << 60;

/// Returns the memory limits of this process's cgroup and all of its visible ancestors.
pub(super) fn memory_limits(root: &Path) -> Vec<Memory> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (groups, mounts) = (read("proc/self/cgroup"), read("proc/self/mountinfo"));
    let mut found = Vec::new();
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else {
            continue;
        };
        let files = match controllers {
            "" => &V2,
            _ if controllers.split(',').any(|name| name == "memory") => &V1,
            _ => continue,
        };
        let Some(mount) = mounts
            .lines()
            .find_map(|line| parse_mount(line, controllers))
        else {
            continue;
        };
        let top = root.join(mount.point.trim_start_matches('/'));
        let mut group = top.join(relative_path(group, mount.group));
        loop {
            found.extend(memory_limit(&group, files));
            if group == top || !group.pop() {
                break;
            }
        }
    }
    found
}

/// A cgroup mount: the cgroup at the root of the mount, and the mount point.
struct Mount<'a> {
    group: &'a str,
    point: &'a str,
}

/// Parses a `mountinfo` line and returns the mount if it matches `controllers`.
///
/// The fields are: ID, parent ID, device, root, mount point, options, …, `-`, file system type,
/// source, super options.
fn parse_mount<'a>(line: &'a str, controllers: &str) -> Option<Mount<'a>> {
    let (before, after) = line.split_once(" - ")?;
    let (kind, options) = (after.split(' ').next()?, after.rsplit(' ').next()?);
    let is_match = match controllers {
        "" => kind == "cgroup2",
        _ => kind == "cgroup" && options.split(',').any(|option| option == "memory"),
    };
    let mut fields = before.split(' ').skip(3);
    is_match.then_some(Mount {
        group: fields.next()?,
        point: fields.next()?,
    })
}

/// Returns the path of `group` relative to the topmost visible cgroup.
///
/// Returns an empty path if `group` is not under `topmost`. This happens inside a container, where
/// the process's own cgroup is mounted as the root of the hierarchy.
fn relative_path(group: &str, topmost: &str) -> PathBuf {
    let relative = Path::new(group)
        .strip_prefix(topmost)
        .unwrap_or(Path::new(""));
    if relative.components().any(|step| step.as_os_str() == "..") {
        PathBuf::new()
    } else {
        relative.to_owned()
    }
}

fn memory_limit(group: &Path, files: &ControllerFiles) -> Option<Memory> {
    let limits = files.limits.iter();
    let limit = limits
        .filter_map(|name| read_number(&group.join(name)))
        .min()
        .filter(|limit| *limit < NO_LIMIT)?;
    let used = read_number(&group.join(files.used))?;
    let parts = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
    let page_cache = files.page_cache_keys.iter();
    let page_cache: u64 = page_cache.filter_map(|key| number_after(&parts, key)).sum();
    Some(Memory::from_usage(limit, used.saturating_sub(page_cache)))
}
