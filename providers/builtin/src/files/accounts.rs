//! The `owner` and `group` properties of files and directories, given as names or numeric ids.
//!
//! Names are resolved in `/etc/passwd` and `/etc/group` on the object's host.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::fchown;

use serde::{Deserialize, Serialize};

use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::optional_text;
use anneal_provider_core::request::{PropertyDifference, Values};
use anneal_provider_core::sandbox::is_switched;
use anneal_provider_core::schema::{Kind, OnChange, PropertySchema};

const PASSWD_FILE: &str = "/etc/passwd";
const GROUP_FILE: &str = "/etc/group";
/// The error message for a `chown` that fails with a permission error.
const NOT_ROOT: &str = "changing the owner or group requires an engine that runs as root";
/// The error message for a denied `chown` in a namespace that runs as its own Unix user. Other
/// namespaces get [`NOT_ROOT`].
const NOT_OWN: &str = "`owner` and `group` must be the namespace's own Unix user and group";

/// The declared owner and group of an object. An undeclared owner or group is left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Accounts {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<String>,
}

impl Accounts {
    /// Returns the schemas of the `owner` and `group` properties.
    pub(super) fn schema() -> [PropertySchema; 2] {
        let property = |name, description| PropertySchema::new(name, &[Kind::String], description);
        [
            property(
                "owner",
                "The owning user, as a name from the host's /etc/passwd or a numeric id. If \
                 omitted, the owner is left unchanged.",
            ),
            property(
                "group",
                "The owning group, as a name from the host's /etc/group or a numeric id. If \
                 omitted, the group is left unchanged.",
            ),
        ]
    }

    pub(super) fn parse(properties: &Values) -> Result<Self, Failure> {
        Ok(Self {
            owner: optional_text(properties, "owner")?,
            group: optional_text(properties, "group")?,
        })
    }

    pub(super) fn compare(
        &self,
        properties: &Values,
        comparison: &mut Comparison<'_>,
    ) -> Result<(), Failure> {
        for (name, previous) in [("owner", &self.owner), ("group", &self.group)] {
            comparison.property(name, OnChange::InPlace, || {
                Ok(optional_text(properties, name)? != *previous)
            })?;
        }
        Ok(())
    }

    /// Changes the owner and group of `object` to the declared values.
    pub(super) fn chown(&self, object: &File) -> io::Result<()> {
        let owner = self
            .owner
            .as_deref()
            .map(|owner| resolve_id(PASSWD_FILE, owner));
        let group = self
            .group
            .as_deref()
            .map(|group| resolve_id(GROUP_FILE, group));
        match (owner.transpose()?, group.transpose()?) {
            (None, None) => Ok(()),
            (owner, group) => fchown(object, owner, group).map_err(|error| match error.kind() {
                io::ErrorKind::PermissionDenied if is_switched() => {
                    io::Error::new(error.kind(), NOT_OWN)
                }
                io::ErrorKind::PermissionDenied => io::Error::new(error.kind(), NOT_ROOT),
                _ => error,
            }),
        }
    }

    /// Compares an object's actual uid and gid with the declared owner and group.
    pub(super) fn differences(&self, (owner, group): (u32, u32)) -> Vec<PropertyDifference> {
        let difference = |name, list, given: &Option<String>, found| {
            let given = given.as_deref()?;
            // A name that no longer resolves is also reported as drift. The repair then fails with
            // an explanation.
            let is_match = resolve_id(list, given).is_ok_and(|number| number == found);
            (!is_match).then(|| PropertyDifference {
                path: PropertyPath::property(name),
                desired: given.into(),
                found: display_name(list, found, given).into(),
            })
        };
        let owner = difference("owner", PASSWD_FILE, &self.owner, owner);
        let group = difference("group", GROUP_FILE, &self.group, group);
        owner.into_iter().chain(group).collect()
    }
}

/// Resolves a user or group name to its id in the file `list`. Also accepts a numeric id.
fn resolve_id(list: &str, given: &str) -> io::Result<u32> {
    // `chown` interprets `u32::MAX` as "leave unchanged", so that value is not a valid id.
    let number = given.parse::<u32>().ok();
    let number = number.filter(|number| *number != u32::MAX);
    let listed =
        || entries(&read(list)).find_map(|(name, number)| (name == given).then_some(number));
    number.or_else(listed).ok_or_else(|| {
        let message = format!(
            "`{given}` was not found in {list}; use a numeric id for an account that is not \
             listed there"
        );
        io::Error::new(io::ErrorKind::InvalidInput, message)
    })
}

/// Formats a uid or gid as a name, using the account database at the path `list`, such as
/// `/etc/passwd`. Returns the number if the id has no name, or if the template's value (`like`) is
/// a number too.
fn display_name(list: &str, number: u32, like: &str) -> String {
    let name = entries(&read(list)).find_map(|(name, of)| (of == number).then(|| name.to_owned()));
    name.filter(|_| like.parse::<u32>().is_err())
        .unwrap_or_else(|| number.to_string())
}

fn read(list: &str) -> String {
    String::from_utf8_lossy(&fs::read(list).unwrap_or_default()).into_owned()
}

/// Parses names and ids. `/etc/passwd` and `/etc/group` both start each line with
/// `name:password:id`.
fn entries(list: &str) -> impl Iterator<Item = (&str, u32)> {
    list.lines().filter_map(|line| {
        let mut fields = line.split(':');
        Some((fields.next()?, fields.nth(1)?.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_resolve_by_name_and_by_id() {
        assert_eq!(resolve_id(PASSWD_FILE, "root").unwrap(), 0);
        assert_eq!(resolve_id(GROUP_FILE, "root").unwrap(), 0);
        assert_eq!(resolve_id(PASSWD_FILE, "12345").unwrap(), 12345);
        for invalid in ["no such user", "", "4294967295"] {
            let error = resolve_id(PASSWD_FILE, invalid).unwrap_err();
            assert!(error.to_string().contains("/etc/passwd"), "{error}");
        }
        assert_eq!(display_name(PASSWD_FILE, 0, "app"), "root");
        assert_eq!(display_name(PASSWD_FILE, 0, "12345"), "0");
        let lines = "odd line\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(entries(lines).collect::<Vec<_>>(), [("ann", 1000)]);
    }
}
