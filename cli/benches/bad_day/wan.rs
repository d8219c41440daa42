//! Emulates the hosts' uplinks and the distance between sites, because not every kernel has
//! `netem`.
//!
//! Hosts route their packets for each other through the hub. The hub passes them to a TUN device,
//! and this module writes them back to that device late, or not at all.

use crate::{
    common::pause,
    deployment::{MEMBERS, ROUND_TRIP, SITE, UPLINK},
    hosts::{HUB, Lab, ip},
};
use ifrit_core::RngSeed;
use std::{
    fs::File,
    io::{self, Read, Write},
    net::Ipv4Addr,
    os::fd::AsRawFd,
    process::Command,
    sync::{
        Arc, Mutex,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

const MTU: usize = 1500;
/// An uplink drops packets that would wait for longer than this, as in the simulator.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(200);
/// Exceeds the number of packets that fit into an uplink's queue.
const PACKETS_MAX: usize = 4096;

pub(crate) struct Wan {
    /// Each host's loss rate.
    loss: Arc<Mutex<[f64; MEMBERS]>>,
}

impl Wan {
    pub(crate) fn new(lab: &Lab) -> Self {
        let name = format!("ifrit{}", std::process::id());
        let device = Arc::new(open_tun(&name).expect("cannot create a TUN device"));

        run(shell(&format!("ip link set {name} netns {}", lab.hub())));
        run(lab.in_hub(&shell(&format!(
            "ip link set {name} up
             echo 1 >/proc/sys/net/ipv4/ip_forward
             for filter in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$filter; done
             ip rule add iif switch table 1
             ip route add default dev {name} table 1"
        ))));

        for host in 0..MEMBERS {
            let others = (0..MEMBERS).filter(|other| *other != host);
            let routes = others.map(|other| format!("ip route add {} via {HUB}\n", ip(other)));
            run(lab.on(host, &shell(&routes.collect::<String>())));
        }

        let loss = Arc::default();
        let wan = Self { loss: Arc::clone(&loss) };
        thread::spawn(move || forward(&device, &loss));
        wan
    }

    pub(crate) fn set_loss(&self, host: usize, rate: f64) {
        self.loss.lock().expect("no thread has panicked")[host] = rate;
    }
}

/// Forwards packets until the lab, and with it the device, is removed.
fn forward(device: &Arc<File>, loss: &Mutex<[f64; MEMBERS]>) {
    let mut uplinks = Vec::from_iter((0..MEMBERS).map(|_| Uplink::new(device)));
    let mut rng = RngSeed([0; 32]).rng();
    let mut buffer = [0; MTU];

    while let Ok(len) = (&**device).read(&mut buffer) {
        let packet = &buffer[..len];
        let Some((from, to)) = endpoints(packet) else { continue };

        let loss = *loss.lock().expect("no thread has panicked");
        let survival = (1.0 - loss[from]) * (1.0 - loss[to]);
        let is_lost = rng.next_u64() as f64 / u64::MAX as f64 > survival;

        if !is_lost {
            uplinks[from].send(packet, from / SITE != to / SITE);
        }
    }
}

/// Returns the hosts that send and receive an IPv4 packet.
fn endpoints(packet: &[u8]) -> Option<(usize, usize)> {
    let host = |offset: usize| {
        let addr = Ipv4Addr::from(*packet.get(offset..)?.first_chunk::<4>()?);
        (0..MEMBERS).find(|host| ip(*host) == addr)
    };
    host(12).zip(host(16)).filter(|_| packet[0] >> 4 == 4)
}

struct Uplink {
    /// Time at which all queued packets have been sent.
    idle_at: Instant,
    to_own_site: SyncSender<(Instant, Vec<u8>)>,
    to_other_sites: SyncSender<(Instant, Vec<u8>)>,
}

impl Uplink {
    fn new(device: &Arc<File>) -> Self {
        Self {
            idle_at: Instant::now(),
            to_own_site: delay_line(Arc::clone(device), Duration::ZERO),
            to_other_sites: delay_line(Arc::clone(device), ROUND_TRIP / 2),
        }
    }

    fn send(&mut self, packet: &[u8], leaves_site: bool) {
        let now = Instant::now();
        let duration = Duration::from_secs_f64(packet.len() as f64 / UPLINK as f64);
        let sent_at = self.idle_at.max(now) + duration;
        if sent_at > now + QUEUE_DELAY_MAX {
            return;
        }
        self.idle_at = sent_at;

        // This fails only once the device has been removed.
        let line = if leaves_site { &self.to_other_sites } else { &self.to_own_site };
        _ = line.send((sent_at, packet.to_vec()));
    }
}

/// Returns a queue whose packets are written to `device` one `delay` after their time of sending.
fn delay_line(device: Arc<File>, delay: Duration) -> SyncSender<(Instant, Vec<u8>)> {
    let (sender, packets) = sync_channel::<(Instant, Vec<u8>)>(PACKETS_MAX);
    thread::spawn(move || {
        packets.into_iter().try_for_each(|(sent_at, packet)| {
            pause((sent_at + delay).saturating_duration_since(Instant::now()));
            (&*device).write_all(&packet)
        })
    });
    sender
}

fn open_tun(name: &str) -> io::Result<File> {
    let device = File::options().read(true).write(true).open("/dev/net/tun")?;

    let mut request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_flags: (libc::IFF_TUN | libc::IFF_NO_PI) as _,
        },
    };
    for (slot, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *slot = byte as _;
    }

    // SAFETY: `TUNSETIFF` takes a pointer to an `ifreq`, and uses it only during the call.
    match unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } {
        0 => Ok(device),
        _ => Err(io::Error::last_os_error()),
    }
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]);
    shell
}

fn run(mut command: Command) {
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?} failed");
}
