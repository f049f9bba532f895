//! Bounds that control groups (cgroups) set on memory, of both versions. A group's bound holds for all groups below it too.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{Memory, number_after, read_number};

/// The files of one version.
struct Files {
    /// Either may bound it; one that says no number does not.
    limits: &'static [&'static str],
    used: &'static str,
    /// Words in `memory.stat` before what of that is only a copy of files, and makes way for anything else.
    copies: [&'static str; 2],
}

const FIRST: Files = Files {
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    copies: ["total_inactive_file ", "total_active_file "],
};

const SECOND: Files = Files {
    // Beyond `high` a process is slowed down until it hardly moves.
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    copies: ["inactive_file ", "active_file "],
};

/// A limit as large as this is none: version 1 has no word for it.
const NO_LIMIT: u64 = 1 << 60;

/// The bound of each group that this process is in, for as far as they can be seen from here.
pub(super) fn bounds(root: &Path) -> Vec<Memory> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (groups, mounts) = (read("proc/self/cgroup"), read("proc/self/mountinfo"));
    let mut found = Vec::new();
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else {
            continue;
        };
        let files = match controllers {
            "" => &SECOND,
            _ if controllers.split(',').any(|name| name == "memory") => &FIRST,
            _ => continue,
        };
        let Some(mount) = mounts.lines().find_map(|line| mounted(line, controllers)) else {
            continue;
        };
        let top = root.join(mount.point.trim_start_matches('/'));
        let mut group = top.join(below(group, mount.group));
        loop {
            found.extend(bound(&group, files));
            if group == top || !group.pop() {
                break;
            }
        }
    }
    found
}

/// Where groups can be seen, and which one is the topmost there.
struct Mount<'a> {
    group: &'a str,
    point: &'a str,
}

/// Reads a line of `mountinfo`: id, parent, device, what of the file system, where, options, …, `-`, type, source, options.
fn mounted<'a>(line: &'a str, controllers: &str) -> Option<Mount<'a>> {
    let (before, after) = line.split_once(" - ")?;
    let (kind, options) = (after.split(' ').next()?, after.rsplit(' ').next()?);
    let is_it = match controllers {
        "" => kind == "cgroup2",
        _ => kind == "cgroup" && options.split(',').any(|option| option == "memory"),
    };
    let mut fields = before.split(' ').skip(3);
    is_it.then_some(Mount {
        group: fields.next()?,
        point: fields.next()?,
    })
}

/// The way to a group from the topmost that can be seen. In a container it may be told from further up than can be seen; then
/// the topmost one is its own.
fn below(group: &str, topmost: &str) -> PathBuf {
    let way = Path::new(group)
        .strip_prefix(topmost)
        .unwrap_or(Path::new(""));
    match way.components().any(|step| step.as_os_str() == "..") {
        true => PathBuf::new(),
        false => way.to_owned(),
    }
}

fn bound(group: &Path, files: &Files) -> Option<Memory> {
    let limits = files.limits.iter();
    let limit = limits
        .filter_map(|name| read_number(&group.join(name)))
        .min()
        .filter(|limit| *limit < NO_LIMIT)?;
    let used = read_number(&group.join(files.used))?;
    let parts = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
    let copies = files.copies.iter();
    let copies: u64 = copies.filter_map(|word| number_after(&parts, word)).sum();
    Some(Memory::of(limit, used.saturating_sub(copies)))
}
