//! Tests writing and reading databases. `cargo xtask interop etcd` also checks both directions
//! against the real etcd tools.

use super::page::{HEAD_BYTES, META_BYTES, checksum};
use super::{BoltError, EtcdDatabase, EtcdExport, UnappliedEntries};
use crate::backup::Encoder;
use base::prng::Prng;
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{Command, Compact, Data, DeleteRange, KeyRange, LeaseGrant, Put};
use metadata::users::{Access, Permission, Scope, Users, UsersChange};
use model::contract::DataModel;

fn data(writes: u64, value_bytes_max: u64) -> Data {
    let mut data = Data::default();
    let mut prng = Prng::new(writes);
    let mut apply = |command| {
        let mut meter = data.meter();
        drop(data.apply(&command, 0, &|| false, &mut meter));
    };
    [7, -7].into_iter().for_each(|id| apply(Command::LeaseGrant(LeaseGrant { id, ttl_s: 60 })));
    for number in 0..writes {
        let key = Bytes::from(format!("k{}", prng.between(0, writes / 2)));
        let value = Some(vec![b'v'; prng.between(0, value_bytes_max) as usize].into());
        let lease = prng.pick(&[0, 7, -7]).copied();
        apply(match number % 9 {
            8 => Command::DeleteRange(DeleteRange {
                range: KeyRange::One(key),
                want_previous: false,
            }),
            _ => Command::Put(Put { key, value, lease, want_previous: false }),
        });
    }
    apply(Command::Compact(Compact { revision: Revision(writes / 3), physical: false }));
    data
}

fn users() -> Users {
    let scope = Scope { keyspace: KeyspaceId::DEFAULT, key: "a".into(), range_end: "b".into() };
    let permission = Permission { scope, access: Access::Write };
    let mut users = Users::default();
    for change in [
        UsersChange::Begin { password: "hash".into(), secret: "secret".into() },
        UsersChange::AddRole("writer".into()),
        UsersChange::GrantPermission { role: "writer".into(), permission },
        UsersChange::AddUser { name: "ann".into(), password: None },
        UsersChange::GrantRole { user: "ann".into(), role: "writer".into() },
    ] {
        users.apply(change).unwrap();
    }
    users
}

fn file(data: &Data) -> Vec<u8> {
    let mut export = EtcdExport::new(data, Index(9), &users());
    let size = core::iter::repeat_with(|| export.measure()).flatten().next().unwrap();
    let file = core::iter::from_fn(|| export.next_part()).collect::<Vec<_>>().concat();
    assert_eq!(file.len() as u64 + 32, size);
    file
}

fn read(file: &[u8]) -> Result<(etcd::Machine, Users), BoltError> {
    let mut read_at =
        |at: u64, length| file.get(at as usize..)?.get(..length).map(Bytes::copy_from_slice);
    let mut database = EtcdDatabase::read(&mut read_at, file.len() as u64)?;
    let users = database.take_users()?;
    Ok((database.into_machine(true)?.0, users))
}

#[test]
fn export_and_import_preserve_history_leases_and_users() {
    let mut bumped = data(50, 10);
    bumped.raise(1_000);
    // The last data set is large enough for two levels of branch pages.
    for data in [Data::default(), bumped, data(300, 100), data(16_000, 20_000)] {
        let (machine, imported) = read(&file(&data)).unwrap();
        machine.validate();
        assert_eq!(DataModel::hash(&*machine), data.hash());
        assert_eq!((imported.enabled(), &imported.roles), (true, &users().roles));
        let logins = |users: &Users| -> Vec<_> {
            users
                .users
                .iter()
                .map(|(name, it)| (name.clone(), it.password.clone(), it.roles.clone()))
                .collect()
        };
        assert_eq!(logins(&imported), logins(&users()));
    }
}

#[test]
fn a_truncated_file_is_rejected() {
    let file = file(&data(100, 500));
    for length in (0..file.len()).step_by(509) {
        assert!(read(&file[..length]).is_err(), "{length}");
    }
}

/// Damages mostly the first bytes of pages, which hold their structure. The meta page checksums are
/// then recomputed so that they remain valid.
#[test]
fn a_corrupted_file_is_rejected_or_yields_a_valid_state() {
    let good = file(&data(200, 300));
    let mut prng = Prng::new(1);
    let mut rejected = 0;
    for _ in 0..4_000 {
        let mut file = good.clone();
        for _ in 0..prng.between(1, 3) {
            let page = prng.between(0, file.len() as u64 / 4096 - 1) * 4096;
            let within = *prng.pick(&[15, 95, 4095]).unwrap();
            let byte = [0, 1, 2, 0xff, prng.next() as u8];
            file[(page + prng.between(0, within)) as usize] = *prng.pick(&byte).unwrap();
        }
        for meta in [HEAD_BYTES, 4096 + HEAD_BYTES] {
            let sum = checksum(&file[meta..][..META_BYTES]);
            file[meta + META_BYTES..][..8].copy_from_slice(&sum.to_le_bytes());
        }
        match read(&file) {
            Ok((machine, _)) => machine.validate(),
            Err(_) => rejected += 1,
        }
    }
    assert!((1_000..4_000).contains(&rejected), "{rejected}");
}

#[test]
fn commands_after_the_applied_index_are_counted_unless_they_were_replaced() {
    let entry = |index: u8, has_data: bool| {
        let record = [0x08, 2, 0x1a, 5, 0x18, index, if has_data { 0x22 } else { 0x2a }, 1, b'x'];
        [&(9 | 0x87_u64 << 56).to_le_bytes()[..], &record, &[0; 7]].concat()
    };
    let count = |frames: &[Vec<u8>]| {
        let mut unapplied = UnappliedEntries::after(5);
        unapplied.add([frames.concat(), vec![0; 64]].concat().into()).map(|()| unapplied.count())
    };
    assert_eq!(count(&[entry(5, true), entry(6, false)]), Ok(0));
    assert_eq!(count(&[entry(5, true), entry(6, true), entry(7, true)]), Ok(2));
    assert_eq!(count(&[entry(6, true), entry(7, true), entry(6, false)]), Ok(0));
    assert!(count(&[vec![0xff; 12]]).is_err());
}
