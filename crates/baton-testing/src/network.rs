//! Virtual networks for tests. Each server runs in its own network namespace on a shared bridge, so its link can be cut
//! without changing the host's network.
//!
//! Nothing outlives the test process. Child processes hold the unnamed namespaces, links disappear with their
//! namespaces, and the kernel kills the children when this process exits. Addresses come from 198.18.64.0/18, which is
//! part of the unrouted benchmarking range (RFC 2544). The demo and the local Kubernetes cluster use other parts of
//! that range.

use std::{
    io,
    net::Ipv4Addr,
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

use super::process::{Process, run};

/// Environment variable that [`enter_own_namespace`] sets for the test that it reruns in a new namespace.
const ENTERED: &str = "BATON_TEST_NAMESPACE";
/// Timeout for creating a namespace.
const NAMESPACE_DEADLINE: Duration = Duration::from_secs(120);
/// Last octet of the test process's address in every network.
const OUTSIDE: u8 = 254;
/// Number of networks that this process has created. Used to choose link names and subnets.
static NETWORKS: AtomicU32 = AtomicU32::new(0);

/// Direction in which a host's packets are silently dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Both directions, as if the cable were unplugged or the machine were off.
    Both,
    /// Packets sent to the host.
    Inbound,
    /// Packets sent by the host.
    Outbound,
}

/// An unnamed network namespace that exists as long as its holder process.
#[derive(Debug)]
struct Namespace {
    holder: Process,
}

impl Namespace {
    fn new() -> io::Result<Self> {
        // `unshare` executes `sleep` only after entering the new namespace, so the process name shows when the
        // namespace is ready.
        let args = ["--net", "--", "sleep", "infinity"].map(str::to_owned);
        let holder = Process::start("unshare", &args, Path::new("/dev/null"))?;
        let comm = format!("/proc/{}/comm", holder.pid());
        let started = Instant::now();
        while std::fs::read_to_string(&comm)?.trim() != "sleep" {
            if started.elapsed() > NAMESPACE_DEADLINE {
                return Err(io::Error::other("timed out after 10 s creating a network namespace"));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        let namespace = Self { holder };
        namespace.ip("link set lo up")?;
        Ok(namespace)
    }

    fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.holder.pid())
    }

    fn ip(&self, args: &str) -> io::Result<String> {
        self.run("ip", args)
    }

    /// Runs `program` in the namespace with the space-separated `args`.
    fn run(&self, program: &str, args: &str) -> io::Result<String> {
        let net = format!("--net={}", self.path());
        let mut words = vec![net.as_str(), "--", program];
        words.extend(args.split(' '));
        run("nsenter", &words)
    }
}

/// A bridge with hosts. The test process is also attached, at the last address of the subnet.
#[derive(Debug)]
pub struct Network {
    switch: Namespace,
    subnet: u8,
    hosts: u8,
}

/// A simulated host: a network namespace with one link to the bridge.
#[derive(Debug)]
pub struct Host {
    namespace: Namespace,
    address: Ipv4Addr,
}

impl Network {
    /// Creates a bridge and links this process's network namespace to it.
    ///
    /// # Errors
    /// Fails without permission to create namespaces (root), or if all 64 subnets are in use.
    pub fn new() -> io::Result<Self> {
        let switch = Namespace::new()?;
        switch.ip("link add br0 type bridge forward_delay 0")?;
        switch.ip("link set br0 up")?;
        let (pid, count) = (std::process::id(), NETWORKS.fetch_add(1, Ordering::Relaxed));
        // The address that is added below marks the subnet as used after the lock is released.
        let (subnet, _lock) = free_subnet(pid.wrapping_add(count))?;
        let network = Self { switch, subnet, hosts: 0 };
        let link = format!("bt{pid}n{count}");
        run("ip", &["link", "add", &link, "type", "veth", "peer", "name", "up0", "netns", &network.switch_pid()])?;
        network.switch.ip("link set up0 master br0 up")?;
        run("ip", &["addr", "add", &format!("{}/24", network.outside()), "dev", &link])?;
        run("ip", &["link", "set", &link, "up"])?;
        Ok(network)
    }

    /// Adds a host with the next free address.
    ///
    /// # Errors
    /// Fails if the link cannot be created or the network already has 253 hosts.
    pub fn add_host(&mut self) -> io::Result<Host> {
        if self.hosts >= 253 {
            return Err(io::Error::other("a network has at most 253 hosts"));
        }
        self.hosts += 1;
        let address = self.address(self.hosts);
        let port = format!("p{}", self.hosts);
        let namespace = Namespace::new()?;
        let holder = namespace.holder.pid();
        self.switch.ip(&format!("link add {port} type veth peer name eth0 netns {holder}"))?;
        self.switch.ip(&format!("link set {port} master br0 up"))?;
        namespace.ip(&format!("addr add {address}/24 dev eth0"))?;
        namespace.ip("link set eth0 up")?;
        Ok(Host { namespace, address })
    }

    /// Returns the address at which hosts reach the test process.
    pub fn outside(&self) -> Ipv4Addr {
        self.address(OUTSIDE)
    }

    fn address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.subnet, host)
    }

    fn switch_pid(&self) -> String {
        self.switch.holder.pid().to_string()
    }
}

