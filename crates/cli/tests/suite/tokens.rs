//! Tests authentication tokens: supported signing keys, and clock skew between nodes.

use crate::certificates::openssl;
use crate::harness::http::page;
use crate::harness::{Running, command, directory, ports, run, text, wait_until};
use crate::readers::{call, connect, respond};
use crate::secure::alone;
use client::wire::{AuthenticateRequest, AuthenticateResponse, RangeRequest};
use prost::Message;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tokio::runtime::Runtime;

/// Returns a directory, and the flag that sets the password of `root` to `secret`.
fn with_password(name: &str) -> (PathBuf, String) {
    let dir = directory(name);
    fs::create_dir_all(&dir).expect("a directory");
    fs::write(dir.join("password"), "secret").expect("write file");
    let flag = format!("--root-password-file={}", text(&dir.join("password")));
    (dir, flag)
}

fn serves(at: &str) -> bool {
    run(&["--endpoints", at, "--user", "root:secret", "put", "k", "v"]).code == Some(0)
}

fn jwt(dir: &Path, options: &str) -> String {
    format!("--auth-token=jwt,{}", options.replace("-key=", &format!("-key={}/", text(dir))))
}

#[test]
#[ignore = "needs openssl"]
fn jwt_accepts_a_private_key_in_each_openssl_format() {
    let (dir, password) = with_password("jwt-keys");
    for (name, method, make) in [
        ("sec1", "ES256", "ecparam -genkey -name prime256v1 -out sec1.key"),
        ("p384", "ES384", "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384.key"),
        ("pkcs1", "RS256", "genrsa -traditional -out pkcs1.key 2048"),
        ("pkcs8", "PS512", "genpkey -algorithm RSA -out pkcs8.key"),
        ("ed", "EdDSA", "genpkey -algorithm ED25519 -out ed.key"),
        ("hmac", "HS256", "rand -hex -out hmac.key 32"),
    ] {
        openssl(&dir, make);
        let mut options = vec![format!("priv-key={name}.key,sign-method={method}")];
        if ["sec1", "pkcs1"].contains(&name) {
            // The etcd documentation uses a certificate as the public key.
            openssl(&dir, &format!("req -x509 -key {name}.key -subj /CN=jwt -out {name}.crt"));
            options.push(format!("pub-key={name}.crt,priv-key={name}.key,sign-method={method}"));
        }
        for options in options {
            let (mut server, at) = alone(&dir, name, &[&password, &jwt(&dir, &options)]);
            wait_until(&options, || {
                assert!(
                    matches!(server.child.try_wait(), Ok(None)),
                    "{options}: the server exited"
                );
                serves(&at)
            });
        }
    }
}

/// Regression test: with HS256, anyone who knew the public key could sign a token for `root`.
#[test]
#[ignore = "needs openssl"]
fn public_empty_or_mismatched_jwt_keys_fail_startup() {
    let dir = directory("jwt-refused");
    for name in ["a", "b"] {
        openssl(&dir, &format!("ecparam -genkey -name prime256v1 -out {name}.key"));
        openssl(&dir, &format!("pkey -in {name}.key -pubout -out {name}.pub"));
    }
    fs::write(dir.join("empty"), "\n").expect("write file");
    for (options, part) in [
        ("pub-key=a.pub,sign-method=HS256", "not a public key"),
        ("priv-key=a.pub,sign-method=HS256", "is empty or contains a public key"),
        ("priv-key=empty,sign-method=HS512", "is empty or contains a public key"),
        ("priv-key=a.key,pub-key=b.pub,sign-method=ES256", "does not match priv-key"),
        ("priv-key=a.key,sign-method=ES384", "ec_paramgen_curve:P-384"),
        ("priv-key=a.key,sign-method=RS256", "openssl genpkey -algorithm RSA"),
        ("priv-key=a.key,sign-method=ES512", "ES512 is not supported; use one of"),
        ("priv-key=a.key,sign-method=none", "use one of RS256"),
    ] {
        let (mut server, at) = alone(&dir, "node", &[&jwt(&dir, options)]);
        wait_until("the server exits", || {
            assert_ne!(run(&["--endpoints", &at, "get", "k"]).code, Some(0), "{options}");
            matches!(server.child.try_wait(), Ok(Some(_)))
        });
        let log = fs::read_to_string(dir.join("node.log")).expect("a log");
        assert!(log.contains(part), "{options}: {log}");
    }
}

