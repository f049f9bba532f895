//! A Terraform provider for tests.
//!
//! Objects are stored in the simulated cloud, which records every effect. Faults are injected
//! through resource attributes (see [`fault`]) or environment variables:
//!
//! | variable | meaning |
//! |---|---|
//! | `REHEARSAL_PROTOCOL` | plugin protocol version: `5` or `6` |
//! | `REHEARSAL_START` | startup failure: `garbage`, `silent`, `panic`, or `old` for an obsolete protocol version |
//! | `REHEARSAL_IDENTITY` | disables resource identities: `none` offers no alternative, `name` imports by name, `listed` supports listing |
//! | `REHEARSAL_IDENTITY_VERSION` | identity schema version; if set, the host must store identities (see [`identity`]) |
//! | `REHEARSAL_TYPES` | number of extra resource types, to simulate the schemas of the largest providers |
//! | `REHEARSAL_CREDENTIALS` | file read at configuration; once its contents change, calls fail to authenticate |
//! | `REHEARSAL_LOGIN` | if set, `rehearsal_login` issues tokens that expire (see [`login`]) |
//! | `REHEARSAL_ARCHIVE` | if set, offers the data sources `archive_file` and `rehearsal_build`, which pack nothing (see [`archive`]) |
//! | `REHEARSAL_LEGACY` | if set, plans and results claim to come from the legacy SDK |
//! | `REHEARSAL_MODE` | file read on every call: `null_plan`, `rename_in_plan`, `defer_read`, `null_upgrade`, `normalize`, `reject_import`, `crash_import`, `keep_password`, `needs_password`, `renew`, `hang` for data sources, `account=ID` for the account in ARNs, or `comment=TEXT` for the comment that reads return |
//! | `REHEARSAL_NEEDS_SCHEMA` | if set, a process serves resources only after it has sent its schemas |
//! | `REHEARSAL_SCHEMA_VERSION` | schema version of `rehearsal_thing`; 1 by default |
//! | `REHEARSAL_SLOW_CLOUD` | address of the cloud of the tests on separate hosts; replaces all resource types (see [`slow`]) |
//! | `REHEARSAL_AWS` | directory of objects; replaces all types by imitations of AWS's (see [`aws`]) |
//! | `REHEARSAL_ENDPOINT` | default of the provider's `endpoint` |
//! | `REHEARSAL_GATE` | address of a server that can delay each request to the cloud (see [`gate`]) |
//! | `REHEARSAL_SCRIPT` | shell script that each data source runs if it exists, as `external` would |
//! | `REHEARSAL_CALLS` | file to which each call appends the process ID and method name |
//!
//! An object whose comment is `needs=FILE` cannot be planned until that file exists, and is
//! deferred if the host allows that. An object can also name files that the provider reads while it
//! plans (see [`upload`]).
//!
//! The provider depends on Anneal only through the crate that encodes and decodes Terraform values.

mod archive;
mod aws;
mod cloud;
mod directory;
mod extensions;
mod fault;
mod gate;
mod identity;
mod lifecycle;
mod login;
mod objects;
mod schemas;
mod serve;
mod slow;
mod to_wire;
mod unary;
mod upload;

use std::path::PathBuf;
use std::process::ExitCode;

use tokio::net::UnixListener;

/// Value that the host passes in the go-plugin handshake to show that it is launching this binary
/// as a plugin.
const MAGIC_COOKIE: &str = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2";

fn main() -> ExitCode {
    // This binary also serves as the plugin supervisor, so tests need no second executable.
    if let Some(code) = anneal_terraform::companion_main() {
        return code;
    }
    run_provider()
}

#[tokio::main]
async fn run_provider() -> ExitCode {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    if variable("TF_PLUGIN_MAGIC_COOKIE") != MAGIC_COOKIE {
        eprintln!("This binary is a plugin. These are not meant to be executed directly.");
        return ExitCode::FAILURE;
    }
    // The HTTP client requires a crypto provider even without TLS. Installation fails only if a
    // provider is already installed.
    #[expect(
        deprecated,
        reason = "the replacement, aws-lc-rs, takes minutes to compile"
    )]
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
    let extra_types = variable("REHEARSAL_TYPES").parse().unwrap_or(0);
    let served = serve::serve(listener, protocol, extra_types).await;
    let _ = std::fs::remove_file(&socket);
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
