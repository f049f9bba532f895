//! Runs members in separate network namespaces so that tests can partition them. Requires root. All
//! interfaces and namespaces are created here and removed on drop.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
};

use crate::host_interfaces::{InterfacesGuard, Purpose};

/// Maximum number of concurrent networks per process. Each network is identified by a letter in its
/// interface names.
const NETWORKS_PER_PROCESS: u32 = 26;

/// Number of /24 subnets in 10.128.0.0/10.
const SUBNETS: u32 = 64 * 256;

/// A bridge with one network namespace per member. Dropping the network removes the bridge and the
/// namespaces.
#[derive(Debug)]
pub struct Network {
    name: String,
    /// First three octets of the network's IPv4 addresses.
    prefix: String,
    size: usize,
    _interfaces: InterfacesGuard,
}

fn ip(args: &str) -> Result<(), String> {
    let output = Command::new("ip")
        .args(args.split_whitespace())
        .stdin(Stdio::null())
        .output()
        .map_err(|e| format!("ip {args}: {e}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("ip {args}: {}", stderr.trim()))
}

/// Removes networks left behind by processes that were killed before they could clean up.
fn remove_stale_networks() {
    let is_dead = |name: &str| {
        let digits = name
            .strip_prefix("anl")
            .and_then(|rest| rest.split('-').next());
        let pid = digits.and_then(|digits| digits.parse::<u32>().ok());
        pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists())
    };
    let names = |dir: &str| -> Vec<String> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| is_dead(name)).collect()
    };
    // Deleting a namespace also deletes its interfaces. Errors are ignored because a concurrent run
    // may delete them first.
    for namespace in names("/run/netns") {
        let _ = ip(&format!("netns del {namespace}"));
    }
    for link in names("/sys/class/net") {
        let _ = ip(&format!("link del {link}"));
    }
}

impl Network {
    /// Creates a network for `size` members.
    ///
    /// # Errors
    ///
    /// Returns an error if an `ip` command fails, for example without root.
    pub fn create(size: usize) -> Result<Self, String> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let interfaces = InterfacesGuard::acquire(Purpose::Network);
        remove_stale_networks();
        let serial = CREATED.fetch_add(1, Ordering::Relaxed) % NETWORKS_PER_PROCESS;
        let letter = char::from_digit(10 + serial, 36).expect("the serial is below 26");
        let pid = std::process::id();
        let subnet = (pid * NETWORKS_PER_PROCESS + serial) % SUBNETS;
        let network = Self {
            // Keep the name short: interface names are limited to 15 characters, including the
            // member number that is appended later.
            name: format!("anl{pid}-{letter}"),
            prefix: format!("10.{}.{}", 128 + subnet / 256, subnet % 256),
            size,
            _interfaces: interfaces,
        };
        let Self { name, prefix, .. } = &network;
        ip(&format!("link add {name} type bridge"))?;
        ip(&format!("addr add {prefix}.1/24 dev {name}"))?;
        ip(&format!("addr add {prefix}.2/24 dev {name}"))?;
        ip(&format!("link set {name} up"))?;
        for n in 0..size {
            let (namespace, inside) = (network.namespace(n), network.address(n));
            ip(&format!("netns add {namespace}"))?;
            ip(&format!(
                "link add {namespace} type veth peer name eth0 netns {namespace}"
            ))?;
            ip(&format!("link set {namespace} master {name} up"))?;
            ip(&format!("-n {namespace} addr add {inside}/24 dev eth0"))?;
            ip(&format!("-n {namespace} link set eth0 up"))?;
            ip(&format!("-n {namespace} link set lo up"))?;
        }
        Ok(network)
    }

    /// Returns the IP address used by clients.
    pub fn clients(&self) -> String {
        format!("{}.1", self.prefix)
    }

    /// Returns the IP address of the simulated cloud.
    pub fn cloud(&self) -> String {
        format!("{}.2", self.prefix)
    }

    /// Returns the IP addresses of all members that the network can hold.
    pub fn addresses(&self) -> Vec<String> {
        (0..self.size).map(|member| self.address(member)).collect()
    }

    /// Returns the IP address of a member.
    pub fn address(&self, member: usize) -> String {
        format!("{}.{}", self.prefix, 10 + member)
    }

    /// Returns the name of a member's network namespace.
    pub fn namespace(&self, member: usize) -> String {
        format!("{}-{member}", self.name)
    }

    /// Drops all packets from member `from` to member `to`, which breaks every connection between
    /// them.
    ///
    /// # Errors
    ///
    /// Returns an error if the blackhole route cannot be added.
    pub fn cut(&self, from: usize, to: usize) -> Result<(), String> {
        self.add_blackhole(from, &self.address(to))
    }

    /// Reverts [`Network::cut`].
    ///
    /// # Errors
    ///
    /// Returns an error if the link was not cut.
    pub fn heal(&self, from: usize, to: usize) -> Result<(), String> {
        self.remove_blackhole(from, &self.address(to))
    }

    /// Drops all packets from a member to clients.
    ///
    /// # Errors
    ///
    /// Returns an error if the blackhole route cannot be added.
    pub fn cut_from_clients(&self, member: usize) -> Result<(), String> {
        self.add_blackhole(member, &self.clients())
    }

    /// Reverts [`Network::cut_from_clients`].
    ///
    /// # Errors
    ///
    /// Returns an error if the link was not cut.
    pub fn heal_to_clients(&self, member: usize) -> Result<(), String> {
        self.remove_blackhole(member, &self.clients())
    }

    fn add_blackhole(&self, from: usize, address: &str) -> Result<(), String> {
        let namespace = self.namespace(from);
        ip(&format!("-n {namespace} route add blackhole {address}/32"))
    }

    fn remove_blackhole(&self, from: usize, address: &str) -> Result<(), String> {
        let namespace = self.namespace(from);
        ip(&format!("-n {namespace} route del blackhole {address}/32"))
    }

    /// Returns `true` if packets from member `from` to member `to` are dropped.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        let (namespace, address) = (self.namespace(from), self.address(to));
        ip(&format!("-n {namespace} route get {address}")).is_err()
    }

    /// Heals all partitions.
    ///
    /// # Errors
    ///
    /// Returns an error if the blackhole routes cannot be removed.
    pub fn heal_all(&self) -> Result<(), String> {
        (0..self.size).try_for_each(|n| {
            let namespace = self.namespace(n);
            ip(&format!("-n {namespace} route flush type blackhole"))
        })
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for n in 0..self.size {
            // Delete the interface before its namespace, so that the next test can reuse the name.
            // Deleting only the namespace is not enough: a provider plugin that is still running
            // would keep the namespace, and the interface, alive. Ignore errors, because setup may
            // have been incomplete.
            let namespace = self.namespace(n);
            let _ = ip(&format!("link del {namespace}"));
            let _ = ip(&format!("netns del {namespace}"));
        }
        let _ = ip(&format!("link del {}", self.name));
    }
}
