//! The `remote-exec` provisioner.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use serde::Deserialize;

use super::connection::{Connection, or};
use super::session::quote;
use crate::transcript::Transcript;

const DEFAULT_SCRIPT_PATH: &str = "/tmp/terraform_%RAND%.sh";

#[derive(Deserialize)]
pub(super) struct RemoteExec {
    inline: Option<Vec<String>>,
    script: Option<String>,
    scripts: Option<Vec<String>>,
}

impl RemoteExec {
    pub(super) async fn run(
        self,
        connection: &Connection,
        directory: &Path,
        transcript: &mut Transcript,
    ) -> Result<(), String> {
        let scripts = self.load(directory).await?;
        let session = connection.open().await?;
        for mut script in scripts {
            if !script.starts_with(b"#!") {
                script.splice(..0, *b"#!/bin/sh\n");
            }
            let random = (RandomState::new().hash_one(()) >> 1).to_string();
            let path = or(&connection.script_path, DEFAULT_SCRIPT_PATH).replace("%RAND%", &random);
            let path = quote(&path);
            // Scripts often contain secrets, so other users must not be able to read the file.
            let upload = format!("umask 077 && cat > {path} && chmod 700 {path}");
            let uploaded = session.pipe(&upload, &script[..], transcript).await;
            uploaded.map_err(|error| format!("the upload of the script {error}"))?;
            let result = session.run(&path, transcript).await;
            // The script may have shut the host down, so a failed cleanup is not an error.
            let (remove, mut ignored) = (format!("rm -f {path}"), Transcript::default());
            let _ = session.pipe(&remove, &[][..], &mut ignored).await;
            result.map_err(|error| format!("the script {error}"))?;
        }
        Ok(())
    }

    async fn load(self, directory: &Path) -> Result<Vec<Vec<u8>>, String> {
        let paths = match (self.inline, self.script, self.scripts) {
            (Some(lines), None, None) => return Ok(vec![(lines.join("\n") + "\n").into_bytes()]),
            (None, Some(path), None) => vec![path],
            (None, None, Some(paths)) => paths,
            _ => return Err("set exactly one of `inline`, `script` and `scripts`".to_owned()),
        };
        let mut scripts = Vec::new();
        for path in paths {
            let script = tokio::fs::read(directory.join(&path)).await;
            scripts.push(script.map_err(|error| format!("cannot read {path}: {error}"))?);
        }
        Ok(scripts)
    }
}