/// Regression test: a token issued by a node whose clock was ten minutes behind had already expired
/// on all other nodes.
#[test]
fn fresh_token_is_valid_on_all_nodes_despite_clock_skew() {
    let (dir, password) = with_password("token-clocks");
    let source = "tests/suite/harness/clock.c";
    let library = dir.join("clock.so");
    let mut cc = Command::new("cc");
    cc.current_dir(env!("CARGO_MANIFEST_DIR")).args(["-shared", "-fPIC", source, "-o"]);
    assert!(cc.arg(&library).status().expect("run C compiler").success());
    let [a, b, c, d, e, f] = ports().map(|port| format!("127.0.0.1:{port}"));
    let all = format!("--initial-cluster=n0=http://{d},n-600=http://{e},n600=http://{f}");
    let _nodes = [(0, &a, d), (-600, &b, e), (600, &c, f)].map(|(ahead, client, peer)| {
        let mut program = command();
        program.env("LD_PRELOAD", &library).env("CLOCK_AHEAD_SECONDS", ahead.to_string());
        program.args(["server", &all, &password, "--bcrypt-cost=4", &format!("--name=n{ahead}")]);
        program.arg("--data-dir").arg(dir.join(format!("n{ahead}"))).stderr(Stdio::null());
        program.arg(format!("--listen-client-urls=http://{client}"));
        program.arg(format!("--listen-peer-urls=http://{peer}"));
        Running::start(program)
    });
    let clients = [&a, &b, &c];
    clients.iter().for_each(|at| wait_until("the server accepts requests", || serves(at)));
    let clock = |at: &str| -> f64 {
        let page = page(at, "/metrics");
        let time = page.lines().find_map(|line| line.strip_prefix("trimaran_clock_seconds "));
        time.expect("a clock").parse().expect("a number")
    };
    assert!(clock(&c) - clock(&b) > 1000.0, "the clocks differ");
    let runtime = Runtime::new().expect("a runtime");
    let query = async |issuer: &str, verifier: &str| {
        let login = AuthenticateRequest { name: "root".into(), password: "secret".into() };
        let path = "/etcdserverpb.Auth/Authenticate";
        let (_, message) = respond(call(&mut connect(issuer).await, path, &[], &login)).await;
        let token = AuthenticateResponse::decode(&message[..]).expect("a response").token;
        let path = "/etcdserverpb.KV/Range";
        let get = RangeRequest { key: "k".into(), ..Default::default() };
        respond(call(&mut connect(verifier).await, path, &[("token", &token)], &get)).await.0
    };
    for (issuer, verifier) in clients.iter().flat_map(|one| clients.map(|other| (one, other))) {
        // Two followers may still be connecting to each other.
        wait_until("the token is valid", || runtime.block_on(query(issuer, verifier)) == "0");
    }
}

/// Regression test: a member rejects a token that was only extended on other members, so every
/// failover terminated long-running watches and lock waits.
#[test]
fn a_resumed_watch_logs_in_again_if_its_token_is_rejected() {
    let (dir, password) = with_password("watch-login");
    let [at] = ports().map(|port| format!("127.0.0.1:{port}"));
    let start = |key: &str| {
        fs::write(dir.join("key"), key.repeat(64)).expect("write file");
        let mut server = command();
        server.args([
            "server",
            "--data-dir",
            text(&dir.join("data")),
            "--bcrypt-cost=4",
            &password,
        ]);
        server.arg(jwt(&dir, "priv-key=key,sign-method=HS256"));
        server.arg(format!("--listen-client-urls=http://{at}")).stderr(Stdio::null());
        let server = Running::start(server);
        wait_until("the server accepts requests", || serves(&at));
        server
    };
    let first = start("a");
    let mut watch = command();
    watch.args(["--endpoints", &at, "--user=root:secret", "watch", "k", "--rev=1"]);
    let mut watch = Running::start(watch);
    watch.until("v");
    drop(first);
    let _second = start("b");
    run(&["--endpoints", &at, "--user=root:secret", "put", "k", "after"]).ok();
    watch.until("after");
}
