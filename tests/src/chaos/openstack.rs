//! Stacks in an OpenStack cloud beside those in the simulated one. The cloud is the stand-in of `tests/openstack`, or a real one.
//!
//! They have a namespace of their own, since the other witnesses know only what the simulated cloud has. What such a stack is to
//! contain is what its template says in the end.

use std::{net::IpAddr, process, time::Instant};

use anneal_client::{Client, Error, Read, RequestId, StackName, Submission};
use anneal_openstack_stand_in::StandIn;
use serde_json::{Map, Value, json};
use tokio::{task::JoinHandle, time::sleep};

use super::{
    load::{PATIENT, pause},
    pacer::{Pacer, Quota},
    progress::SLOW_POLL_INTERVAL,
    run::{HANG_GUARD, Run},
};
use crate::{Chance, openstack::OpenStack};

/// Where these stacks are.
pub(super) const NAMESPACE: &str = "openstack";

/// Each has one client.
const STACKS: usize = 2;

/// Networks of a stack, at most.
const NETWORKS: u64 = 3;

/// Between two operations on one stack. Milliseconds.
const PAUSE_MS: (u64, u64) = (300, 2_500);

/// Under bounded load, these clients use one grant in this many: a change of an OpenStack stack
/// costs several times the CPU time of other writes.
const GRANTS_PER_WRITE: u32 = 3;

/// What servers are made of.
#[derive(Clone, Debug)]
pub struct Servers {
    /// Name of an image.
    pub image: String,
    /// Name of a flavor.
    pub flavor: String,
}

/// The cloud, and what is made there.
pub(super) struct Beside {
    pub(super) cloud: OpenStack,
    servers: Servers,
    /// Every name begins with it; others may use the cloud at the same time.
    begin: String,
}

impl Beside {
    /// The cloud that the environment names, if servers of such a one were asked for; else a stand-in at an address of this machine.
    ///
    /// # Errors
    /// When it does not start, or lets nobody in.
    pub(super) async fn start(host: &str, real: Option<Servers>) -> Result<Self, String> {
        let (cloud, servers) = match real {
            Some(servers) => (OpenStack::of_environment().await?, servers),
            None => {
                let host: IpAddr = host.parse().map_err(|error| format!("{host}: {error}"))?;
                let servers = Servers {
                    image: "tiny".to_owned(),
                    flavor: "m1.nano".to_owned(),
                };
                (OpenStack::stand_in_at(host).await?, servers)
            }
        };
        Ok(Self {
            cloud,
            servers,
            begin: format!("anneal-chaos-{}-", process::id()),
        })
    }

    /// None: the cloud is a real one.
    pub(super) fn stand_in(&self) -> Option<&StandIn> {
        self.cloud.stand_in.as_ref()
    }

    fn stacks(&self) -> Vec<String> {
        (0..STACKS).map(|n| format!("{}{n}", self.begin)).collect()
    }

    /// Names of what was made there and exists.
    async fn made(&self) -> Result<Vec<String>, String> {
        let found = self.cloud.find(&self.begin).await?;
        let mut names: Vec<_> = found.into_iter().map(|object| object.name).collect();
        names.sort();
        Ok(names)
    }
}

