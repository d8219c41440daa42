//! `cargo bench --bench idle_app`: the time that `ifrit_sim::app` takes per idle member and virtual
//! second, without and with a task of the application's own.

use ifrit_sim::app::Network;
use std::time::{Duration, Instant};

const IDLE: Duration = Duration::from_secs(120);

fn main() {
    for (count, has_task) in [(2, false), (2, true), (8, false), (8, true), (32, false), (32, true)]
    {
        let mut net = Network::new(1);
        net.set_reordering(true);
        let _clients = net.start(count, move |builder| async move {
            if has_task {
                tokio::spawn(async {
                    loop {
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                });
            }
            builder.start().await
        });
        net.run_for(Duration::from_secs(30));

        let began = Instant::now();
        net.run_for(IDLE);
        let idle = began.elapsed() / IDLE.as_secs() as u32 / count as u32;

        (0..count).for_each(|member| net.crash(member));
        let began = Instant::now();
        net.run_for(Duration::from_secs(30 * 24 * 3600));
        let stopped = began.elapsed();

        let task = if has_task { "with a task" } else { "without tasks" };
        println!(
            "{count} members {task}: {idle:.0?} per member and second; 30 days after a crash: {stopped:.0?}"
        );
    }
}
