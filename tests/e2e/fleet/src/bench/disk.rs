//! Measures the disk usage of roots whose provisioners need the whole repository.

use std::thread;

use super::{
    Flags,
    figure::{Figure, Unit, largest},
};
use crate::{Fleet, Root, Usage};

pub(super) const REPOSITORY_BYTES: usize = 30_000_000;
const TARGET_MIB: f64 = 1024.0;

pub(super) fn roots(count: usize) -> Vec<Root> {
    let mut roots = Root::mixed(count);
    for root in &mut roots {
        root.has_provisioner = true;
    }
    roots
}

pub(super) fn measure(fleet: &Fleet, flags: &Flags) -> Vec<Figure> {
    let largest_disk = || largest(fleet.measure(|host| Usage::of(host).disk_mib));
    let applied = largest_disk();
    thread::sleep(flags.rest());
    let name = format!("largest disk after applying {} roots", flags.roots);
    vec![
        Figure::new(name, applied, Unit::Mib),
        Figure::new("the same, at rest", largest_disk(), Unit::Mib).at_most(TARGET_MIB),
    ]
}
