//! Emulates the edge site's uplink and the paths between sites, because not every kernel has
//! `netem`.
//!
//! Hosts route their packets for each other through the hub. The hub passes them to a TUN device,
//! and this module writes them back to that device late, or not at all.

use crate::{
    common::pause,
    deployment::{BACKBONE, EDGE_PATH, EDGE_UPLINK, MEMBERS, Path, SITE, uses_uplink},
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
/// Exceeds the number of packets that fit into the uplink's queue.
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
    const LOCAL: Path = Path { round_trip: Duration::ZERO, loss: 0.0 };

    let [local, backbone, to_edge, from_edge] =
        [LOCAL, BACKBONE, EDGE_PATH, EDGE_PATH].map(|path| DelayLine::new(device, path));
    let mut uplink = Uplink { idle_at: Instant::now() };
    let mut rng = RngSeed([0; 32]).rng();
    let mut buffer = [0; MTU];

    while let Ok(len) = (&**device).read(&mut buffer) {
        let packet = &buffer[..len];
        let Some((from, to)) = endpoints(packet) else { continue };

        let now = Instant::now();
        let (line, sent_at) = if uses_uplink(from, to) {
            let Some(sent_at) = uplink.enqueue(len, now) else { continue };
            (&from_edge, sent_at)
        } else if uses_uplink(to, from) {
            (&to_edge, now)
        } else if from / SITE != to / SITE {
            (&backbone, now)
        } else {
            (&local, now)
        };

        let loss = *loss.lock().expect("no thread has panicked");
        let survival = (1.0 - loss[from]) * (1.0 - loss[to]) * (1.0 - line.loss);
        if rng.next_u64() as f64 / u64::MAX as f64 <= survival {
            // This fails only once the device has been removed.
            _ = line.packets.send((sent_at, packet.to_vec()));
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
}

impl Uplink {
    /// Returns the time at which a packet has been sent, or `None` if the queue is full.
    fn enqueue(&mut self, len: usize, now: Instant) -> Option<Instant> {
        let duration = Duration::from_secs_f64(len as f64 / EDGE_UPLINK.rate as f64);
        let sent_at = self.idle_at.max(now) + duration;
        if sent_at > now + EDGE_UPLINK.queue {
            return None;
        }

        self.idle_at = sent_at;
        Some(sent_at)
    }
}

/// One direction of a path.
struct DelayLine {
    /// Each packet is written to the device half a round trip after its time of sending.
    packets: SyncSender<(Instant, Vec<u8>)>,
    loss: f64,
}

impl DelayLine {
    fn new(device: &Arc<File>, Path { round_trip, loss }: Path) -> Self {
        let device = Arc::clone(device);
        let (packets, queue) = sync_channel::<(Instant, Vec<u8>)>(PACKETS_MAX);

        thread::spawn(move || {
            queue.into_iter().try_for_each(|(sent_at, packet)| {
                pause((sent_at + round_trip / 2).saturating_duration_since(Instant::now()));
                (&*device).write_all(&packet)
            })
        });
        Self { packets, loss }
    }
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
