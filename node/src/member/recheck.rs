//! Callers are looked at again while their calls are open: a token or certificate may end, or be revoked, and a watch never ends by
//! itself.

use std::time::{Duration, Instant};

use anneal_store::network::Tls;
use tokio_util::sync::CancellationToken;

use super::door::Door;

/// Between two looks at whether anything was revoked.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// What ends by itself is noticed within this.
const ALL_EVERY: Duration = Duration::from_secs(10);

/// Goes on until the member stops.
pub(super) async fn keep(door: Door, tls: Option<Tls>, stop: CancellationToken) {
    let mut changed = 0;
    let mut looked = Instant::now();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let now = door.callers.changed();
        if now == changed && looked.elapsed() < ALL_EVERY {
            continue;
        }
        if now != changed
            && let Some(tls) = &tls
        {
            tls.set_revoked(door.callers.revoked());
        }
        (changed, looked) = (now, Instant::now());
        let cut = door
            .connections
            .cut_unless(|proof| door.callers.may_go_on(proof));
        if cut > 0 {
            tracing::info!(
                cut,
                "connections were ended, since whoever called may not any more"
            );
        }
    }
}
