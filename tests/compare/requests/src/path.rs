//! An emulated network path between two sockets of this machine, for UDP and TCP alike.
//!
//! Both ends bind to the address of a TUN device, and send to its *mirror*, the next address. The
//! device's reader swaps the source and destination of each packet, which keeps its checksums
//! valid, and delivers it late or not at all.

use anyhow::{Context, Result};
use std::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};
use tun_rs::{DeviceBuilder, SyncDevice};

const MTU: u16 = 1500;
/// The number of TCP in the IP header.
const TCP: u8 = 6;
const SERVER_PORT: u16 = 7001;
const CLIENT_PORT: u16 = 7002;

/// The properties of a path. Loss, rate and queue apply to each direction.
#[derive(Clone, Copy)]
pub struct Shape {
    pub round_trip: Duration,
    pub loss: f64,
    pub bytes_per_second: f64,
    /// The bottleneck drops packets that would wait for longer than this.
    pub queue: Duration,
}

/// A path, with the addresses to which its two ends bind. A UDP stack and a TCP stack can share
/// them.
pub struct Path {
    pub server: SocketAddr,
    pub client: SocketAddr,
    carried: Arc<Carried>,
}

/// The bytes that have passed the bottleneck towards the server.
#[derive(Default)]
struct Carried {
    tcp: AtomicUsize,
    udp: AtomicUsize,
}

impl Path {
    /// Creates a path that lasts as long as this process.
    pub fn open(shape: Shape) -> Result<Self> {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        let ip = Ipv4Addr::new(10, 77, NEXT.fetch_add(1, Ordering::Relaxed), 1);

        let device = DeviceBuilder::new().ipv4(ip, 24, None).mtu(MTU).build_sync();
        let device = Arc::new(device.context("cannot create a TUN device: run this as root")?);
        let carried = Arc::new(Carried::default());
        let counters = Arc::clone(&carried);
        thread::spawn(move || forward(&device, shape, &counters));

        Ok(Self { server: (ip, SERVER_PORT).into(), client: (ip, CLIENT_PORT).into(), carried })
    }

    /// Returns the bytes of TCP and of UDP that the path has carried to the server since the last
    /// call.
    pub fn take_carried(&self) -> (usize, usize) {
        (self.carried.tcp.swap(0, Ordering::Relaxed), self.carried.udp.swap(0, Ordering::Relaxed))
    }
}

/// Returns the address at which the other end reaches a socket that is bound to `addr`.
pub fn mirror(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V4(v4) if !v4.ip().is_loopback() => {
            SocketAddrV4::new(Ipv4Addr::from_bits(v4.ip().to_bits() + 1), v4.port()).into()
        }
        _ => addr,
    }
}

fn forward(device: &Arc<SyncDevice>, shape: Shape, carried: &Carried) {
    let mut uplink = Direction::new(Arc::clone(device), shape);
    let mut downlink = Direction::new(Arc::clone(device), shape);

    loop {
        let mut packet = vec![0; MTU.into()];
        let len = device.recv(&mut packet).expect("cannot read from the TUN device");
        packet.truncate(len);

        // Only IPv4 without options has its protocol at 9, its addresses at 12 and 16, and the
        // destination port at 22.
        if packet[0] != 0x45 {
            continue;
        }
        packet[12..20].rotate_left(4);

        let counter = if packet[9] == TCP { &carried.tcp } else { &carried.udp };
        if packet[22..24] != SERVER_PORT.to_be_bytes() {
            downlink.send(packet);
        } else if uplink.send(packet) {
            counter.fetch_add(len, Ordering::Relaxed);
        }
    }
}

struct Direction {
    shape: Shape,
    /// Time at which the bottleneck has sent all of its queue.
    idle_at: Instant,
    in_flight: mpsc::Sender<(Instant, Vec<u8>)>,
}

impl Direction {
    fn new(device: Arc<SyncDevice>, shape: Shape) -> Self {
        let (in_flight, arrivals) = mpsc::channel::<(Instant, Vec<u8>)>();
        thread::spawn(move || {
            for (at, packet) in arrivals {
                thread::sleep(at.saturating_duration_since(Instant::now()));
                device.send(&packet).expect("cannot write to the TUN device");
            }
        });

        Self { shape, idle_at: Instant::now(), in_flight }
    }

    /// Returns `false` if the packet is dropped.
    fn send(&mut self, packet: Vec<u8>) -> bool {
        let now = Instant::now();
        if self.idle_at > now + self.shape.queue || fastrand::f64() < self.shape.loss {
            return false;
        }

        let duration = Duration::from_secs_f64(packet.len() as f64 / self.shape.bytes_per_second);
        self.idle_at = self.idle_at.max(now) + duration;

        let arrival = self.idle_at + self.shape.round_trip / 2;
        self.in_flight.send((arrival, packet)).expect("the writer has panicked");
        true
    }
}
