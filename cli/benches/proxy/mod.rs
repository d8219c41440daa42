//! Traefik and HAProxy with the shipped files, and a client that counts their failed requests.

use crate::common::{
    Process, World, free_port,
    http::{self, App},
    pause, recipe, wait_for,
};
use std::{
    fmt, fs,
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

/// A proxy for the service `web`. Killed on drop.
pub(crate) struct Proxy {
    port: u16,
    _process: Process,
}

impl Proxy {
    /// Starts Traefik and HAProxy, which find the service through an agent's Consul API and DNS
    /// server.
    pub(crate) fn start_both(world: &World, consul_port: u16, dns_port: u16) -> [Self; 2] {
        let programs =
            [("traefik", "--configFile", "traefik.yml"), ("haproxy", "-f", "haproxy.cfg")];
        programs.map(|(program, flag, file)| {
            let port = free_port();
            let ports = [(8500, consul_port), (8600, dns_port), (8000, port), (8001, port)];
            fs::write(world.path(file), recipe(file, &ports)).unwrap();

            let mut command = Command::new(program);
            command.arg(flag).arg(world.path(file));
            Self { port, _process: Process::spawn(world, program, command) }
        })
    }

    pub(crate) fn wait_until_routed(&self, app: &App) {
        let is_routed = || request(self.port).filter(|backend| *backend == app.port);
        wait_for("the proxy uses the instance", is_routed);
    }

    /// Sends up to 100 requests per second, until the result is dropped.
    pub(crate) fn meter(&self) -> Meter {
        let count = Arc::new(Mutex::new(Count::default()));
        let (port, weak) = (self.port, Arc::downgrade(&count));

        thread::spawn(move || {
            while let Some(count) = weak.upgrade() {
                let is_served = request(port).is_some();
                count.lock().unwrap().add(is_served);
                pause(Duration::from_millis(10));
            }
        });
        Meter(count)
    }
}

/// Returns the port of the backend that serves a request.
fn request(proxy: u16) -> Option<u16> {
    let response = http::request(proxy, "GET", "/", &["Host: web.localhost"])?;
    response.body.parse().ok().filter(|_| response.status == 200)
}

pub(crate) struct Meter(Arc<Mutex<Count>>);

impl Meter {
    /// Returns the requests since the last call.
    pub(crate) fn take(&self) -> Count {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Count {
    failed: u32,
    all: u32,
}

impl Count {
    fn add(&mut self, is_served: bool) {
        self.failed += u32::from(!is_served);
        self.all += 1;
    }

    /// Returns `true` if there were requests, and none has failed.
    pub(crate) fn is_flawless(&self) -> bool {
        self.failed == 0 && self.all > 0
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.failed, self.all)
    }
}
