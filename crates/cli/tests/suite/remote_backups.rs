//! Tests off-site backups that are encrypted with age and uploaded to an S3 server with rclone.

use crate::harness::{
    Cluster, Output, Running, command, http, output, ports, run, text, wait_until,
};
use std::path::Path;
use std::process::{Command, Stdio};

const MARKER: &str = "a-value-that-nobody-may-see";

fn last_backup(endpoint: &str) -> f64 {
    let page = http::page(endpoint, "/metrics");
    page.lines()
        .find_map(|it| it.strip_prefix("trimaran_last_backup_seconds ")?.parse().ok())
        .expect("the metric")
}

/// Starts SeaweedFS on loopback. Returns it with the port of its S3 API.
fn s3_server(directory: &Path) -> (Running, u16) {
    let [master, master_grpc, volume, volume_grpc, filer, filer_grpc, s3, s3_grpc] = ports();
    let mut weed = Command::new("weed");
    weed.args([
        "server",
        "-ip=127.0.0.1",
        "-s3",
        "-master.peers=none",
        "-master.volumeSizeLimitMB=8",
        "-master.telemetry=false",
        "-s3.port.iceberg=0",
        "-dir",
        text(directory),
    ]);
    for (name, port, grpc) in [
        ("master", master, master_grpc),
        ("volume", volume, volume_grpc),
        ("filer", filer, filer_grpc),
        ("s3", s3, s3_grpc),
    ] {
        weed.args([format!("-{name}.port={port}"), format!("-{name}.port.grpc={grpc}")]);
    }
    weed.envs([("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
    weed.current_dir(directory).stderr(Stdio::null());
    (Running::start(weed), s3)
}

#[test]
#[ignore = "needs age, rclone and weed"]
fn an_encrypted_backup_is_uploaded_to_s3_and_restored_from_there() {
    let cluster = Cluster::up("remote-backups", 1);
    let at = cluster.endpoints().remove(0);
    let (_server, s3) = s3_server(&cluster.dir);
    let inside = |mut program: Command, words: &[&str]| -> Output {
        program
            .current_dir(&cluster.dir)
            .env("TRIMARAN_ENDPOINTS", &at)
            .env_remove("AWS_CA_BUNDLE");
        program.envs([
            ("RCLONE_CONFIG_S3_TYPE", "s3"),
            ("RCLONE_CONFIG_S3_ACCESS_KEY_ID", "test"),
            ("RCLONE_CONFIG_S3_SECRET_ACCESS_KEY", "secret"),
            ("RCLONE_CONFIG_S3_PROVIDER", "SeaweedFS"),
            ("RCLONE_CONFIG_S3_ENDPOINT", &format!("http://127.0.0.1:{s3}")),
        ]);
        output(program, words)
    };
    let line = |program: Command, line: &str| inside(program, &line.split(' ').collect::<Vec<_>>());
    for name in ["key", "other"] {
        line(Command::new("age-keygen"), &format!("-o {name}")).ok();
    }
    let recipient = line(Command::new("age-keygen"), "-y key").ok();
    line(command(), "keyspace create orders").ok();
    line(command(), &format!("--keyspace orders put k {MARKER}")).ok();
    let schedule = |upload| {
        inside(
            command(),
            &[
                "snapshot",
                "schedule",
                "backups",
                "--encrypt-to",
                recipient.trim(),
                "--upload",
                upload,
            ],
        )
    };

    let failed = schedule("test -z \"$1\"");
    assert!(failed.code == Some(1) && failed.err.contains("not uploaded"), "{failed:?}");
    assert_eq!(last_backup(&at), 0.0);
    wait_until("the S3 server responds", || {
        line(Command::new("rclone"), "mkdir s3:backups --retries=1 --low-level-retries=1").code
            == Some(0)
    });
    schedule("rclone copyto \"$1\" s3:backups/newest").ok();
    assert!(last_backup(&at) > 0.0);

    line(Command::new("rclone"), "copyto s3:backups/newest fetched").ok();
    let fetched = std::fs::read(cluster.dir.join("fetched")).unwrap();
    assert!(!fetched.windows(MARKER.len()).any(|it| it == MARKER.as_bytes()));
    std::fs::write(cluster.dir.join("short"), &fetched[..fetched.len() - 1]).unwrap();
    for (words, error) in [
        ("snapshot status fetched", "--identity"),
        ("snapshot status fetched --identity other", "No matching keys found"),
        ("recover keyspace orders --yes --from short --identity key", "nothing was changed"),
        ("snapshot save file --encrypt-to age1wrong", "--encrypt-to: "),
    ] {
        let rejected = line(command(), words);
        assert!(rejected.code != Some(0) && rejected.err.contains(error), "{words}: {rejected:?}");
    }
    line(Command::new("age"), "--decrypt --identity key --output plain fetched").ok();
    assert_eq!(
        line(command(), "snapshot status plain").ok(),
        line(command(), "snapshot status fetched --identity key").ok()
    );
    line(command(), "recover cluster --bump-revision=0 fetched --identity key --data-dir restored")
        .ok();
    line(command(), "recover keyspace orders --as copy --from fetched --identity key").ok();
    assert_eq!(line(command(), "--keyspace copy get k --print-value-only").ok().trim(), MARKER);
}

#[test]
fn a_plaintext_backup_is_rejected_where_an_encrypted_one_is_expected() {
    let cluster = Cluster::up("backup-in-place", 1);
    let endpoint = &cluster.endpoints()[0];
    let file = cluster.dir.join("plain.age");
    let call = |words: &[&str]| run(&[&["--endpoints", endpoint], words, &[text(&file)]].concat());
    call(&["snapshot", "save"]).ok();
    let restored = cluster.dir.join("restored");
    for words in [
        &["snapshot", "status", "--identity=key"][..],
        &[
            "recover",
            "cluster",
            "--bump-revision=0",
            "--identity=key",
            "--data-dir",
            text(&restored),
        ],
        &["recover", "keyspace", "default", "--as=copy", "--identity=key", "--from"],
    ] {
        let rejected = call(words);
        assert!(rejected.err.contains("the backup is not encrypted"), "{words:?}: {rejected:?}");
    }
    std::fs::remove_file(file).unwrap();
}
