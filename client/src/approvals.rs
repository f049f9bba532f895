//! Client methods that list and approve held actions, which are destructive actions that wait for
//! an operator's consent.

use anneal_proto::v1;

use crate::{
    client::Client,
    error::Error,
    name::{Read, RequestId, StackName},
    pages::Pages,
    stacks::stacks_stub,
};

impl Client {
    /// Returns all actions of a stack that are held until an operator approves them.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn list_held(&self, stack: &StackName) -> Result<Vec<v1::HeldAction>, Error> {
        let client = self.clone();
        let reference = stack.reference(Read::default());
        let pages = Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::ListHeldRequest {
                stack: Some(reference.clone()),
                page_token,
                page_size: 0,
            };
            async move {
                let send = |channel| {
                    let request = request.clone();
                    async move { stacks_stub(channel).list_held(request).await }
                };
                let reply = client.read(send).await?;
                Ok((reply.actions, reply.next_page_token))
            }
        });
        pages.all().await
    }

    /// Approves 1 to 1,000 actions that [`Client::list_held`] returned. Actions that are no longer
    /// held are ignored.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or the cluster is unavailable.
    pub async fn approve(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        actions: &[v1::HeldAction],
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ApproveRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            actions: actions.to_vec(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).approve(request).await }
        };
        self.change(request_id, send).await
    }
}
