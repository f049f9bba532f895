//! Measures the baseline (the *floor*) for the OpenStack benchmark by sending the same API calls
//! directly, with no planning and no persisted state.

use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anneal_openstack_fake::ServiceType;
use axum::http::Method;
use futures_util::{TryStreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    super::testbed::is_interrupted,
    timings::{RunTimings, StepTiming},
};
use anneal_test_harness::openstack::{
    NETWORK, ObjectKind, OpenStack, PAGE, PORT, SERVER, SUBNET, VOLUME,
};

/// Interval between list requests while waiting for objects to change status.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prefix of every object name.
const NAME_PREFIX: &str = "anneal-bench-floor";

/// The kind and ID of each object created so far for one benchmark group (a network, a subnet, a
/// port, a server and a volume), in creation order.
#[derive(Clone, Debug, Default)]
struct ObjectGroup(Vec<(&'static ObjectKind, String)>);

/// A benchmark run that calls the OpenStack API directly.
pub(super) struct FloorRun<'a> {
    pub(super) cloud: &'a OpenStack,
    pub(super) groups: usize,
    /// Number of object groups to process concurrently. A group is a network, a subnet, a port, a
    /// server and a volume. The API calls within a group are sequential.
    pub(super) concurrency: usize,
    /// The ID of the image from which servers boot. Both this field and `flavor` must be IDs, not
    /// names.
    pub(super) image: String,
    pub(super) flavor: String,
    pub(super) timeout: Duration,
}

impl FloorRun<'_> {
    /// Creates all objects, changes one, and deletes them all. On failure, deletes as many leftover
    /// objects as possible.
    pub(super) async fn run(&self) -> Result<RunTimings, String> {
        let groups: Vec<Mutex<ObjectGroup>> = (0..self.groups).map(|_| Mutex::default()).collect();
        let steps = self.steps(&groups).await;
        if steps.is_err()
            && let Err(error) = self.cloud.sweep(NAME_PREFIX, self.timeout).await
        {
            eprintln!(
                "bench: cleanup failed, so objects named {NAME_PREFIX}-… may still exist: {error}"
            );
        }
        steps
    }

    async fn steps(&self, groups: &[Mutex<ObjectGroup>]) -> Result<RunTimings, String> {
        let create = self.timed(self.create(groups)).await?;
        let change = self.timed(self.change(&groups[0])).await?;
        let delete = self.timed(self.delete(groups)).await?;
        Ok(RunTimings {
            create,
            change,
            unchanged: None,
            delete,
        })
    }

    async fn timed(
        &self,
        step: impl Future<Output = Result<(), String>>,
    ) -> Result<StepTiming, String> {
        let (start, requests_before) = (Instant::now(), self.cloud.request_count());
        step.await?;
        Ok(StepTiming {
            seconds: start.elapsed().as_secs_f64(),
            calls: Some(self.cloud.request_count() - requests_before),
        })
    }

    async fn create(&self, groups: &[Mutex<ObjectGroup>]) -> Result<(), String> {
        stream::iter(groups.iter().enumerate().map(Ok))
            .try_for_each_concurrent(self.concurrency, |(number, group)| {
                self.create_group(number, group)
            })
            .await?;
        let is_listed = |listed: &[String], id: &String| listed.contains(id);
        self.poll_until(groups, &SERVER, "status=ACTIVE&", is_listed)
            .await?;
        self.poll_until(groups, &VOLUME, "status=available&", is_listed)
            .await
    }

    async fn create_group(&self, number: usize, group: &Mutex<ObjectGroup>) -> Result<(), String> {
        let name = format!("{NAME_PREFIX}-{number}");
        let network = self
            .create_object(group, &NETWORK, json!({ "name": name }))
            .await?;
        let subnet =
            json!({ "name": name, "network_id": network, "ip_version": 4, "cidr": super::CIDR });
        let subnet = self.create_object(group, &SUBNET, subnet).await?;
        let port =
            json!({ "name": name, "network_id": network, "fixed_ips": [{ "subnet_id": subnet }] });
        let port = self.create_object(group, &PORT, port).await?;
        let server = json!({
            "name": name, "imageRef": self.image, "flavorRef": self.flavor, "networks": [{ "port": port }],
        });
        self.create_object(group, &SERVER, server).await?;
        let volume = json!({ "name": name, "size": 1 });
        self.create_object(group, &VOLUME, volume).await.map(drop)
    }

    async fn create_object(
        &self,
        group: &Mutex<ObjectGroup>,
        kind: &'static ObjectKind,
        properties: Value,
    ) -> Result<String, String> {
        check_interrupted()?;
        let body = json!({ kind.key: properties });
        let response = self
            .cloud
            .request(Method::POST, &kind.service, kind.path, body);
        let id = response.await?[kind.key]["id"].as_str().map(str::to_owned);
        let id = id.ok_or_else(|| format!("create response for a {} has no ID", kind.key))?;
        lock_group(group).0.push((kind, id.clone()));
        Ok(id)
    }

    async fn change(&self, group: &Mutex<ObjectGroup>) -> Result<(), String> {
        let port = ids(std::slice::from_ref(group), &PORT).pop();
        let path = format!("{}/{}", PORT.path, port.unwrap_or_default());
        let body = json!({ PORT.key: { "name": format!("{NAME_PREFIX}-changed") } });
        let response = self.cloud.request(Method::PUT, &PORT.service, &path, body);
        response.await.map(drop)
    }

    async fn delete(&self, groups: &[Mutex<ObjectGroup>]) -> Result<(), String> {
        let is_neutron = |kind: &ObjectKind| kind.service == ServiceType::Network;
        for first in [true, false] {
            let delete = async |group: &Mutex<ObjectGroup>| {
                let all = lock_group(group).0.clone();
                for (kind, id) in all
                    .iter()
                    .rev()
                    .filter(|(kind, _)| is_neutron(kind) != first)
                {
                    let path = format!("{}/{id}", kind.path);
                    let response =
                        self.cloud
                            .request(Method::DELETE, &kind.service, &path, Value::Null);
                    response.await?;
                }
                Ok::<(), String>(())
            };
            stream::iter(groups.iter().map(Ok))
                .try_for_each_concurrent(self.concurrency, delete)
                .await?;
            if first {
                let is_gone = |listed: &[String], id: &String| !listed.contains(id);
                self.poll_until(groups, &SERVER, "", is_gone).await?;
                self.poll_until(groups, &VOLUME, "", is_gone).await?;
            }
        }
        Ok(())
    }

    /// Lists objects of `kind` repeatedly until `is_done` holds for every created object.
    async fn poll_until(
        &self,
        groups: &[Mutex<ObjectGroup>],
        kind: &ObjectKind,
        query: &str,
        is_done: impl Fn(&[String], &String) -> bool,
    ) -> Result<(), String> {
        let start = Instant::now();
        let ids = ids(groups, kind);
        let path = format!("{}?{query}limit={PAGE}", kind.path);
        loop {
            let listed = self.cloud.list(&kind.service, &path, kind.path).await?;
            let listed = listed.iter().filter_map(|object| object["id"].as_str());
            let listed: Vec<String> = listed.map(str::to_owned).collect();
            let remaining = ids.iter().filter(|id| !is_done(&listed, id)).count();
            if remaining == 0 {
                return Ok(());
            }
            if start.elapsed() > self.timeout {
                return Err(format!("timed out waiting for {remaining} {}", kind.path));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn lock_group(group: &Mutex<ObjectGroup>) -> std::sync::MutexGuard<'_, ObjectGroup> {
    group.lock().unwrap_or_else(PoisonError::into_inner)
}

fn ids(groups: &[Mutex<ObjectGroup>], kind: &ObjectKind) -> Vec<String> {
    let all = groups.iter().flat_map(|group| lock_group(group).0.clone());
    let wanted = all.filter(|(one, _)| one.path == kind.path);
    wanted.map(|(_, id)| id).collect()
}

fn check_interrupted() -> Result<(), String> {
    if is_interrupted() {
        Err("interrupted".to_owned())
    } else {
        Ok(())
    }
}
