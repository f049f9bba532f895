//! Identifies the user who runs the command. The cluster records this author with each revision.

use std::fs;

use rustix::process::getuid;
use rustix::system::uname;

/// Environment variable that overrides the author, so that a CI system can name the user who
/// triggered a job.
const AUTHOR_VARIABLE: &str = "ANNEAL_BY";
/// Maximum number of characters kept from a user name or host name.
const MAX_NAME_CHARS: usize = 100;

/// Returns the value of `ANNEAL_BY` if set, and `user@host` otherwise.
pub(crate) fn author() -> String {
    let given = non_empty_env_var(AUTHOR_VARIABLE);
    given.unwrap_or_else(|| {
        let user = non_empty_env_var("USER").or_else(|| non_empty_env_var("LOGNAME"));
        let user = user.unwrap_or_else(process_user_name);
        let host = uname().nodename().to_string_lossy().into_owned();
        format!("{}@{}", sanitize_name(&user), sanitize_name(&host))
    })
}

fn non_empty_env_var(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().into_owned();
    Some(value).filter(|value| !value.trim().is_empty())
}

/// Strips control characters from a name and truncates the result, so that the name fits on one
/// line.
fn sanitize_name(text: &str) -> String {
    let printable = text.chars().filter(|c| !c.is_control());
    printable.take(MAX_NAME_CHARS).collect()
}

fn process_user_name() -> String {
    let uid = getuid().as_raw().to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    find_user_name(&users, &uid).map_or_else(|| format!("uid {uid}"), str::to_owned)
}

/// Looks up the user name for `uid` in the contents of `/etc/passwd`.
fn find_user_name<'a>(users: &'a str, uid: &str) -> Option<&'a str> {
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
    fn user_name_is_looked_up_by_uid() {
        let users =
            "root:x:0:0:root:/root:/bin/bash\nodd line\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(find_user_name(users, "1000"), Some("ann"));
        assert_eq!(find_user_name(users, "7"), None);
    }

    #[test]
    fn names_are_sanitized_and_truncated() {
        assert_eq!(sanitize_name("a\nb\u{1b}[2J"), "ab[2J");
        assert_eq!(sanitize_name(&"x".repeat(500)).len(), MAX_NAME_CHARS);
    }
}
