//! Shares a connection between consecutive requests, because connecting to a supervisor costs more
//! than validating a resource.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

/// How long a connection is reused. Limited because an open connection keeps its plugin running.
const MAX_AGE: Duration = Duration::from_secs(1);

/// A connection that is opened on demand, and closed on drop or after [`MAX_AGE`].
pub(super) struct ReusedConnection<C>(Arc<Mutex<Option<C>>>);

impl<C: Clone + Send + 'static> ReusedConnection<C> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Sends a request without side effects. If a reused connection fails, repeats the request on
    /// a new connection.
    pub(super) async fn send<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        connect: impl Future<Output = Result<C, E>>,
        request: impl Fn(C) -> F,
    ) -> Result<T, E> {
        let open = self.0.lock().await.clone();
        if let Some(connection) = open
            && let Ok(response) = request(connection).await
        {
            return Ok(response);
        }
        let connection = connect.await?;
        *self.0.lock().await = Some(connection.clone());
        let slot = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            tokio::time::sleep(MAX_AGE).await;
            if let Some(slot) = slot.upgrade() {
                *slot.lock().await = None;
            }
        });
        request(connection).await
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn connection_is_reused_until_it_breaks_or_expires() {
        let reused = ReusedConnection::new();
        let send = |new: u8, broken: u8| {
            let request = move |used| ready(if used == broken { Err(()) } else { Ok(used) });
            reused.send(ready(Ok(new)), request)
        };
        assert_eq!(send(1, 0).await, Ok(1));
        assert_eq!(send(2, 0).await, Ok(1));
        assert_eq!(send(3, 1).await, Ok(3));
        let expiry = async {
            while send(4, 0).await == Ok(3) {
                tokio::time::sleep(MAX_AGE / 10).await;
            }
        };
        tokio::time::timeout(60 * MAX_AGE, expiry).await.unwrap();
    }
}
