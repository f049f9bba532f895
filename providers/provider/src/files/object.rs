//! What files and directories differ in: one kind of object on a host's disk, as it should be. Regular files and
//! directories only: what can be opened and carry a mark.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::accounts::Accounts;
use super::seen::{Identity, Opened};
use crate::call::CallContext;
use crate::compare::Comparison;
use crate::failure::Failure;
use crate::request::{Made, PropertyDifference, Values};
use crate::schema::TypeSchema;

/// Where an object is to be, whose, and with which permissions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) path_as_given: String,
    pub(super) path: PathBuf,
    pub(super) mode: u32,
    #[serde(flatten)]
    pub(super) accounts: Accounts,
    /// The very object that the instance has put there, as far as that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) object: Option<Identity>,
}

/// One kind of object, as it should be. Its serialised form is kept as the provider's own bytes, so that it can be
/// observed and deleted alone.
pub(super) trait Object:
    Clone + Send + Sync + Serialize + DeserializeOwned + 'static
{
    /// What it is called.
    const NOUN: &'static str;
    /// The permissions of one that says nothing about them.
    const DEFAULT_MODE: u32;
    /// What a person can do about a conflict.
    const CONFLICT_HINT: &'static str = "";
    /// Whether one that differs is replaced by a new one, as files are, or changed where it is, as directories are.
    const REMADE: bool;

    /// Its type, to which the properties of its [`Place`], and what all types here promise, are added.
    fn schema() -> TypeSchema;

    /// Reads the properties.
    fn of(properties: &Values, place: Place) -> Result<Self, Failure>;

    /// Where it is to be.
    fn place(&self) -> &Place;

    /// The same, to say which object is there now.
    fn place_mut(&mut self) -> &mut Place;

    /// Whether it takes the place of what is there already.
    fn takes_over(&self) -> bool {
        false
    }

    /// Compares the properties that only this kind has.
    fn compare(&self, properties: &Values, compared: &mut Comparison<'_>) -> Result<(), Failure>;

    /// Makes it at a path where nothing is, readable to nobody else yet.
    fn make(&self, at: &Path) -> io::Result<fs::File>;

    /// Its attributes beside the path, as it should be.
    fn attributes(&self) -> Values {
        Values::new()
    }

    /// Compares what is there with what should be, its place apart; `made` is what will be told of it.
    fn examine(
        &self,
        there: &mut Opened,
        made: &mut Made,
    ) -> io::Result<Option<PropertyDifference>>;

    /// Deletes what is at the path. False if nothing was.
    fn remove(ctx: &CallContext, path: &Path, known: Option<&Self>) -> Result<bool, Failure>;

    /// Whether something that is open is of this kind.
    fn is_kind(there: &Opened) -> bool;
}
