//! Who runs this command, as it is kept with the revisions that it makes.

use std::fs;

use rustix::process::getuid;
use rustix::system::uname;

/// Set, it says who asks: a CI system knows the person behind a job, and the machine does not.
const GIVEN: &str = "ANNEAL_BY";
/// Characters of a user's or a machine's name that are told.
const NAME_CHARACTERS: usize = 100;

/// `user@host`, or what `ANNEAL_BY` says.
pub(crate) fn author() -> String {
    let given = variable(GIVEN);
    given.unwrap_or_else(|| {
        let user = variable("USER").or_else(|| variable("LOGNAME"));
        let user = user.unwrap_or_else(user_of_process);
        let host = uname().nodename().to_string_lossy().into_owned();
        format!("{}@{}", name(&user), name(&host))
    })
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().into_owned();
    Some(value).filter(|value| !value.trim().is_empty())
}

/// Without what could not be told on one line.
fn name(text: &str) -> String {
    let shown = text.chars().filter(|c| !c.is_control());
    shown.take(NAME_CHARACTERS).collect()
}

fn user_of_process() -> String {
    let uid = getuid().as_raw().to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    user_in(&users, &uid).map_or_else(|| format!("uid {uid}"), str::to_owned)
}

/// The name of a user id in the lines of `/etc/passwd`.
fn user_in<'a>(users: &'a str, uid: &str) -> Option<&'a str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == uid).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_without_a_variable_is_found_by_id() {
        let users =
            "root:x:0:0:root:/root:/bin/bash\nodd line\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(user_in(users, "1000"), Some("ann"));
        assert_eq!(user_in(users, "7"), None);
    }

    #[test]
    fn a_name_is_told_on_one_line() {
        assert_eq!(name("a\nb\u{1b}[2J"), "ab[2J");
        assert_eq!(name(&"x".repeat(500)).len(), NAME_CHARACTERS);
    }
}
