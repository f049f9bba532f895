//! Types that are not built in, and are not known before a template names the program that brings them.
//!
//! Knows nothing of these programs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

use crate::provider::Provider;

/// By this word an engine says that it can carry out whatever [`is_hosted`].
pub const HOSTS: &str = "hosted";

/// Whether a type with this name is brought by a program: all others have `::` in their names.
pub fn is_hosted(type_name: &str) -> bool {
    !type_name.contains("::")
}

/// Stands between the id that a program gives an object and what tells it from others: several may have the same.
const APART: &str = "@anneal:";

/// The physical id of a program's object; empty: it has none of its own.
pub fn hosted_id(id: &str, instance_id: &str) -> String {
    format!("{id}{APART}{instance_id}")
}

/// A physical id as people know it.
pub fn shown_id(physical_id: &str) -> &str {
    match physical_id.split_once(APART) {
        Some(("", instance_id)) => instance_id,
        Some((id, _)) => id,
        None => physical_id,
    }
}

/// The id that a program gave an object, if this is the physical id of one; empty: it has none of its own. What a person or a
/// template has named has no such id.
pub fn own_id(physical_id: &str) -> Option<&str> {
    physical_id.split_once(APART).map(|(id, _)| id)
}

/// A program that is to come from others.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// As [`Hosts::choose`] chose it.
    pub chosen: &'a Value,
    /// Its SHA-256, in small hexadecimal digits.
    pub sha256: &'a str,
    /// It is not larger.
    pub bytes_max: u64,
}

/// Whether others had a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lent {
    /// All of it has been written.
    Whole,
    /// Nobody has it.
    ByNobody,
}

/// The other machines of a cluster, which may have programs that this one lacks.
#[async_trait]
pub trait Lenders: Send + Sync {
    /// Whether there are any.
    fn are_there(&self) -> bool;

    /// The newest that each has of a source for machines like this one, among these versions, as [`Hosts::choose`] chose it.
    async fn offered(&self, source: &str, versions: &str) -> Vec<Value>;

    /// Writes a program to a file, from where the file ends: what one of them has begun, another goes on with. What has another
    /// digest in the end is thrown away, and the next one is asked.
    ///
    /// # Errors
    /// Why it did not come whole from those that have it.
    async fn lend(&self, wanted: Wanted<'_>, into: &Path) -> Result<Lent, String>;
}

/// Who runs the programs that bring types.
#[async_trait]
pub trait Hosts: Send + Sync {
    /// Chooses a program for templates: the newest one whose version is as wanted, or the one that was chosen before, as long as
    /// that is. What is chosen stands in the configuration of its resources, under the key that the template language has for it.
    ///
    /// # Errors
    /// Why there is none, for people.
    async fn choose(
        &self,
        source: &str,
        versions: &str,
        before: Option<&Value>,
    ) -> Result<Value, String>;

    /// Names of all types that a chosen program has.
    ///
    /// # Errors
    /// Why it can't be asked.
    async fn names(&self, chosen: &Value) -> Result<Vec<String>, String>;

    /// These types of a chosen program: schemas, and what it has against properties. Nothing is carried out by it.
    ///
    /// # Errors
    /// Why it can't be asked.
    async fn types(&self, chosen: &Value, names: &[&str]) -> Result<Arc<dyn Provider>, String>;

    /// Asks these for programs that are not here.
    fn borrow_from(&self, lenders: Arc<dyn Lenders>);

    /// The newest that is here of a source, among these versions, as it would be chosen.
    ///
    /// # Errors
    /// Why that can't be told.
    async fn here(&self, source: &str, versions: &str) -> Result<Option<Value>, String>;

    /// The file of a chosen program, if it is here.
    ///
    /// # Errors
    /// Why that can't be told.
    async fn file(&self, chosen: &Value) -> Result<Option<PathBuf>, String>;

    /// Forgets what is kept on this host of calls that have ended, but for those whose
    /// [`idempotency_key`](crate::CallContext::idempotency_key) is still needed. Waits for disks.
    ///
    /// # Errors
    /// If it can't be looked through.
    fn forget_calls(&self, host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()>;

    /// Carries out whatever is asked for any such type, by the program that the configuration of the call names. It has one schema,
    /// which says what holds for all of them.
    fn provider(&self) -> Arc<dyn Provider>;
}
