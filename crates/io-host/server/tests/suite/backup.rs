//! Tests the backup stream. It must be complete, report its progress, and not block other clients.

use crate::world::{World, put};
use base::checksum::{Digest, Sha256};
use bytes::Bytes;
use proto::client::BackupsClient;
use proto::etcdserverpb as wire;
use recovery::backup::{Found, Reading};
use tonic::{Code, Streaming};

/// The maximum number of backups that a node streams concurrently.
const AT_ONCE: usize = 4;

async fn begin(world: &World) -> Result<Streaming<wire::SnapshotResponse>, tonic::Status> {
    let mut client = BackupsClient::new(world.channel(0));
    client
        .save(proto::trimaranpb::SaveRequest { group: 1, ..Default::default() })
        .await
        .map(tonic::Response::into_inner)
}

/// Writes more data than can be buffered for a client that does not read.
fn fill(world: &World, values: u8) {
    world.ready();
    world.run(async {
        for number in 0..values {
            let value = vec![number; 1 << 20];
            let put = wire::PutRequest { value: value.into(), ..put(&format!("k{number}"), "") };
            world.kv(0).put(put).await.unwrap();
        }
    });
}

#[test]
fn backup_stream_reports_remaining_bytes_and_ends_with_its_sha256() {
    let world = World::new("backup", 1);
    fill(&world, 5);
    let file = world.run(async {
        let mut blobs = begin(&world).await.unwrap();
        let mut file = Vec::new();
        let mut left = None;
        while let Some(part) = blobs.message().await.unwrap() {
            assert!(part.blob.len() <= 32 << 10 && part.version == "3.7.0");
            match left {
                Some(0) => assert_eq!((part.blob.len(), part.remaining_bytes), (32, 0)),
                Some(left) => assert_eq!(left - part.blob.len() as u64, part.remaining_bytes),
                None => assert!(part.remaining_bytes > 4 << 20),
            }
            left = Some(part.remaining_bytes);
            file.extend_from_slice(&part.blob);
        }
        file
    });
    assert_eq!(file.len() % 512, 32);
    let (before, sum) = file.split_at(file.len() - 32);
    let mut expected = Sha256::new();
    expected.update(before);
    assert_eq!(sum, &expected.finalize()[..]);
    let mut reading = Reading::new();
    let mut rest = Bytes::from(file);
    let mut found = Vec::new();
    while reading.wants() > 0 {
        found.extend(reading.take(&rest.split_to(reading.wants())).unwrap());
    }
    assert!(rest.is_empty());
    let Some(Found::Head(head)) = found.first() else { panic!("{found:?}") };
    assert_eq!((head.keys, head.revision.0), (5, 6));
}

#[test]
fn unread_backup_streams_block_no_write_and_are_limited_in_number() {
    let world = World::new("backups", 1);
    fill(&world, 5);
    world.run(async {
        let mut open = Vec::new();
        for _ in 0..AT_ONCE {
            let mut blobs = begin(&world).await.unwrap();
            blobs.message().await.unwrap().unwrap();
            open.push(blobs);
        }
        let rejected = begin(&world).await.unwrap_err();
        assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected:?}");
        world.kv(0).put(put("k", "v")).await.unwrap();
        // Closing the streams frees their slots.
        open.clear();
        while begin(&world).await.is_err() {
            tokio::task::yield_now().await;
        }
    });
}
