//! Files as editors and shells save them, and outputs that cannot be written.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, World};
use std::{fs, path::Path};

/// Returns `text` as PowerShell's `>` saves it.
fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn save_as_utf16(file: &Path) {
    fs::write(file, utf16(&fs::read_to_string(file).unwrap())).unwrap();
}

fn path(world: &World, name: &str) -> String {
    world.path(name).to_str().unwrap().to_owned()
}

#[test]
fn agent_reads_its_files_with_a_byte_order_mark() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &["--role=web"]);
    fs::write(world.path("invite"), utf16(&format!("\"{invite}\"\n"))).unwrap();

    let port = crate::common::free_port().to_string();
    let args = ["--join", &format!("@{}", path(&world, "invite")), "--api", &port];
    let mut agent = world.agent("node", &args).started();
    agent.process.kill();

    fs::write(agent.dir.join("ifrit.toml"), "name = 'db'\n").unwrap();
    for file in ["root.pem", "cert.pem", "key.pem", "read.token", "ifrit.toml"] {
        save_as_utf16(&agent.dir.join(file));
    }
    let restarted = world.agent("node", &args).started();
    assert_eq!(restarted.id, agent.id);
    restarted.api("PUT agent/services/web", "\u{feff}{\"port\": 80}\r\n").expect(200);
}

#[test]
fn secret_of_an_open_cluster_is_text_of_limited_size() {
    let (world, secret) = (World::new(), "net/root.pem");
    world.ok(&["ca", "init", "--open", "--dir", &path(&world, "net")]);
    save_as_utf16(&world.path(secret));
    drop(world.agent("node", &["--open", &path(&world, secret)]).started());

    fs::write(world.path("latin"), b"caf\xe9").unwrap();
    fs::write(world.path("empty"), "\n").unwrap();
    let join = [
        "agent",
        "--dir",
        &path(&world, "other"),
        "--join",
        &format!("@{}", path(&world, "empty")),
    ];
    world.run(&join).expect_code(2).expect_stderr(&["is empty"]);

    for (file, cause) in [(&*path(&world, "latin"), "save it as UTF-8"), ("/dev/zero", "exceeds")] {
        let dir = path(&world, "other");
        for args in [["--open", file], ["--config", file], ["--join", &format!("@{file}")]] {
            let output = world.run(&[&["agent", "--dir", &dir], &args[..]].concat());
            output.expect_code(2).expect_stderr(&[file, cause]);
        }
    }
}

#[test]
fn check_reads_the_key_files_that_the_rules_name() {
    let world = World::new();
    let (ca, trust) = (Ca::init(&world, "ca"), path(&world, "trust.toml"));
    let rules = "keys.a = 'keys.json'\n[[rule]]\nid = 'a'\nissuer = 'a'\naudience = 'a'\nclaims.'/sub' = 'a'";
    fs::write(&trust, utf16(rules)).unwrap();
    let check = || world.run(&["ca", "serve", "--dir", &ca.dir, "--trust", &trust, "--check"]);

    check().expect_code(2).expect_stderr(&["keys.json", "No such file"]);
    for (text, cause) in
        [("<html>404</html>", "expected value"), (r#"{"keys":[]}"#, "at least one key")]
    {
        fs::write(world.path("keys.json"), text).unwrap();
        check().expect_code(2).expect_stderr(&["keys.json", "not a JWK set", cause]);
    }
    fs::write(world.path("keys.json"), utf16(r#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#))
        .unwrap();
    check().expect_code(0);
}

#[test]
fn ca_changes_nothing_if_it_cannot_write_or_says_what_it_has_done() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--out", &path(&world, "db"), "--name=db"]);
    let log = || world.ok(&["ca", "log", "--json", "--dir", &ca.dir]);

    for (command, done) in [(["revoke", "db"], "revoked"), (["rotate", "--overlap=30d"], "back up")]
    {
        let run =
            |out| world.run(&[&["ca"], &command[..], &["--dir", &ca.dir, "--out", out]].concat());
        let (before, typo) = (log(), path(&world, "typo/list"));
        run(&typo).expect_code(2).expect_stderr(&["nothing was changed"]);
        assert_eq!(log(), before);

        if cfg!(target_os = "linux") {
            run("/dev/full").expect_code(1).expect_stderr(&[done, "ifrit ca revocations --out"]);
        }
    }
}

#[test]
fn interrupted_issue_resumes_with_the_same_member() {
    let world = World::new();
    let (ca, dir) = (Ca::init(&world, "ca"), path(&world, "db"));
    let issue =
        || world.run(&["--json", "ca", "issue", "--dir", &ca.dir, "--out", &dir, "--name=db"]);
    let id = || crate::common::json_lines(&issue().expect_code(0).stdout)[0]["id"].clone();

    // The certificate is written last.
    let first = id();
    fs::remove_file(world.path("db/cert.pem")).unwrap();
    assert_eq!(id(), first);
    issue().expect_code(2).expect_stderr(&["already contains an identity"]);
}
