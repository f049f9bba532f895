//! All that the stand-in knows, and what is due to happen by itself.

pub(crate) mod balancer;
pub(crate) mod compute;
pub(crate) mod identity;
pub(crate) mod image;
pub(crate) mod network;
pub(crate) mod seed;
pub(crate) mod volume;

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use regex::Regex;
use serde_json::{Value, json};

use self::{
    balancer::Balancers, compute::Compute, identity::Identity, image::Images, network::Network,
    volume::Volumes,
};

/// Something that happens to the world by itself.
type Change = Box<dyn FnOnce(&mut World) + Send>;

/// The state of all services.
pub(crate) struct World {
    /// `http://127.0.0.1:PORT`
    pub(crate) url: String,
    /// How long each step takes that a real cloud takes its time for.
    pub(crate) moment: Duration,
    /// Servers with such names end in ERROR.
    pub(crate) failing: Vec<Regex>,
    pub(crate) identity: Identity,
    pub(crate) network: Network,
    pub(crate) compute: Compute,
    pub(crate) volumes: Volumes,
    pub(crate) images: Images,
    pub(crate) balancers: Balancers,
    due: BTreeMap<(Instant, u64), Change>,
    planned: u64,
}

impl World {
    pub(crate) fn new(url: String, moment: Duration) -> Self {
        let mut world = Self {
            url,
            moment,
            failing: Vec::new(),
            identity: Identity::default(),
            network: Network::default(),
            compute: Compute::default(),
            volumes: Volumes::default(),
            images: Images::default(),
            balancers: Balancers::default(),
            due: BTreeMap::new(),
            planned: 0,
        };
        seed::fill(&mut world);
        world
    }

    /// Has `change` happen after so many moments. It must look whether what it is about is still there.
    pub(crate) fn later(&mut self, moments: u32, change: impl FnOnce(&mut Self) + Send + 'static) {
        self.planned += 1;
        let at = Instant::now() + self.moment * moments;
        self.due.insert((at, self.planned), Box::new(change));
    }

    /// Everything that should have happened by now happens.
    pub(crate) fn catch_up(&mut self) {
        let now = Instant::now();
        while let Some(first) = self.due.first_entry()
            && first.key().0 <= now
        {
            let change = first.remove();
            change(self);
        }
    }

    /// All objects that users make, by kind.
    pub(crate) fn inventory(&self) -> Value {
        let mut all = json!({});
        self.identity.inventory(&mut all);
        self.network.inventory(&mut all);
        compute::inventory(self, &mut all);
        self.volumes.inventory(&mut all);
        self.images.inventory(&mut all);
        self.balancers.inventory(&mut all);
        all
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}
