//! Client methods for the `Events` service.

use anneal_proto::v1;

use crate::{
    client::Client,
    follow::{Follow, Goal},
    name::{Read, StackName},
    pages::Pages,
    watch::{From, Watch, events_stub},
};

impl Client {
    /// Lists a stack's retained events, oldest first, optionally filtered by resource.
    pub fn list_events(
        &self,
        stack: &StackName,
        resource: Option<&str>,
        read: Read,
    ) -> Pages<v1::Event> {
        let client = self.clone();
        let reference = stack.reference(read);
        let resource = resource.unwrap_or_default().to_owned();
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::ListEventsRequest {
                stack: Some(reference.clone()),
                resource: resource.clone(),
                page_token,
                ..Default::default()
            };
            async move {
                let reply = client
                    .read(|channel| {
                        let request = request.clone();
                        async move { events_stub(channel).list(request).await }
                    })
                    .await?;
                Ok((reply.events, reply.next_page_token))
            }
        })
    }

    /// Returns the newest event of a stack, or `None` if the cluster retains none.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist.
    pub async fn newest_event(&self, stack: &StackName) -> Result<Option<v1::Event>, crate::Error> {
        Ok(self.newest_events(stack, 1).await?.into_iter().next())
    }

    /// Returns up to `limit` events of a stack, newest first.
    pub(crate) async fn newest_events(
        &self,
        stack: &StackName,
        limit: u32,
    ) -> Result<Vec<v1::Event>, crate::Error> {
        let request = v1::ListEventsRequest {
            stack: Some(stack.reference(Read::default())),
            page_size: limit,
            newest_first: true,
            ..Default::default()
        };
        let reply = self.read(|channel| {
            let request = request.clone();
            async move { events_stub(channel).list(request).await }
        });
        Ok(reply.await?.events)
    }

    /// Returns the events of a resource and of its stack, newest first. They reach back to the log
    /// entry `index` or beyond, unless the cluster no longer retains such events.
    pub(crate) async fn resource_events_back_to(
        &self,
        stack: &StackName,
        resource: &str,
        index: u64,
    ) -> Result<Vec<v1::Event>, crate::Error> {
        let mut request = v1::ListEventsRequest {
            stack: Some(stack.reference(Read::default())),
            resource: resource.to_owned(),
            with_stack: true,
            newest_first: true,
            ..Default::default()
        };
        let mut events = Vec::new();
        loop {
            let reply = self
                .read(|channel| {
                    let request = request.clone();
                    async move { events_stub(channel).list(request).await }
                })
                .await?;
            let is_far_enough = reply.events.last().is_some_and(|it| it.index <= index);
            events.extend(reply.events);
            if is_far_enough || reply.next_page_token.is_empty() {
                return Ok(events);
            }
            request.page_token = reply.next_page_token;
        }
    }

    /// Streams a stack's events in order, without gaps or duplicates, even if members fail.
    ///
    /// With `snapshots`, the stream also yields the stack whenever its status or resource counts
    /// change.
    pub fn watch(&self, stack: &StackName, from: From, snapshots: bool) -> Watch {
        Watch::new(self.clone(), stack.clone(), from, snapshots)
    }

    /// Like [`Client::watch`], but streams the events of every stack in a namespace. The stream
    /// never includes snapshots of a stack's state.
    pub fn watch_namespace(&self, namespace: &str, from: From) -> Watch {
        Watch::new(self.clone(), StackName::within(namespace, ""), from, false)
    }

    /// Tracks a stack's progress after a change, until the stack reaches `goal` or fails.
    ///
    /// `index` is the log index in the cluster's reply to the change. States of the stack from
    /// before that index are ignored.
    pub fn follow(&self, stack: &StackName, goal: Goal, index: u64) -> Follow {
        Follow::new(self.clone(), stack.clone(), goal, index)
    }
}
