//! An authenticated SSH session that runs commands and writes files.

use std::fmt;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use russh::client::{self, Handle, KeyboardInteractiveAuthResponse};
use russh::keys::agent::client::AgentClient;
use russh::keys::{PrivateKey, PrivateKeyWithHashAlg, PublicKey, PublicKeyOrCertificate};
use russh::{ChannelMsg, ChannelReadHalf, Error};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::transcript::Transcript;

/// Interval between SSH keepalive requests. The session ends after `KEEPALIVE_MAX` unanswered
/// requests.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_MAX: usize = 12;
/// Maximum number of prompts that are answered with the password.
const PROMPT_ROUNDS: usize = 3;

/// A host, with the credentials for logging in.
pub(super) struct Endpoint {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) user: String,
    /// The SSH password, or an empty string if no password is configured.
    pub(super) password: String,
    pub(super) private_key: Option<Arc<PrivateKey>>,
    /// The server's expected public key. If `None`, any key is accepted, as in OpenTofu.
    pub(super) host_key: Option<PublicKey>,
    pub(super) use_agent: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} port {}", self.user, self.host, self.port)
    }
}

struct HostKeyCheck(Option<PublicKey>);

impl client::Handler for HostKeyCheck {
    type Error = Error;

    async fn check_server_key(&mut self, key: &PublicKeyOrCertificate) -> Result<bool, Error> {
        let expected = self.0.as_ref();
        Ok(expected.is_none_or(|it| it.key_data() == key.public_key().key_data()))
    }
}

/// Shuts the TCP connection down on drop. Dropping the SSH library's session handle is not enough,
/// because a background task of the library owns the stream.
struct Socket(std::net::TcpStream);

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

async fn dial(endpoint: &Endpoint) -> std::io::Result<(TcpStream, Socket)> {
    let stream = TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await?;
    stream.set_nodelay(true)?;
    let stream = stream.into_std()?;
    let socket = Socket(stream.try_clone()?);
    Ok((TcpStream::from_std(stream)?, socket))
}

pub(super) struct Session {
    handle: Handle<HostKeyCheck>,
    _bastion: Option<Handle<HostKeyCheck>>,
    _socket: Socket,
}

impl Session {
    pub(super) async fn open(
        target: &Endpoint,
        bastion: Option<&Endpoint>,
    ) -> Result<Self, String> {
        let Some(bastion) = bastion else {
            let (stream, socket) = dial(target).await.map_err(|error| error.to_string())?;
            return Ok(Self {
                handle: log_in(stream, target).await?,
                _bastion: None,
                _socket: socket,
            });
        };
        let failed = |error: &dyn fmt::Display| format!("bastion {bastion}: {error}");
        let (stream, socket) = dial(bastion).await.map_err(|error| failed(&error))?;
        let hop = log_in(stream, bastion).await;
        let hop = hop.map_err(|error| failed(&error))?;
        let tunnel = hop.channel_open_direct_tcpip(&*target.host, target.port.into(), "0.0.0.0", 0);
        let tunnel = tunnel.await.map_err(|error| failed(&error))?;
        Ok(Self {
            handle: log_in(tunnel.into_stream(), target).await?,
            _bastion: Some(hop),
            _socket: socket,
        })
    }

    /// Runs `command` in a pseudo-terminal, so that the command gets `SIGHUP` when the connection
    /// closes.
    pub(super) async fn run(&self, command: &str, output: &mut Transcript) -> Result<(), String> {
        let channel = self.handle.channel_open_session().await.map_err(lost)?;
        let terminal = channel.request_pty(false, "xterm", 80, 40, 0, 0, &[]);
        terminal.await.map_err(lost)?;
        channel.exec(true, command).await.map_err(lost)?;
        let (mut reader, _writer) = channel.split();
        wait_for_exit(&mut reader, output).await
    }

    /// Runs `command` with `input` as its standard input.
    pub(super) async fn pipe(
        &self,
        command: &str,
        input: impl AsyncRead + Unpin,
        output: &mut Transcript,
    ) -> Result<(), String> {
        let channel = self.handle.channel_open_session().await.map_err(lost)?;
        channel.exec(true, command).await.map_err(lost)?;
        let (mut reader, writer) = channel.split();
        let mut exit = std::pin::pin!(wait_for_exit(&mut reader, output));
        // Watch for the command's exit while writing. A failed command stops reading its input, so
        // the write alone could block forever.
        let written = tokio::select! {
            result = &mut exit => return result,
            written = writer.data(input) => written,
        };
        // If the channel is already closed, the exit status tells why.
        let _ = writer.eof().await;
        exit.await?;
        written.map_err(|error| format!("did not receive all data: {error}"))
    }
}

