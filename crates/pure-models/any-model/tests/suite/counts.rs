//! Bounds the number of tree searches and allocations for common ZooKeeper and Consul requests. The
//! counts for a write include decoding its entry.

use crate::of_consul::{health_check, node, pair, service, txn};
use crate::of_zookeeper::{connect, create, open, write};
use crate::subject::{Subject, for_seeds};
use base::Revision;
use consul::{Health, Target, Verb};
use model::contract::{DataModel, Response};
use model::tree::count_searches;
use zookeeper::{Acl, Attachment, Code, Command, Mode, Op, Query, Read, permission};

const ROWS: u64 = 4000;
const SESSION: Attachment = Attachment { id: 1, owner: Revision(1) };

#[derive(Debug)]
struct Counts {
    searches: u64,
    allocations: u64,
}

impl Counts {
    fn of(work: impl FnOnce()) -> Self {
        let mut allocations = 0;
        let searches =
            count_searches(|| allocations = allocation_counter::measure(work).count_total);
        Self { searches, allocations }
    }

    fn of_write<M: DataModel>(Subject { machine }: &mut Subject<M>, command: &M::Command) -> Self {
        let body = machine.encode_own(command);
        Self::of(|| {
            let applied = machine.apply(machine.applied().next(), 0, &body, &|| true);
            assert!(applied.unwrap().unwrap().unwrap().is_ok());
        })
    }

    fn of_read<M: DataModel>(Subject { machine }: &Subject<M>, query: &M::Query) -> Self {
        Self::of(|| assert!(machine.evaluate(query, &mut machine.meter()).is_ok()))
    }

    #[track_caller]
    fn assert_within(self, max: Self) {
        assert!(self.searches <= max.searches && self.allocations <= max.allocations, "{self:?}");
    }
}

/// Returns a hundred row numbers, each in a different leaf.
fn scattered() -> impl Iterator<Item = u64> {
    (0..100).map(|it| it * ROWS / 100)
}

fn multi(ops: impl IntoIterator<Item = Op>) -> Command {
    write(SESSION, &[].into(), vec![ops.into_iter().collect()])
}

/// Each request spends one of its searches on finding the session.
#[test]
fn a_znode_is_searched_once_and_a_multi_copies_no_tree_node() {
    for_seeds(0..1, ROWS, |_, rows| {
        let path = |number: u64| format!("/{number:05}");
        let add = |it| create(&path(it), "old".into(), open(), Mode::Ephemeral);
        let set = |it| Op::SetData { path: path(it).into(), data: Some("new".into()), version: -1 };
        let mut subject = Subject::<zookeeper::Data>::new();
        subject.apply(&connect());
        subject.apply(&multi((0..rows).map(add)));
        let mut count = |command| Counts::of_write(&mut subject, &command);
        count(multi([set(1)])).assert_within(Counts { searches: 2, allocations: 8 });
        count(multi(scattered().map(set)))
            .assert_within(Counts { searches: 101, allocations: 311 });
        // These also check and update the parent, and update the index of ephemeral znodes.
        let delete = Op::Delete { path: path(2).into(), version: -1 };
        count(multi([delete])).assert_within(Counts { searches: 5, allocations: 6 });
        count(multi([add(2)])).assert_within(Counts { searches: 5, allocations: 13 });
        let reads = vec![Read::Data { path: path(1).into(), watch: false }];
        let get = Query::Read { session: Some(SESSION), credentials: [].into(), reads };
        Counts::of_read(&subject, &get).assert_within(Counts { searches: 2, allocations: 3 });
    });
}

#[test]
fn a_pair_is_searched_once_and_a_transaction_copies_no_tree_node() {
    for_seeds(0..1, ROWS, |_, rows| {
        let set = |it: u64, value: &str| {
            consul::Op::new(Verb::Set, pair(&format!("{it:05}"), value.into(), 0))
        };
        let mut subject = Subject::<consul::Data>::new();
        for number in 0..rows {
            subject.apply(&txn(vec![set(number, "old")]).into());
        }
        let mut count = |ops| Counts::of_write(&mut subject, &txn(ops).into());
        count(vec![set(1, "new")]).assert_within(Counts { searches: 1, allocations: 11 });
        let ops = scattered().map(|it| set(it, "new")).collect();
        count(ops).assert_within(Counts { searches: 100, allocations: 725 });
        // The second search looks up the index for a blocking query.
        let get = consul::Read::Pair("00001".into()).into();
        Counts::of_read(&subject, &get).assert_within(Counts { searches: 2, allocations: 4 });
    });
}

#[test]
fn the_undo_of_a_multi_holds_no_copies_of_unchanged_data() {
    for_seeds(0..1, 100, |_, ops| {
        let mut subject = Subject::<zookeeper::Data>::new();
        subject.apply(&connect());
        subject.apply(&multi([create("/a", "x".repeat(500_000), open(), Mode::Persistent)]));
        let command =
            multi((0..ops).map(|_| Op::SetAcl { path: "/a".into(), acls: open(), version: -1 }));
        let peak = allocation_counter::measure(|| drop(subject.apply(&command))).bytes_max;
        assert!(peak < 500_000, "{peak}");
    });
}

/// Each rename of a service rewrites all of its checks, which adds up to 16 MiB here.
#[test]
fn the_undo_log_of_a_transaction_holds_a_bounded_part_of_the_rewritten_rows() {
    for_seeds(0..1, 64, |_, count| {
        let set = |target| consul::Op::new(Verb::Set, target);
        let check = |it: u64| set(health_check(&it.to_string(), "i0", Health::Passing));
        let mut subject = Subject::<consul::Data>::new();
        subject.apply(&txn(vec![set(Target::Node(node(0).into())), set(service(0, 0, 0))]).into());
        subject.apply(&txn((0..count).map(check).collect()).into());
        let command = txn((0..count).map(|name| set(service(0, 0, name))).collect()).into();
        let peak = allocation_counter::measure(|| drop(subject.apply(&command))).bytes_max;
        assert!(peak < 3 << 20, "{peak}");
    });
}

#[test]
fn a_caller_without_write_permission_causes_no_quota_lookup() {
    for_seeds(0..1, 20, |_, depth| {
        let add = |path: &str| create(path, String::new(), open(), Mode::Persistent);
        let path = |depth: u64| "/a".repeat(depth as usize);
        let mut subject = Subject::<zookeeper::Data>::new();
        subject.apply(&connect());
        subject.apply(&multi((1..=depth).map(|it| add(&path(it)))));
        let acls = [Acl::world(permission::READ)].into();
        let protect = Op::SetAcl { path: path(depth).into(), acls, version: -1 };
        subject.apply(&multi([add("/zookeeper/quota/a"), protect]));
        let set = Op::SetData { path: path(depth).into(), data: Some("new".into()), version: -1 };
        let mut machine = subject.machine;
        let body = machine.encode_own(&multi([set]));
        let searches = count_searches(|| {
            let applied = machine.apply(machine.applied().next(), 0, &body, &|| true);
            assert_eq!(applied.unwrap().unwrap().unwrap().failure(), Some(Code::NoAuth));
        });
        assert!(searches <= 3, "{searches}");
    });
}

/// A deletion that exceeds the tombstone limit drops half of the tombstones.
#[test]
fn the_size_of_a_deletion_does_not_bound_its_work() {
    let is_bounded = |verb| {
        let op = consul::Op::new(verb, pair("k", String::new(), 0));
        model::contract::Command::has_bounded_work(&consul::Command::from(txn(vec![op])))
    };
    assert_eq!([Verb::Set, Verb::Delete, Verb::DeleteCas].map(is_bounded), [true, false, false]);
}
