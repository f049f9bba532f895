//! A Terraform provider for tests. Its objects stand in the simulated cloud, which writes down every effect, and it fails as
//! its resources say ([`fault`]) or as variables do:
//!
//! | variable | meaning |
//! |---|---|
//! | `REHEARSAL_PROTOCOL` | the version of the protocol that it speaks: `5`, or `6` |
//! | `REHEARSAL_START` | how it fails at its start: `garbage`, `silent`, `panic`, or `old` for a protocol that nobody speaks any more |
//! | `REHEARSAL_IDENTITY` | `none`: it can't say by what objects are known for good; `name`: neither, and it imports them by their names; `listed`: neither, and it lists them |
//! | `REHEARSAL_TYPES` | so many more resource types, for schemas as large as those of the largest clouds |
//! | `REHEARSAL_CREDENTIALS` | a file that is read at configuration; once its contents change, calls fail to authenticate |
//! | `REHEARSAL_LEGACY` | if set, plans and results claim to come from the legacy SDK |
//! | `REHEARSAL_MODE` | a file that is read at every call: `null_plan`, `defer_read`, `null_upgrade`, `reject_import`, or `account=ID` for the account in ARNs |
//! | `REHEARSAL_SCHEMA_VERSION` | the schema version of `rehearsal_thing`; 1 by default |
//! | `REHEARSAL_CALLS` | a file that gets a line for each call: the process, and the method |
//!
//! It knows nothing of Anneal but the crate that reads and writes values.

mod cloud;
mod fault;
mod lifecycle;
mod objects;
mod schemas;
mod serve;
mod to_wire;

use std::path::PathBuf;
use std::process::ExitCode;

use tokio::net::UnixListener;

/// How a host shows that it has started this on purpose.
const MAGIC_COOKIE: &str = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2";

fn main() -> ExitCode {
    // So tests need no other program for the keeper of this one.
    if let Some(code) = anneal_terraform::companion_main() {
        return code;
    }
    provide()
}

#[tokio::main]
async fn provide() -> ExitCode {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    if variable("TF_PLUGIN_MAGIC_COOKIE") != MAGIC_COOKIE {
        eprintln!("This binary is a plugin. These are not meant to be executed directly.");
        return ExitCode::FAILURE;
    }
    // The HTTP client wants to have one, although the cloud has no certificate. Fails only if there is one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let protocol = match variable("REHEARSAL_START").as_str() {
        "garbage" => {
            println!("Hello! I am no provider.");
            return ExitCode::SUCCESS;
        }
        "silent" => return std::future::pending().await,
        "panic" => {
            eprintln!("panic: rehearsed at the start\n\ngoroutine 1 [running]:");
            return ExitCode::from(2);
        }
        "old" => 4,
        _ if variable("REHEARSAL_PROTOCOL") == "6" => 6,
        _ => 5,
    };
    let dir = std::env::var_os("PLUGIN_UNIX_SOCKET_DIR").map(PathBuf::from);
    let dir = dir.unwrap_or_else(std::env::temp_dir);
    let socket = dir.join(format!("plugin{}", std::process::id()));
    let listener = match UnixListener::bind(&socket) {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("{}: {error}", socket.display());
            return ExitCode::FAILURE;
        }
    };
    println!("1|{protocol}|unix|{}|grpc|", socket.display());
    let more_types = variable("REHEARSAL_TYPES").parse().unwrap_or(0);
    let served = serve::serve(listener, protocol, more_types).await;
    let _ = std::fs::remove_file(&socket);
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
