//! The `remote-exec` provisioner.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use anneal_terraform::FileAccess;
use serde::Deserialize;
use tokio::io::AsyncReadExt as _;

use super::connection::{Connection, or};
use super::session::quote;
use crate::transcript::Transcript;

const DEFAULT_SCRIPT_PATH: &str = "/tmp/terraform_%RAND%.sh";
/// Maximum total size of a provisioner's script files, which are held in the member's memory.
const SCRIPTS_MAX_BYTES: u64 = 64 << 20;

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
        files: &FileAccess,
        directory: &Path,
        transcript: &mut Transcript,
    ) -> Result<(), String> {
        let scripts = self.load(files, directory).await?;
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
            uploaded
                .map_err(|error| format!("cannot upload the script: the remote command {error}"))?;
            let result = session.run(&path, transcript).await;
            // The script may have shut the host down, so a failed cleanup is not an error.
            let remove = format!("rm -f {path} 2>/dev/null");
            let _ = session.pipe(&remove, &[][..], transcript).await;
            result.map_err(|error| format!("the script {error}"))?;
        }
        Ok(())
    }

    async fn load(self, files: &FileAccess, directory: &Path) -> Result<Vec<Vec<u8>>, String> {
        let paths = match (self.inline, self.script, self.scripts) {
            (Some(lines), None, None) => return Ok(vec![(lines.join("\n") + "\n").into_bytes()]),
            (None, Some(path), None) => vec![path],
            (None, None, Some(paths)) => paths,
            _ => return Err("set exactly one of `inline`, `script` and `scripts`".to_owned()),
        };
        let (mut scripts, mut remaining) = (Vec::new(), SCRIPTS_MAX_BYTES + 1);
        for path in paths {
            let unreadable = |error| format!("cannot read {path}: {error}");
            let file = files.open(&directory.join(&path)).map_err(unreadable)?;
            let (mut file, mut script) = (tokio::fs::File::from(file).take(remaining), Vec::new());
            file.read_to_end(&mut script).await.map_err(unreadable)?;
            remaining = file.limit();
            if remaining == 0 {
                let limit = SCRIPTS_MAX_BYTES >> 20;
                return Err(format!(
                    "the scripts exceed {limit} MiB; copy {path} with a `file` provisioner"
                ));
            }
            scripts.push(script);
        }
        Ok(scripts)
    }
}