impl Host {
    /// Returns the host's IP address.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the path of the host's network namespace, for `nsenter --net=`.
    pub fn namespace(&self) -> String {
        self.namespace.path()
    }

    /// Starts dropping packets silently. Open connections hang and new ones time out.
    ///
    /// # Errors
    /// Fails if the nftables rule cannot be installed.
    pub fn cut(&self, cut: Cut) -> io::Result<()> {
        self.drop_packets("cut", cut, |_| "drop".to_owned())
    }

    /// Like [`Host::cut`], but drops only packets to or from `peers`.
    ///
    /// # Errors
    /// Fails if the nftables rule cannot be installed.
    pub fn part(&self, peers: &[Ipv4Addr], cut: Cut) -> io::Result<()> {
        let peers = peers.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(", ");
        self.drop_packets("cut", cut, |end| format!("ip {end} {{ {peers} }} drop"))
    }

    /// Randomly drops `percent` percent of the packets in each direction. Pass 0 to stop.
    ///
    /// # Errors
    /// Fails if the nftables rule cannot be installed.
    pub fn lose(&self, percent: u32) -> io::Result<()> {
        self.drop_packets("loss", Cut::Both, |_| format!("numgen random mod 100 < {percent} drop"))
    }

    /// Limits outgoing traffic to `kbit` kilobits per second. Excess packets are queued and delay all later ones.
    /// Incoming traffic is not limited.
    ///
    /// # Errors
    /// Fails if `tc` fails.
    pub fn slow(&self, kbit: u32) -> io::Result<()> {
        // Allow bursts of two packets, and drop packets that would be queued for more than half a second.
        self.send_by(&format!("tbf rate {kbit}kbit burst 4kb latency 500ms"))
    }

    /// Removes any cut, partition and rate limit. Random packet loss stays in effect.
    ///
    /// # Errors
    /// Fails if `nft` or `tc` fails.
    pub fn heal(&self) -> io::Result<()> {
        self.nft("add table inet cut; delete table inet cut")?;
        self.send_by("noqueue")
    }

    /// Replaces the queueing discipline for outgoing packets.
    fn send_by(&self, queue: &str) -> io::Result<()> {
        self.namespace.run("tc", &format!("qdisc replace dev eth0 root {queue}")).map(drop)
    }

    /// Replaces the rules in the nftables `table`. `rule` receives the field that holds the peer's address: `saddr` or
    /// `daddr`.
    fn drop_packets(&self, table: &str, cut: Cut, rule: impl Fn(&str) -> String) -> io::Result<()> {
        let mut rules = format!("add table inet {table}; delete table inet {table}; add table inet {table}; ");
        let chains = [("in", "input", "iifname", "saddr"), ("out", "output", "oifname", "daddr")];
        for (chain, hook, link, end) in chains {
            if cut == Cut::Both || (cut == Cut::Inbound) == (chain == "in") {
                rules.push_str(&format!(
                    "add chain inet {table} {chain} {{ type filter hook {hook} priority 0; }}; \
                     add rule inet {table} {chain} {link} \"eth0\" {}; ",
                    rule(end)
                ));
            }
        }
        self.nft(&rules)
    }

    fn nft(&self, rules: &str) -> io::Result<()> {
        run("nsenter", &[&format!("--net={}", self.namespace()), "--", "nft", rules]).map(drop)
    }
}

/// Reserves a /24 that no link in this namespace uses, searching from `start`. Returns its third octet and the lock.
fn free_subnet(start: u32) -> io::Result<(u8, std::fs::File)> {
    let used = run("ip", &["-o", "-4", "addr"])?;
    let subnets = (0..64).map(|step| 64 + u8::try_from(start.wrapping_add(step) % 64).unwrap_or_default());
    for subnet in subnets.filter(|subnet| !used.contains(&format!(" 198.18.{subnet}."))) {
        if let Some(lock) = super::reservation::reserve(&format!("subnet-{subnet}"))? {
            return Ok((subnet, lock));
        }
    }
    Err(io::Error::other("no free subnet in 198.18.64.0/18"))
}

/// Reruns the test `name` (its full path in this test binary) in a new network namespace, so that the networks it
/// creates add no links to the host. Returns `true` in the inner run, which must execute the test body. Returns `false`
/// in the outer run, after the inner run has passed.
///
/// # Errors
/// Fails if the inner run fails, with its standard error, or if no test has that name.
pub fn enter_own_namespace(name: &str) -> io::Result<bool> {
    if std::env::var_os(ENTERED).is_some() {
        return Ok(true);
    }
    let program = std::env::current_exe()?;
    let script = format!("export {ENTERED}=1; ip link set lo up && exec \"$0\" \"$@\"");
    let args = ["--pdeathsig", "KILL", "--", "unshare", "--net", "--", "sh", "-c"];
    let test = [&program.to_string_lossy(), "--exact", name, "--nocapture"];
    let output = run("setpriv", &[args.as_slice(), &[script.as_str()], test.as_slice()].concat())?;
    if output.contains("1 passed") { Ok(false) } else { Err(io::Error::other(format!("no test is named {name}"))) }
}
