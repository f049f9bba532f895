//! Reads the address of a Git repository's remote, which needs no Git program.

use std::io;
use std::path::Path;

use anneal_tf_modules::backend::{normalized, url_location};

use super::read_optional;

/// The remote of a Git work tree.
pub(super) struct Remote {
    pub(super) is_origin: bool,
    url: String,
}

impl Remote {
    /// Returns the remote `origin` of the work tree at `top`, or else the work tree's only remote.
    pub(super) fn of(top: &Path) -> io::Result<Option<Self>> {
        let mut git = top.join(".git");
        // In a linked work tree or a submodule, `.git` is a file that names the actual directory.
        if git.is_file() {
            let link = read_optional(&git)?.unwrap_or_default();
            git = top.join(link.trim_start_matches("gitdir:").trim());
        }
        if let Some(common) = read_optional(&git.join("commondir"))? {
            git = git.join(common.trim());
        }
        let mut remotes = parse(&read_optional(&git.join("config"))?.unwrap_or_default());
        let origin = remotes.iter().position(|remote| remote.is_origin);
        let index = origin.or((remotes.len() == 1).then_some(0));
        let mut remote = index.map(|index| remotes.swap_remove(index));
        if let Some(remote) = remote.as_mut().filter(|remote| remote.url.starts_with('.')) {
            remote.url = normalized(&top.join(&remote.url)).display().to_string();
        }
        Ok(remote)
    }

    /// Returns the last word of the URL. The work tree's name can differ between clones.
    pub(super) fn name(&self) -> &str {
        let mut words = self.url.trim_end_matches('/').rsplit(['/', ':']);
        words.next().unwrap_or_default().trim_end_matches(".git")
    }

    /// Returns `HOST/PATH`, which is the same for the SSH and HTTPS URLs of a repository, and
    /// contains no credentials.
    pub(super) fn address(&self) -> String {
        let url = self.url.trim_start_matches("file://").trim_end_matches('/');
        let url = url.trim_end_matches(".git").trim_end_matches('/');
        if url.starts_with('/') {
            return url.to_owned();
        }
        let location = url_location(url).to_lowercase();
        let separator = if url.contains("://") { '/' } else { ':' };
        let (host, path) = location.split_once(separator).unwrap_or((&location, ""));
        let host = match host.rsplit_once(':') {
            Some((host, port)) if port.parse::<u16>().is_ok() => host,
            _ => host,
        };
        let host = host
            .trim_start_matches("ssh.")
            .trim_start_matches("altssh.");
        // Azure DevOps adds `v3` to SSH paths and `_git` to HTTPS paths. Bitbucket Data Center adds
        // `scm` to HTTPS paths.
        let mut segments: Vec<_> = path.split('/').collect();
        segments.retain(|segment| !matches!(*segment, "" | "_git"));
        if let ["v3" | "scm", _, _, ..] = segments[..] {
            segments.remove(0);
        }
        format!("{host}/{}", segments.join("/"))
    }
}

/// Returns the first URL of each remote in a Git configuration file.
fn parse(settings: &str) -> Vec<Remote> {
    let (mut remotes, mut section) = (Vec::new(), None);
    for line in settings.lines().map(str::trim) {
        if line.starts_with('[') {
            section = line.strip_prefix("[remote \"");
        } else if let Some((key, url)) = line.split_once('=')
            && key.trim().eq_ignore_ascii_case("url")
            && let Some(name) = section.take()
        {
            remotes.push(Remote {
                is_origin: name.starts_with("origin\""),
                url: url.trim().trim_matches('"').to_owned(),
            });
        }
    }
    remotes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(url: &str) -> String {
        parse(&format!("[remote \"origin\"]\r\n\turl = {url}\r\n"))[0].address()
    }

    #[test]
    fn spellings_of_a_remote_have_one_address() {
        for url in [
            "git@github.com:Team/infra.git",
            "github.com:/team/infra",
            "ssh://git@ssh.github.com:443/team/infra.git",
            "https://ci:hunter2@GitHub.com/team/infra/",
            "\"https://github.com/scm/team/infra.git\"",
        ] {
            assert_eq!(address(url), "github.com/team/infra", "{url}");
        }
        assert_eq!(
            address("git@ssh.dev.azure.com:v3/org/project/infra"),
            address("https://org@dev.azure.com/org/project/_git/infra")
        );
        assert_eq!(address("file:///srv/infra/.git"), address("/srv/infra"));
        assert_eq!(
            address("git@github.com:other/infra"),
            "github.com/other/infra"
        );
    }
}
