//! Periodically revalidates the credentials of open calls. A token or certificate can expire or be
//! revoked during a long-lived call such as a watch.

use std::time::{Duration, Instant};

use anneal_store::network::Tls;
use tokio_util::sync::CancellationToken;

use super::auth_layer::AuthLayer;

/// Interval between checks for new revocations.
const REVOCATION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between full revalidations, which detect expired credentials.
const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Closes connections whose credentials are no longer valid, until the member stops.
pub(super) async fn run(auth: AuthLayer, tls: Option<Tls>, stop: CancellationToken) {
    let mut changed = 0;
    let mut last_check = Instant::now();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(REVOCATION_POLL_INTERVAL) => {}
        }
        let now = auth.authenticator.last_access_change();
        if now == changed && last_check.elapsed() < FULL_CHECK_INTERVAL {
            continue;
        }
        if now != changed
            && let Some(tls) = &tls
        {
            tls.set_revoked(auth.authenticator.revoked_digests());
        }
        (changed, last_check) = (now, Instant::now());
        let cut = auth
            .connections
            .close_unless(|credentials| auth.authenticator.is_still_valid(credentials));
        if cut > 0 {
            tracing::info!(
                cut,
                "closed connections whose credentials expired or were revoked"
            );
        }
    }
}
