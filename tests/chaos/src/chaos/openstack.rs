//! Adds stacks of OpenStack resources to a chaos run. They use either the fake OpenStack from
//! `tests/fakes/openstack` or a real deployment.
//!
//! The run's other stacks use a simpler simulated cloud, and the general checkers understand only
//! that cloud. The OpenStack stacks therefore have their own namespace. At the end, their objects
//! are compared with their stored templates.

use std::{net::IpAddr, process};

use anneal_client::{Client, Error, Read, RequestId, StackName, Submission};
use anneal_openstack_fake::FakeOpenStack;
use serde_json::{Map, Value, json};
use tokio::task::JoinHandle;

use super::{
    load::{LONG_TIMEOUT, pause},
    operator::Situation,
    pacer::{Pacer, Quota},
    run::{HANG_GUARD, Run},
};
use anneal_test_harness::{SeededRng, openstack::OpenStack};

/// The namespace of the OpenStack stacks.
pub(super) const NAMESPACE: &str = "openstack";

/// Number of OpenStack stacks. Each stack has one client.
const STACKS: usize = 2;

/// Maximum number of networks per stack.
const NETWORKS: u64 = 3;

/// Range of the pause between two operations on a stack, in milliseconds.
const PAUSE_MS: (u64, u64) = (300, 2_500);

/// Some runs give each client a quota of operations. An OpenStack write counts as this many
/// operations, because it takes several times as much CPU as an ordinary write.
const GRANTS_PER_WRITE: u32 = 3;

/// The image and flavor for new servers.
#[derive(Clone, Debug)]
pub struct ServerSpec {
    /// The name of a Glance image.
    pub image: String,
    /// The name of a Nova flavor.
    pub flavor: String,
}

/// The OpenStack cloud of a run, and the settings for creating objects in that cloud.
pub(super) struct OpenStackTarget {
    pub(super) cloud: OpenStack,
    servers: ServerSpec,
    /// Prefix of every object name, because the cloud may be shared with other users.
    prefix: String,
}

impl OpenStackTarget {
    /// Connects to the cloud configured in the environment if `real` is set. Otherwise starts a
    /// fake cloud on the local address `host`.
    ///
    /// # Errors
    ///
    /// Returns an error if the fake fails to start or authentication fails.
    pub(super) async fn start(host: &str, real: Option<ServerSpec>) -> Result<Self, String> {
        // After a lost create, Anneal waits for the whole request timeout, which is two minutes by
        // default.
        let timeout_seconds = if real.is_some() { "30" } else { "5" };
        let (mut cloud, servers) = match real {
            Some(servers) => (OpenStack::from_environment().await?, servers),
            None => {
                let host: IpAddr = host.parse().map_err(|error| format!("{host}: {error}"))?;
                let servers = ServerSpec {
                    image: "tiny".to_owned(),
                    flavor: "m1.nano".to_owned(),
                };
                (OpenStack::fake_at(host).await?, servers)
            }
        };
        (cloud.variables).push(("OS_API_TIMEOUT".to_owned(), timeout_seconds.to_owned()));
        Ok(Self {
            cloud,
            servers,
            prefix: format!("anneal-chaos-{}-", process::id()),
        })
    }

    /// Returns the fake cloud, or `None` if the cloud is real.
    pub(super) fn fake(&self) -> Option<&FakeOpenStack> {
        self.cloud.fake.as_ref()
    }

    fn stacks(&self) -> Vec<String> {
        (0..STACKS).map(|n| format!("{}{n}", self.prefix)).collect()
    }

    /// Returns the sorted names of this run's existing objects.
    async fn object_names(&self) -> Result<Vec<String>, String> {
        let found = self.cloud.find(&self.prefix).await?;
        let mut names: Vec<_> = found.into_iter().map(|object| object.name).collect();
        names.sort();
        Ok(names)
    }
}

/// Generates a random template whose objects have unique names such as `STACK.port1.2`. The last
/// number varies between templates, to trigger in-place updates.
fn draw(stack: &str, servers: &ServerSpec, chance: &mut SeededRng) -> String {
    let mut resources = Map::new();
    for n in 0..NETWORKS {
        if chance.per_mille(300) {
            continue;
        }
        let mut add = |prefix: &str, kind: &str, mut properties: Value| {
            let name = format!("{stack}.{prefix}{n}.{}", chance.between(0, 3));
            properties["name"] = name.into();
            let resource = json!({ "type": format!("OS::{kind}"), "properties": properties });
            resources.insert(format!("{prefix}{n}"), resource);
        };
        let of = |prefix: &str| json!({ "get_resource": format!("{prefix}{n}") });
        add("net", "Neutron::Net", json!({}));
        let subnet = json!({ "network": of("net"), "cidr": "10.92.0.0/24" });
        add("subnet", "Neutron::Subnet", subnet);
        let port = json!({ "network": of("net"), "fixed_ips": [{ "subnet": of("subnet") }] });
        add("port", "Neutron::Port", port);
        let server = json!({
            "image": servers.image, "flavor": servers.flavor, "networks": [{ "port": of("port") }],
        });
        add("server", "Nova::Server", server);
        add("volume", "Cinder::Volume", json!({ "size": 1 }));
    }
    json!({ "heat_template_version": "2021-04-16", "resources": resources }).to_string()
}

