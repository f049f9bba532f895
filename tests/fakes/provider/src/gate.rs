//! Lets a test delay any request to the cloud, for longer than the request's timeout.
//!
//! If `REHEARSAL_GATE` is set, the provider describes each request to that address in a line of
//! JSON, and waits for a byte in reply. The line includes `REHEARSAL_TOKEN`, which tells the test
//! whose credentials the provider has.

use std::{env, io, process};

use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Waits until the gate lets a request for the object `name` of `stack` pass.
pub(crate) async fn pass(method: &str, stack: &str, name: &str) -> Result<(), String> {
    let Ok(address) = env::var("REHEARSAL_GATE") else {
        return Ok(());
    };
    let call = json!({
        "pid": process::id(),
        "token": env::var("REHEARSAL_TOKEN").unwrap_or_default(),
        "method": method,
        "stack": stack,
        "name": name,
    });
    // A separate task ignores the cancellation of the gRPC call, as a careless provider does. Only
    // the end of the process then closes the connection.
    let waiting = tokio::spawn(async move {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(format!("{call}\n").as_bytes()).await?;
        stream.read_u8().await.map(drop)
    });
    let result: io::Result<()> = waiting.await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| format!("cannot pass the gate: {error}"))
}
