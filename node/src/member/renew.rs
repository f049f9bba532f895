//! Certificates and the encryption key are read again when their files have changed, or when somebody asks for it. The end of
//! certificates is told in time.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anneal_store::network::Tls;
use tokio::{sync::Notify, time::timeout};
use tokio_util::sync::CancellationToken;

use super::Encryption;

/// Between two looks at the files.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Time to make new ones, also for whoever reads his logs once a week.
const TELL_BEFORE: Duration = Duration::from_secs(30 * 86_400);
/// What was told is told again.
const TELL_EVERY: Duration = Duration::from_secs(86_400);

/// Goes on until the member stops. `asked`: somebody wants it now, and to hear of it.
pub(super) async fn keep(
    tls: Option<Tls>,
    encryption: Encryption,
    asked: Arc<Notify>,
    stop: CancellationToken,
) {
    let mut certificates = tls.map(|tls| Certificates {
        tls,
        refused: String::new(),
        told: HashMap::new(),
    });
    loop {
        if let Some(certificates) = &mut certificates {
            certificates.tell_ends();
        }
        let waited = tokio::select! {
            () = stop.cancelled() => return,
            waited = timeout(LOOK_EVERY, asked.notified()) => waited,
        };
        let is_asked = waited.is_ok();
        if let Some(certificates) = &mut certificates {
            certificates.read(is_asked).await;
        }
        match encryption.reload(is_asked).await {
            Ok(true) => tracing::info!(
                key_id = encryption.data().master_id(),
                "a new encryption key is in use; keep the previous key for as long as you keep \
                 backups that were written with it"
            ),
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, "a new encryption key is not used; the one of before stays in use");
            }
        }
    }
}

struct Certificates {
    tls: Tls,
    /// Why they could not be read last: said once.
    refused: String,
    /// Ends that were told, by file, and when.
    told: HashMap<(PathBuf, bool), (SystemTime, SystemTime)>,
}

impl Certificates {
    async fn read(&mut self, asked: bool) {
        let tls = self.tls.clone();
        let read = tokio::task::spawn_blocking(move || tls.reload()).await;
        match read {
            Ok(Ok(changed)) => {
                self.refused.clear();
                match (changed, asked) {
                    (true, _) => tracing::info!("new certificates are in use"),
                    (false, true) => tracing::info!("the certificates are as before"),
                    (false, false) => {}
                }
            }
            Ok(Err(error)) => {
                let why = error.to_string();
                if asked || why != self.refused {
                    tracing::error!(%error, "new certificates are not used; those of before stay in use");
                }
                self.refused = why;
            }
            Err(panic) => tracing::error!(%panic, "certificates can't be read"),
        }
    }

    fn tell_ends(&mut self) {
        let now = SystemTime::now();
        for (file, name, end) in self.tls.ends() {
            let file = (file.to_owned(), end <= now);
            let known = self.told.get(&file);
            let is_told = known.is_some_and(|(of, at)| {
                *of == end
                    && now
                        .duration_since(*at)
                        .is_ok_and(|since| since < TELL_EVERY)
            });
            if is_told || end > now + TELL_BEFORE {
                continue;
            }
            let at = humantime::format_rfc3339_seconds(end);
            let file_name = file.0.display();
            match end <= now {
                true => {
                    tracing::error!(%file_name, name, %at, "a certificate has ended: nobody can connect with it")
                }
                false => {
                    tracing::warn!(%file_name, name, %at, "a certificate ends soon: make a new one, it is used as soon as it is in the file")
                }
            }
            self.told.insert(file, (end, now));
        }
    }
}