fn lost(error: Error) -> String {
    format!("lost its SSH connection: {error}")
}

/// Collects the remote command's output until the command exits. An error is a phrase to put after
/// the command's name, such as "exited with status 1".
async fn wait_for_exit(
    reader: &mut ChannelReadHalf,
    output: &mut Transcript,
) -> Result<(), String> {
    let mut result = Err("ended without an exit status; the connection was lost".to_owned());
    while let Some(message) = reader.wait().await {
        match message {
            ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. } => output.push(&data),
            ChannelMsg::ExitStatus { exit_status: 0 } => result = Ok(()),
            ChannelMsg::ExitStatus { exit_status } => {
                result = Err(format!("exited with status {exit_status}"));
            }
            ChannelMsg::ExitSignal { signal_name, .. } => {
                result = Err(format!("was killed by signal {signal_name:?}"));
            }
            ChannelMsg::Failure => return Err("was rejected by the SSH server".to_owned()),
            ChannelMsg::Close => break,
            _ => {}
        }
    }
    result
}

async fn log_in(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    endpoint: &Endpoint,
) -> Result<Handle<HostKeyCheck>, String> {
    let mut config = client::Config::default();
    config.keepalive_interval = Some(KEEPALIVE_INTERVAL);
    config.keepalive_max = KEEPALIVE_MAX;
    if let Some(key) = &endpoint.host_key {
        // Prefer the algorithm of the configured host key. A server has keys of several types, and
        // might otherwise present a key that does not match.
        let wanted = key.algorithm();
        let is_wanted = |it: &russh::keys::Algorithm| {
            *it == wanted || (it.clone().is_rsa() && wanted.clone().is_rsa())
        };
        (config.preferred.key.to_mut()).sort_by_key(|algorithm| !is_wanted(algorithm));
    }
    let check = HostKeyCheck(endpoint.host_key.clone());
    let connected = client::connect_stream(Arc::new(config), stream, check).await;
    let mut handle = connected.map_err(|error| match error {
        Error::UnknownKey => "the server's key does not match the configured host key".to_owned(),
        error => error.to_string(),
    })?;
    match authenticate(&mut handle, endpoint).await {
        Ok(true) => Ok(handle),
        Ok(false) => Err("the server rejected the credentials".to_owned()),
        Err(error) => Err(format!("authentication failed: {error}")),
    }
}

/// Tries the private key, the password and the agent, in that order.
async fn authenticate(
    handle: &mut Handle<HostKeyCheck>,
    endpoint: &Endpoint,
) -> Result<bool, Error> {
    let (user, password) = (endpoint.user.as_str(), endpoint.password.as_str());
    let rsa_hash = handle.best_supported_rsa_hash().await?.flatten();
    if let Some(key) = &endpoint.private_key {
        let key = PrivateKeyWithHashAlg::new(key.clone(), rsa_hash);
        if handle.authenticate_publickey(user, key).await?.success() {
            return Ok(true);
        }
    }
    if !password.is_empty()
        && (handle
            .authenticate_password(user, password)
            .await?
            .success()
            || answer_prompts(handle, user, password).await?)
    {
        return Ok(true);
    }
    if endpoint.use_agent
        && let Ok(mut agent) = AgentClient::connect_env().await
    {
        for identity in agent.request_identities().await.unwrap_or_default() {
            let key = identity.public_key().into_owned();
            let hash = rsa_hash.filter(|_| key.algorithm().is_rsa());
            let result = handle.authenticate_publickey_with(user, key, hash, &mut agent);
            if result.await.is_ok_and(|result| result.success()) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Sends the password through keyboard-interactive authentication, which PAM setups require.
async fn answer_prompts(
    handle: &mut Handle<HostKeyCheck>,
    user: &str,
    password: &str,
) -> Result<bool, Error> {
    let mut response = (handle.authenticate_keyboard_interactive_start(user, None)).await?;
    for _ in 0..PROMPT_ROUNDS {
        let KeyboardInteractiveAuthResponse::InfoRequest { prompts, .. } = &response else {
            break;
        };
        let answers = vec![password.to_owned(); prompts.len()];
        response = (handle.authenticate_keyboard_interactive_respond(answers)).await?;
    }
    Ok(matches!(response, KeyboardInteractiveAuthResponse::Success))
}

/// Quotes a remote path for the shell. A relative path starts in the user's home directory.
pub(super) fn quote(path: &str) -> String {
    let path = match path {
        "~" => "",
        _ => path.strip_prefix("~/").unwrap_or(path),
    };
    let prefix = if path.starts_with('/') { "" } else { "./" };
    format!("'{prefix}{}'", path.replace('\'', r"'\''"))
}
