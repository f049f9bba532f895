//! The `file` provisioner.

use std::path::{Path, PathBuf};

use anneal_terraform::FileAccess;
use serde::Deserialize;
use tokio::fs;
use tokio::io::AsyncRead;

use super::connection::Connection;
use super::session::{Session, quote};
use crate::transcript::Transcript;

#[derive(Deserialize)]
pub(super) struct FileCopy {
    source: Option<String>,
    content: Option<String>,
    destination: String,
}

impl FileCopy {
    pub(super) async fn run(
        self,
        connection: &Connection,
        files: &FileAccess,
        directory: &Path,
        transcript: &mut Transcript,
    ) -> Result<(), String> {
        let destination = self.destination;
        let source = match (self.source, self.content) {
            (Some(source), None) => source,
            (None, Some(content)) => {
                let session = connection.open().await?;
                return write(&session, &destination, content.as_bytes(), transcript).await;
            }
            _ => return Err("set exactly one of `source` and `content`".to_owned()),
        };
        let path = match (source.strip_prefix("~/"), files.home()) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => directory.join(&source),
        };
        let metadata = files.metadata(&path).map_err(unreadable(&path))?;
        // As with rsync, a trailing slash copies the contents instead of the directory itself.
        let is_nested = (metadata.is_dir() && !source.ends_with('/') && !source.ends_with("/."))
            || (!metadata.is_dir() && destination.ends_with('/'));
        let destination = match Path::new(&source).file_name().filter(|_| is_nested) {
            Some(name) => format!("{destination}/{}", name.display()),
            None => destination,
        };
        copy(
            &connection.open().await?,
            files,
            path,
            destination,
            transcript,
        )
        .await
    }
}

/// Copies a file or a directory tree. Symbolic links are followed, up to the limit of the kernel.
async fn copy(
    session: &Session,
    files: &FileAccess,
    source: PathBuf,
    destination: String,
    transcript: &mut Transcript,
) -> Result<(), String> {
    let mut pending = vec![(source, destination)];
    while let Some((source, destination)) = pending.pop() {
        let metadata = files.metadata(&source).map_err(unreadable(&source))?;
        if metadata.is_file() {
            let file = files.open(&source).map_err(unreadable(&source))?;
            write(session, &destination, fs::File::from(file), transcript).await?;
            continue;
        }
        let entries = files.list(&source).map_err(unreadable(&source))?;
        let command = format!("mkdir -p {}", quote(&destination));
        let created = session.pipe(&command, &[][..], transcript).await;
        created.map_err(|error| format!("the creation of {destination} {error}"))?;
        for (name, _) in entries {
            pending.push((
                source.join(&name),
                format!("{destination}/{}", name.display()),
            ));
        }
    }
    Ok(())
}

async fn write(
    session: &Session,
    destination: &str,
    content: impl AsyncRead + Unpin,
    transcript: &mut Transcript,
) -> Result<(), String> {
    let command = format!("cat > {}", quote(destination));
    let written = session.pipe(&command, content, transcript).await;
    written.map_err(|error| format!("the upload to {destination} {error}"))
}

fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("cannot read {}: {error}", path.display())
}
