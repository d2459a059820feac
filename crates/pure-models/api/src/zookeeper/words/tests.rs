//! Tests the output formats of the four-letter words, which scripts parse.

use super::{ClientStats, KeyspaceReport, Report, respond_to_word};
use crate::zookeeper::settings::{Settings, WORDS};
use base::{Revision, Time};
use core::time::Duration;
use zookeeper::{Outcome, Response, SessionSummary, WatchReport};

fn respond(word: &str, report: Report) -> String {
    let settings = Settings { words: WORDS.map(String::from).into(), ..Settings::default() };
    let keyspace = KeyspaceReport { leads: Some(true), sessions: 2, ..KeyspaceReport::default() };
    respond_to_word(word, &settings, &Report { keyspace: Some(keyspace), ..report })
}

#[test]
fn a_response_is_timed_from_its_own_request_although_pings_overtake_it() {
    let at = |micros| Time::ZERO + Duration::from_micros(micros);
    let mut stats = ClientStats::new(([10, 0, 0, 1], 4711).into(), 99);
    stats.on_frame(&[0; 44], at(0));
    let connected = Outcome::Connected { id: 26, timeout_ms: 4000 };
    stats.on_response(Some(&Response::of(Revision(26), vec![connected])), at(1_050));
    for (xid, opcode, micros) in [(-2, 11, 2_000), (7, 4, 3_000), (8, 5, 4_000)] {
        stats.on_frame([xid, opcode].map(i32::to_be_bytes).as_flattened(), at(micros));
    }
    stats.on_other_frame();
    stats.on_response(None, at(8_000));
    let report = |it: &ClientStats| Report {
        traffic: it.contribution,
        connections: 3,
        clients: vec![it.report()],
        ..Report::default()
    };
    assert_eq!(
        respond("cons", report(&stats)),
        " /10.0.0.1:4711[1](queued=1,recved=4,sent=3,sid=0x1a,lop=GETD,est=99,to=4000,lcxid=0x7,lzxid=0x1a,lresp=8,\
         llat=5,minlat=1,avglat=3,maxlat=5)\n(2 connections not shown)\n\n"
    );
    stats.reset();
    let stat = respond("stat", report(&stats));
    assert!(stat.contains("Clients:\n /10.0.0.1:4711[1](queued=1,recved=0,sent=0)\n"), "{stat}");
    assert!(stat.contains("\n\nLatency min/avg/max: 1/3.025/5\nReceived: 4\nSent: 3\n"), "{stat}");
}

#[test]
fn watch_and_session_lists_are_grouped_and_count_omitted_items() {
    let listed = vec![("/a".into(), 1), ("/a".into(), 2), ("/b\n".into(), 1)];
    let watches = WatchReport { connections: 2, paths: 3, total: 4, listed };
    let session = SessionSummary { id: 1, timeout_ms: 9, ephemerals: 3, paths: vec!["/e".into()] };
    let report = Report { watches, sessions: vec![session], ..Report::default() };
    for (word, expected) in [
        ("wchs", "2 connections watching 3 paths\nTotal watches:4\n"),
        ("wchc", "0x1\n\t/a\n\t/b?\n0x2\n\t/a\n(1 watches not shown)\n\n"),
        ("wchp", "/a\n\t0x1\n\t0x2\n/b?\n\t0x1\n(1 watches not shown)\n\n"),
        (
            "dump",
            "SessionTracker dump:\nGlobal Sessions(2):\n0x1\t9ms\n(1 sessions not shown)\nephemeral nodes dump:\n\
             Sessions with Ephemerals (1):\n0x1:\n\t/e\n(2 ephemeral nodes not shown)\n",
        ),
    ] {
        assert_eq!(respond(word, report.clone()), expected);
    }
}