/// A template whose objects have names by which they are told apart: `STACK.port1.2`. The last number changes in place.
fn draw(stack: &str, servers: &Servers, chance: &mut Chance) -> String {
    let mut resources = Map::new();
    for n in 0..NETWORKS {
        if chance.per_mille(300) {
            continue;
        }
        let mut add = |what: &str, kind: &str, mut properties: Value| {
            let name = format!("{stack}.{what}{n}.{}", chance.between(0, 3));
            properties["name"] = name.into();
            let resource = json!({ "type": format!("OS::{kind}"), "properties": properties });
            resources.insert(format!("{what}{n}"), resource);
        };
        let of = |what: &str| json!({ "get_resource": format!("{what}{n}") });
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

/// The names that a template gives to a stack's objects.
fn declared(template: &str, stack: &str) -> Vec<String> {
    let words = template.split(|c: char| c.is_whitespace() || "\"',{}".contains(c));
    let own = words.filter(|word| word.starts_with(&format!("{stack}.")));
    own.map(str::to_owned).collect()
}

/// Declares one thing after the other, and now and then nothing.
async fn change(
    client: Client,
    stack: String,
    servers: Servers,
    mut chance: Chance,
    mut quota: Quota,
) {
    let name = StackName::within(NAMESPACE, &stack);
    let mut grants = 0_u32..;
    while quota.acquire(pause(&mut chance, PAUSE_MS)).await {
        if quota.is_bounded() && grants.next().is_none_or(|n| n % GRANTS_PER_WRITE != 0) {
            continue;
        }
        // Whether it was acknowledged is asked of the other stacks.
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
    /// Starts the clients of these stacks.
    pub(super) fn load_openstack(&mut self, pacer: &Pacer) -> Result<Vec<JoinHandle<()>>, String> {
        let mut tasks = Vec::new();
        for stack in self.openstack.stacks() {
            let client = self.cluster.entrance().client(PATIENT)?;
            let (chance, quota) = (self.chance.split(), pacer.quota());
            let servers = self.openstack.servers.clone();
            tasks.push(tokio::spawn(change(client, stack, servers, chance, quota)));
        }
        Ok(tasks)
    }

    /// What exists in that cloud is what the stacks declare, each once; and nothing, once they are deleted.
    pub(super) async fn judge_openstack(&mut self) -> Result<(), String> {
        let mut wanted = Vec::new();
        for stack in self.openstack.stacks() {
            let name = StackName::within(NAMESPACE, &stack);
            match self.client.stack_template(&name, Read::default()).await {
                Ok(text) => wanted.extend(declared(&text, &stack)),
                Err(Error::NotFound(_)) => {}
                Err(error) => {
                    self.guilty(&format!("the template of {name} can't be read: {error}"))
                }
            }
        }
        wanted.sort();
        let exists = self.openstack.made().await?;
        if exists != wanted {
            self.guilty(&format!(
                "OpenStack: {wanted:?} is declared, and {exists:?} exists"
            ));
        }
        self.say(&format!("OpenStack has {} objects", exists.len()));
        self.delete_openstack().await;
        let left = self.openstack.made().await?;
        if !left.is_empty() {
            self.guilty(&format!(
                "OpenStack: all is deleted, and {left:?} is left over"
            ));
        }
        Ok(())
    }

    /// After the loss of a cluster these stacks are to go, and all that there is of them is swept away: a network stays as long as
    /// there are ports in it of which the new cluster does not know.
    pub(super) async fn forget_openstack(&mut self) -> Result<(), String> {
        self.begin_deletion().await;
        let Beside { cloud, begin, .. } = &self.openstack;
        cloud.sweep(begin, HANG_GUARD).await
    }

    async fn begin_deletion(&mut self) {
        for stack in self.openstack.stacks() {
            let name = StackName::within(NAMESPACE, &stack);
            match self
                .client
                .delete_stack(&RequestId::fresh(), &name, None)
                .await
            {
                Ok(_) | Err(Error::NotFound(_)) => {}
                Err(error) => self.guilty(&format!("{name} can't be deleted: {error}")),
            }
        }
    }

    async fn delete_openstack(&mut self) {
        self.begin_deletion().await;
        let began = Instant::now();
        loop {
            let left = match self.client.list_stacks(Some(NAMESPACE), false).all().await {
                Ok(stacks) if stacks.is_empty() => return,
                Ok(stacks) => format!("{stacks:?}"),
                Err(error) => error.to_string(),
            };
            if began.elapsed() > HANG_GUARD {
                self.guilty(&format!("not deleted after {HANG_GUARD:?}: {left}"));
                return;
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    /// Whatever went wrong, a cloud that others use too is as it was.
    pub(super) async fn sweep_openstack(&self) {
        let Beside { cloud, begin, .. } = &self.openstack;
        if self.openstack.stand_in().is_none()
            && let Err(why) = cloud.sweep(begin, HANG_GUARD).await
        {
            eprintln!("chaos: objects named {begin}… may still be there: {why}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_drawn_is_found_in_the_template() {
        let mut chance = Chance::of(5);
        let servers = Servers {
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
