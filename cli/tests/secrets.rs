//! Tests that no error or log quotes the file of a secret, however that is damaged.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, Process, World, free_port, wait_with_context};
use std::{fs, path::Path};

/// Returns the text as shells, editors and failed copies leave it.
fn damaged(text: &str) -> [String; 7] {
    let (start, end) = text.split_at(text.len() * 3 / 4);
    [
        text.replace('\n', " "),
        text.replace('\n', "\\n"),
        text.replace('\n', ""),
        format!("{text:?}"),
        start.to_owned(),
        format!("{start}!? {end}"),
        text.replace("-----\n", "----\n"),
    ]
}

/// Runs a command with each damaged copy of a secret in `file`, until it exits or prints `running`.
fn assert_not_quoted(world: &World, file: &Path, secret: &str, args: &[&str], running: &str) {
    // Only random parts count, as text and as the list of numbers that `Debug` prints.
    let words = secret.split(|c: char| !c.is_ascii_alphanumeric() && !"+-_".contains(c));
    let words = words.filter(|word| word.len() >= 24 && !word.contains("---"));
    let parts = Vec::from_iter(words.flat_map(|word| word.as_bytes().as_chunks::<12>().0));
    assert!(!parts.is_empty());

    for text in damaged(secret) {
        fs::write(file, &text).unwrap();
        let mut process = Process::start(world, "secret", args);
        let is_over = || {
            let has_exited = process.child.try_wait().unwrap().is_some();
            (has_exited || process.output().concat().contains(running)).then_some(())
        };
        wait_with_context("the command has read its file", is_over, || format!("{args:?}"));

        let output = process.output().concat();
        for part in &parts {
            let numbers = format!("{part:?}").replace(['[', ']'], "");
            let is_quoted =
                output.contains(str::from_utf8(*part).unwrap()) || output.contains(&numbers);
            assert!(!is_quoted, "{args:?}, {text:?}: {output}");
        }
    }
    fs::write(file, secret).unwrap();
}

#[test]
fn damaged_secret_is_not_quoted() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let path = |name: &str| world.path(name).to_str().unwrap().to_owned();
    let read = |name: &str| fs::read_to_string(world.path(name)).unwrap();
    let listen = format!("127.0.0.1:{}", free_port());
    let check = |file: &str, secret: &str, dir: &str, flags: &[&str], running| {
        let agent = ["agent", "--log", "trace", "--listen", &listen, "--dir", &path(dir)];
        assert_not_quoted(&world, &world.path(file), secret, &[&agent, flags].concat(), running);
    };

    let http = free_port().to_string();
    let mut agent = ca.admit_with(&world, "node", &[], &["--api", &http]);
    wait_with_context("the wills", || agent.dir.join("wills").exists().then_some(()), String::new);
    agent.process.kill();
    let invite = ca.invite(&world, &[]);
    let secret = invite.split('/').nth(4).unwrap().to_owned();
    ca.stop();

    let will = ["will", "--dir", &path("node")];
    assert_not_quoted(&world, &world.path("node/wills"), &read("node/wills"), &will, "sent");
    check("node/key.pem", &read("node/key.pem"), "node", &[], "is running");
    check(
        "node/key.pem",
        &read("node/key.pem"),
        "copy",
        &["--identity", &path("node"), "--seed-addr", "127.0.0.1:9"],
        "is running",
    );
    check("node/write.token", &read("node/write.token"), "node", &["--api", &http], "is running");

    world.ok(&["ca", "init", "--open", "--dir", &path("net")]);
    check(
        "net/root.pem",
        &read("net/root.pem"),
        "open",
        &["--open", &path("net/root.pem")],
        "is running",
    );

    // The rest of an invite is public.
    let file = world.path("invite");
    for text in damaged(&format!("{invite}\n")) {
        fs::write(&file, text).unwrap();
        let mut agent =
            world.agent("invited", &["--log", "trace", "--join", &format!("@{}", path("invite"))]);
        let is_over = || {
            let has_exited = agent.process.child.try_wait().unwrap().is_some();
            (has_exited || agent.process.output()[1].contains("WARN")).then_some(())
        };
        wait_with_context("the agent has read the invite", is_over, String::new);
        assert!(!agent.process.output().concat().contains(&secret[..8]));
    }
}

#[test]
fn member_that_starts_beside_the_secret_keeps_it() {
    let world = World::new();
    world.ok(&["ca", "init", "--open", "--dir", world.path("net").to_str().unwrap()]);
    let file = world.path("net/root.pem");
    let secret = fs::read(&file).unwrap();

    for _ in 0..2 {
        world.agent("net", &["--open", file.to_str().unwrap()]).started().process.kill();
        assert!(fs::read(&file).unwrap() == secret);
    }
}
