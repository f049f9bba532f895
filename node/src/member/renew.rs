//! Reloads certificates and the encryption key when their files change or on request, and warns
//! before certificates expire.

use std::{
    collections::HashMap,
    convert::Infallible,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anneal_store::network::Tls;
use tokio::{sync::Notify, time::timeout};
use tokio_util::sync::CancellationToken;

use super::Encryption;

/// Interval between checks for changed files.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long before a certificate's expiry to start warning. Leaves enough time even if logs are
/// only reviewed weekly.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(30 * 86_400);
/// Interval at which an expiry warning is repeated.
const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(86_400);

/// Runs until the member stops. Notifying `reload_requested` forces an immediate reload and logs
/// the result.
pub(super) async fn run(
    tls: Option<Tls>,
    encryption: Encryption,
    reload_requested: Arc<Notify>,
    stop: CancellationToken,
) {
    (stop.run_until_cancelled(forever(tls, encryption, reload_requested))).await;
}

/// Like [`run`], for a member that is still starting.
pub(super) async fn forever(
    tls: Option<Tls>,
    encryption: Encryption,
    reload_requested: Arc<Notify>,
) -> Infallible {
    let mut certificates = tls.map(|tls| CertificateMonitor {
        tls,
        last_error: String::new(),
        warned: HashMap::new(),
    });
    loop {
        if let Some(certificates) = &mut certificates {
            certificates.warn_about_expiry();
        }
        let waited = timeout(POLL_INTERVAL, reload_requested.notified()).await;
        let is_forced = waited.is_ok();
        if let Some(certificates) = &mut certificates {
            certificates.reload(is_forced).await;
        }
        match encryption.reload(is_forced).await {
            Ok(true) => tracing::info!(
                key_id = encryption.data().master_id(),
                "a new encryption key is in use; keep the previous key for as long as you keep \
                 backups that were written with it"
            ),
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, "failed to reload the encryption key; continuing with the previous key");
            }
        }
    }
}

struct CertificateMonitor {
    tls: Tls,
    /// The last reload error, remembered so that a repeated error is logged only once.
    last_error: String,
    /// The expiry warnings logged so far. Maps `(file, has_expired)` to `(expiry time, time of the
    /// warning)`.
    warned: HashMap<(PathBuf, bool), (SystemTime, SystemTime)>,
}

impl CertificateMonitor {
    async fn reload(&mut self, is_forced: bool) {
        let tls = self.tls.clone();
        let read = tokio::task::spawn_blocking(move || tls.reload()).await;
        match read {
            Ok(Ok(changed)) => {
                self.last_error.clear();
                match (changed, is_forced) {
                    (true, _) => tracing::info!("reloaded the certificates"),
                    (false, true) => tracing::info!("the certificates are unchanged"),
                    (false, false) => {}
                }
            }
            Ok(Err(error)) => {
                let message = error.to_string();
                if is_forced || message != self.last_error {
                    tracing::error!(%error, "failed to reload the certificates; continuing with the previous certificates");
                }
                self.last_error = message;
            }
            Err(panic) => tracing::error!(%panic, "the certificate reload task panicked"),
        }
    }

    fn warn_about_expiry(&mut self) {
        let now = SystemTime::now();
        for (file, name, end) in self.tls.expirations() {
            let file = (file.to_owned(), end <= now);
            let last_warning = self.warned.get(&file);
            let already_warned = last_warning.is_some_and(|(of, at)| {
                *of == end
                    && now
                        .duration_since(*at)
                        .is_ok_and(|since| since < EXPIRY_WARNING_INTERVAL)
            });
            if already_warned || end > now + EXPIRY_WARNING_PERIOD {
                continue;
            }
            let at = humantime::format_rfc3339_seconds(end);
            let file_name = file.0.display();
            if end <= now {
                tracing::error!(%file_name, name, %at, "a certificate has expired and can no longer be used for connections")
            } else {
                tracing::warn!(%file_name, name, %at, "a certificate expires soon: replace the file with a new certificate, \
                     which is loaded automatically")
            }
            self.warned.insert(file, (end, now));
        }
    }
}
