//! An in-process member with an engine, and a client connected over loopback.

use std::path::PathBuf;

use anneal_client::{Client, Ended, Error, Goal, Read, RequestId, StackName, Submission, Text, v1};
use anneal_node::{Config, Member};
use anneal_provider::{Companion, Registry};
use anneal_test_support::TEST_TIMEOUT;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::cluster::{config, start_with};

pub(crate) struct TestServer {
    pub(crate) client: Client,
    pub(crate) member: Member,
    directory: tempfile::TempDir,
}

impl TestServer {
    /// Sends a raw HTTP request and returns the response head and body. The request must include
    /// `Connection: close`.
    pub(crate) async fn http(&self, request: &str) -> (String, String) {
        let address = self.member.address();
        let mut stream = TcpStream::connect(address)
            .await
            .expect("failed to connect");
        let sent = stream.write_all(request.as_bytes()).await;
        sent.expect("failed to send the request");
        let mut response = String::new();
        let read = stream.read_to_string(&mut response).await;
        read.expect("failed to read the response");
        let (head, body) = response
            .split_once("\r\n\r\n")
            .expect("the response should have a head and a body");
        (head.to_owned(), body.to_owned())
    }

    pub(crate) async fn new() -> Self {
        Self::with(|_| {}).await
    }

    pub(crate) async fn with(settings: impl FnOnce(&mut Config)) -> Self {
        Self::with_registry(Registry::built_in(&Companion::this_program()), settings).await
    }

    pub(crate) async fn with_registry(
        registry: Registry,
        settings: impl FnOnce(&mut Config),
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let member_directory = directory.path().join("member");
        let mut config = Config {
            capacity: Config::new(&member_directory).capacity,
            ..config(&member_directory, &[])
        };
        settings(&mut config);
        let member = start_with(config, registry).await;
        let client = Client::connect(member.address()).unwrap();
        Self {
            client,
            member,
            directory,
        }
    }

    /// Returns a path in the test's temporary directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) async fn up(&self, name: &str, template: &str) -> Result<v1::SubmitReply, Error> {
        self.client.submit(&up(name, template)).await
    }

    pub(crate) async fn patch(&self, name: &str, patch: &str) -> Result<v1::SubmitReply, Error> {
        let patch = patch.to_owned();
        let submission = Submission::patch(StackName::new(name), "patch.yaml", patch);
        self.client.submit(&submission).await
    }

    /// Follows a submitted revision until the stack reaches a final state.
    pub(crate) async fn wait_for_outcome(&self, name: &str, reply: &v1::SubmitReply) -> Ended {
        let goal = Goal::Converged {
            revision: reply.revision,
        };
        let mut follow = self.client.follow(&StackName::new(name), goal, reply.index);
        // The timeout only guards against hangs, so a large stack gets more time while it progresses.
        let mut unfinished = u64::MAX;
        loop {
            let ended = follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
            let Ended::DeadlinePassed(Some(stack)) = &ended else {
                return ended;
            };
            let counts = stack.counts.unwrap_or_default();
            let left = counts.waiting + counts.ready + counts.in_flight + counts.unwanted;
            if left >= unfinished {
                return ended;
            }
            unfinished = left;
        }
    }

    pub(crate) async fn up_and_converge(&self, name: &str, template: &str) -> Box<v1::Stack> {
        let reply = self.up(name, template).await.unwrap();
        self.wait_converged(name, &reply).await
    }

    pub(crate) async fn wait_converged(
        &self,
        name: &str,
        reply: &v1::SubmitReply,
    ) -> Box<v1::Stack> {
        match self.wait_for_outcome(name, reply).await {
            Ended::Reached(stack) => stack,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn preview(
        &self,
        submission: &Submission,
    ) -> (v1::PreviewSummary, Vec<(String, String)>) {
        let mut preview = self.client.preview(submission).await.unwrap();
        let mut resources = Vec::new();
        while let Some(resource) = preview.next().await.unwrap() {
            resources.push((resource.name, resource.action));
        }
        (preview.summary, resources)
    }

    pub(crate) async fn show(&self, name: &str) -> v1::Stack {
        let name = StackName::new(name);
        self.client
            .show_stack(&name, Read::default())
            .await
            .unwrap()
    }

    pub(crate) async fn template(&self, name: &str) -> String {
        let name = StackName::new(name);
        let read = Read::default();
        self.client.stack_template(&name, read).await.unwrap()
    }
}

pub(crate) fn up(name: &str, template: &str) -> Submission {
    Submission::up(StackName::new(name), "stack.yaml", template.to_owned())
}

pub(crate) fn id() -> RequestId {
    RequestId::fresh()
}

pub(crate) fn file(path: &str, content: &str) -> Text {
    Text::new(path, content.to_owned())
}

/// Prepends the template version to `body`.
pub(crate) fn template(body: &str) -> String {
    format!("heat_template_version: 2021-04-16\n{body}")
}

/// Returns a template with `count` independent `OS::Heat::Value` resources.
pub(crate) fn values(count: usize) -> String {
    let mut resources = String::from("resources:\n");
    for n in 0..count {
        resources.push_str(&format!(
            "  v{n:05}:\n    type: OS::Heat::Value\n    properties: {{value: {n}}}\n"
        ));
    }
    template(&resources)
}