/// Extracts the names of the stack's objects from a template.
fn declared(template: &str, stack: &str) -> Vec<String> {
    let words = template.split(|c: char| c.is_whitespace() || "\"',{}".contains(c));
    let own = words.filter(|word| word.starts_with(&format!("{stack}.")));
    own.map(str::to_owned).collect()
}

/// Submits random templates until stopped, and occasionally deletes the stack.
async fn change(
    client: Client,
    stack: String,
    servers: ServerSpec,
    mut chance: SeededRng,
    mut quota: Quota,
) {
    let name = StackName::within(NAMESPACE, &stack);
    let mut grants = 0_u32..;
    while quota.acquire(pause(&mut chance, PAUSE_MS)).await {
        if quota.is_bounded() && grants.next().is_none_or(|n| n % GRANTS_PER_WRITE != 0) {
            continue;
        }
        // Ignore the responses. Other clients already check that acknowledged writes take effect.
        if chance.per_mille(100) {
            let request = RequestId::fresh();
            let _ = quota
                .unless_aborted(client.delete_stack(&request, &name, None))
                .await;
        } else {
            let template = draw(&stack, &servers, &mut chance);
            let submission = Submission::up(name.clone(), "chaos.json", template);
            let _ = quota.unless_aborted(client.submit(&submission)).await;
        }
    }
}

impl Run {
    /// Starts one client per OpenStack stack.
    pub(super) fn load_openstack(&mut self, pacer: &Pacer) -> Result<Vec<JoinHandle<()>>, String> {
        let mut tasks = Vec::new();
        for stack in self.openstack.stacks() {
            let client = self.cluster.connector().client(LONG_TIMEOUT)?;
            let (chance, quota) = (self.chance.split(), pacer.quota());
            let servers = self.openstack.servers.clone();
            tasks.push(tokio::spawn(change(client, stack, servers, chance, quota)));
        }
        Ok(tasks)
    }

    /// Checks that each declared object exists exactly once in OpenStack, and that no object
    /// remains after the stacks are deleted.
    pub(super) async fn check_openstack(&mut self) -> Result<(), String> {
        let mut wanted = Vec::new();
        for stack in self.openstack.stacks() {
            let name = StackName::within(NAMESPACE, &stack);
            match self.client.stack_template(&name, Read::default()).await {
                Ok(text) => wanted.extend(declared(&text, &stack)),
                Err(Error::NotFound(_)) => {}
                Err(error) => {
                    self.violation(&format!("failed to read the template of {name}: {error}"))
                }
            }
        }
        wanted.sort();
        let exists = self.openstack.object_names().await?;
        if exists != wanted {
            self.violation(&format!(
                "OpenStack: the stacks declare {wanted:?}, but the cloud has {exists:?}"
            ));
        }
        self.log(&format!("OpenStack has {} objects", exists.len()));
        self.delete_openstack().await;
        let left = self.openstack.object_names().await?;
        if !left.is_empty() {
            self.violation(&format!(
                "OpenStack: {left:?} still exist after all stacks were deleted"
            ));
        }
        Ok(())
    }

    /// Deletes the OpenStack stacks after a disaster recovery, and also deletes their objects
    /// directly through the OpenStack API.
    ///
    /// Deleting the stacks is not enough. The recovered cluster may not know about some ports, and
    /// those ports would block the deletion of their network.
    pub(super) async fn purge_openstack(&mut self) -> Result<(), String> {
        self.begin_deletion().await;
        let OpenStackTarget {
            cloud,
            prefix: begin,
            ..
        } = &self.openstack;
        cloud.sweep(begin, HANG_GUARD).await
    }

    async fn begin_deletion(&mut self) {
        for stack in self.openstack.stacks() {
            let name = StackName::within(NAMESPACE, &stack);
            if let Err(error) = self.delete_stack(&name).await {
                self.violation(&format!("failed to delete {name}: {error}"));
            }
        }
    }

    async fn delete_openstack(&mut self) {
        self.begin_deletion().await;
        let gone = self.await_stacks(Situation::Routine, |stack| stack.namespace == NAMESPACE);
        if let Err(left) = gone.await {
            self.violation(&format!(
                "stacks still exist {HANG_GUARD:?} after deletion: {left}"
            ));
        }
    }

    /// Removes this run's objects from a real, possibly shared cloud, regardless of the run's
    /// outcome.
    pub(super) async fn sweep_openstack(&self) {
        let OpenStackTarget {
            cloud,
            prefix: begin,
            ..
        } = &self.openstack;
        if self.openstack.fake().is_none()
            && let Err(error) = cloud.sweep(begin, HANG_GUARD).await
        {
            eprintln!("chaos: failed to clean up objects with the prefix {begin}: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_names_are_extracted_from_generated_template() {
        let mut chance = SeededRng::from_seed(5);
        let servers = ServerSpec {
            image: "i".to_owned(),
            flavor: "f".to_owned(),
        };
        let names = declared(&draw("o0", &servers, &mut chance), "o0");
        assert!(names.len() >= 5 && names.len().is_multiple_of(5));
        assert_eq!(
            declared("  name: o1.net0.2\n  x: 'o0.net0.1'\n", "o0"),
            ["o0.net0.1"]
        );
    }
}
