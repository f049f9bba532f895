//! The harness's handle to the cloud process: starts, configures, queries and stops the cloud.

use std::{
    io::{BufRead as _, BufReader},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Behaviour, Object, Record, read_journal};
use crate::TEST_TIMEOUT;

/// A running cloud process. The process exits when this handle is dropped or the parent process
/// exits.
#[derive(Debug)]
pub struct CloudProcess {
    child: Child,
    url: String,
    journal: PathBuf,
    client: reqwest::Client,
}

impl CloudProcess {
    /// Starts `binary` with its journal in `dir`, listening on a free port of the local address
    /// `host`.
    ///
    /// # Errors
    ///
    /// Returns an error if the process fails to start or does not print its URL.
    pub fn start(binary: &Path, dir: &Path, host: &str) -> Result<Self, String> {
        let journal = dir.join("cloud.jsonl");
        let mut child = Command::new(binary)
            .arg("--journal")
            .arg(&journal)
            .args(["--host", host])
            // Use a separate process group, so that Ctrl-C in the terminal does not reach the
            // cloud.
            .process_group(0)
            // The cloud exits when this pipe closes, even if the harness is killed.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|e| format!("{}: {e}", binary.display()))?;
        let mut line = String::new();
        let stdout = child.stdout.take().map(BufReader::new);
        if let Some(mut stdout) = stdout {
            stdout.read_line(&mut line).map_err(|e| e.to_string())?;
        }
        let cloud = Self {
            child,
            url: line.trim().to_owned(),
            journal,
            client: crate::http_client(),
        };
        if cloud.url.starts_with("http://") {
            Ok(cloud)
        } else {
            Err(format!("expected the cloud to print its URL, got {line:?}"))
        }
    }

    /// Returns the cloud's base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    async fn control<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        payload: Value,
    ) -> Result<T, String> {
        let request = self
            .client
            .post(format!("{}/control/{endpoint}", self.url))
            .timeout(TEST_TIMEOUT)
            .body(payload.to_string());
        let response = request.send().await.map_err(|e| e.to_string())?;
        let status = response.status();
        let text = response.text().await.map_err(|e| e.to_string())?;
        if !status.is_success() {
            return Err(format!(
                "the cloud rejected control request {endpoint}: {status} {text}"
            ));
        }
        let text = if text.is_empty() { "null" } else { &text };
        serde_json::from_str(text).map_err(|e| format!("{e} in {text}"))
    }

    /// Sets the behaviour for subsequent calls.
    ///
    /// # Errors
    ///
    /// Returns an error if the control request fails.
    pub async fn set_behaviour(&self, behaviour: &Behaviour) -> Result<(), String> {
        self.control("behave", json!(behaviour)).await
    }

    /// Returns all existing objects.
    ///
    /// # Errors
    ///
    /// Returns an error if the control request fails.
    pub async fn inventory(&self) -> Result<Vec<Object>, String> {
        self.control("inventory", Value::Null).await
    }

    /// Makes the cloud start or stop reporting an existing object as missing.
    ///
    /// # Errors
    ///
    /// Returns an error if the control request fails.
    pub async fn set_hidden(&self, id: &str, is_hidden: bool) -> Result<(), String> {
        self.control("hide", json!({ "id": id, "hidden": is_hidden }))
            .await
    }

    /// Deletes an object out of band, and returns whether the object existed.
    ///
    /// # Errors
    ///
    /// Returns an error if the control request fails.
    pub async fn remove(&self, id: &str) -> Result<bool, String> {
        self.control("remove", json!({ "id": id })).await
    }

    /// Changes an object's value out of band, and returns whether the object existed.
    ///
    /// # Errors
    ///
    /// Returns an error if the control request fails.
    pub async fn change(&self, id: &str, value: u64) -> Result<bool, String> {
        self.control("change", json!({ "id": id, "value": value }))
            .await
    }

    /// Returns all journal records so far.
    ///
    /// # Errors
    ///
    /// Returns an error if the journal cannot be read.
    pub fn journal(&self) -> Result<Vec<Record>, String> {
        read_journal(&self.journal)
    }
}

impl Drop for CloudProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
