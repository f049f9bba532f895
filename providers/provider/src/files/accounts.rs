//! The user and the group that an object belongs to, as far as they are declared: by name or by number.
//!
//! Names are looked up on the host where the object is, in its own lists.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::fchown;

use serde::{Deserialize, Serialize};

use crate::compare::Comparison;
use crate::failure::Failure;
use crate::path::PropertyPath;
use crate::read_values::optional_text;
use crate::request::{PropertyDifference, Values};
use crate::schema::{Kind, OnChange, PropertySchema};

/// Where a host lists its users.
const USERS: &str = "/etc/passwd";
/// Where it lists its groups.
const GROUPS: &str = "/etc/group";
/// Why an object can't be given away.
const NOT_ROOT: &str = "only an engine that runs as root can give it to others";

/// Whom an object is to belong to. What is not declared stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Accounts {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<String>,
}

impl Accounts {
    /// The properties that declare them.
    pub(super) fn schema() -> [PropertySchema; 2] {
        let property = |name, description| PropertySchema::new(name, &[Kind::String], description);
        [
            property(
                "owner",
                "The user that it belongs to, by name (in the host's /etc/passwd) or number. Without it, whoever it \
                 belongs to keeps it.",
            ),
            property(
                "group",
                "The group that it belongs to, by name (in the host's /etc/group) or number. Without it, whichever it \
                 belongs to keeps it.",
            ),
        ]
    }

    pub(super) fn of(properties: &Values) -> Result<Self, Failure> {
        Ok(Self {
            owner: optional_text(properties, "owner")?,
            group: optional_text(properties, "group")?,
        })
    }

    pub(super) fn compare(
        &self,
        properties: &Values,
        compared: &mut Comparison<'_>,
    ) -> Result<(), Failure> {
        for (name, was) in [("owner", &self.owner), ("group", &self.group)] {
            compared.property(name, OnChange::InPlace, || {
                Ok(optional_text(properties, name)? != *was)
            })?;
        }
        Ok(())
    }

    /// Gives an object to them.
    pub(super) fn give(&self, object: &File) -> io::Result<()> {
        let owner = self.owner.as_deref().map(|owner| number(USERS, owner));
        let group = self.group.as_deref().map(|group| number(GROUPS, group));
        match (owner.transpose()?, group.transpose()?) {
            (None, None) => Ok(()),
            (owner, group) => fchown(object, owner, group).map_err(|error| match error.kind() {
                io::ErrorKind::PermissionDenied => io::Error::new(error.kind(), NOT_ROOT),
                _ => error,
            }),
        }
    }

    /// How an object differs that belongs to this user and this group.
    pub(super) fn differences(&self, (owner, group): (u32, u32)) -> Vec<PropertyDifference> {
        let difference = |name, list, given: &Option<String>, found| {
            let given = given.as_deref()?;
            // Of a name that nobody has any more it is told as well; to mend it fails, and says why.
            let is_right = number(list, given).is_ok_and(|number| number == found);
            (!is_right).then(|| PropertyDifference {
                path: PropertyPath::property(name),
                desired: given.into(),
                found: called(list, found, given).into(),
            })
        };
        let owner = difference("owner", USERS, &self.owner, owner);
        let group = difference("group", GROUPS, &self.group, group);
        owner.into_iter().chain(group).collect()
    }
}

/// The number of a user or group, which may be given as such.
fn number(list: &str, given: &str) -> io::Result<u32> {
    // The largest one means that nothing is to be changed.
    let number = given.parse::<u32>().ok();
    let number = number.filter(|number| *number != u32::MAX);
    let listed =
        || entries(&read(list)).find_map(|(name, number)| (name == given).then_some(number));
    number.or_else(listed).ok_or_else(|| {
        let message =
            format!("{list} has no `{given}`; whom it does not list has to be given by number");
        io::Error::new(io::ErrorKind::InvalidInput, message)
    })
}

/// What a user or group is called; its number, if it has no name or `like` is one.
fn called(list: &str, number: u32, like: &str) -> String {
    let name = entries(&read(list)).find_map(|(name, of)| (of == number).then(|| name.to_owned()));
    name.filter(|_| like.parse::<u32>().is_err())
        .unwrap_or_else(|| number.to_string())
}

fn read(list: &str) -> String {
    String::from_utf8_lossy(&fs::read(list).unwrap_or_default()).into_owned()
}

/// Names and numbers. Both lists have them in the same places: `name:password:number:…`.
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
    fn users_and_groups_are_known_by_name_and_by_number() {
        assert_eq!(number(USERS, "root").unwrap(), 0);
        assert_eq!(number(GROUPS, "root").unwrap(), 0);
        assert_eq!(number(USERS, "12345").unwrap(), 12345);
        for nobody in ["no such user", "", "4294967295"] {
            let error = number(USERS, nobody).unwrap_err();
            assert!(error.to_string().contains("/etc/passwd"), "{error}");
        }
        assert_eq!(called(USERS, 0, "app"), "root");
        assert_eq!(called(USERS, 0, "12345"), "0");
        let lines = "odd line\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(entries(lines).collect::<Vec<_>>(), [("ann", 1000)]);
    }
}
