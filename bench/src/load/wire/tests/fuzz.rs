//! Tests that no input from the server can make the session panic.

use super::super::frame::Kind;
use super::fixture::{Fixture, frame, response, settings, window};
use base::prng::Prng;

/// Generates a random sequence of mostly valid frames.
fn frames(random: &mut Prng) -> Vec<u8> {
    let stream = |random: &mut Prng| u32::try_from(random.below(12)).unwrap();
    let mut all = Vec::new();
    for _ in 0..random.below(12) {
        let at = stream(random);
        let by = u32::try_from(random.below(1 << 31)).unwrap();
        let noise: Vec<u8> = (0..random.below(40)).map(|_| random.below(256) as u8).collect();
        let kind = random.below(11) as u8;
        let flags = random.below(256) as u8;
        all.extend(match random.below(8) {
            0 => settings(&[(random.below(7) as u16, by)]),
            1 => window(at, by >> random.below(32)),
            2 => frame(Kind::GoAway, 0, 0, &[&at.to_be_bytes()[..], &noise].concat()),
            3 | 4 => response(at | 1, &noise),
            5 => frame(Kind::Headers, 4 | flags, at | 1, &noise),
            6 => frame(Kind::Data, flags, at | 1, &noise),
            _ => [&[0, 0, noise.len() as u8, kind, flags, 0, 0, 0, at as u8][..], &noise].concat(),
        });
    }
    all
}

#[test]
fn random_frames_never_cause_a_panic() {
    let mut taken = 0;
    let mut rejected = 0;
    let mut responded = 0;
    for seed in 0..3000 {
        let mut random = Prng::new(seed);
        let mut fixture = Fixture::new(&[(4, u32::try_from(random.below(20)).unwrap())]);
        (0..4).for_each(|_| fixture.begin(b"a request"));
        let mut bytes = frames(&mut random);
        // Flip a few bits in some of the cases.
        for _ in 0..random.below(6).saturating_sub(3) {
            let at = random.below(bytes.len().max(1) as u64) as usize;
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << random.below(8);
            }
        }
        let length = 1 + random.below(64) as usize;
        match fixture.receive_in_pieces(&bytes, length) {
            Ok(()) => taken += 1,
            Err(_) => rejected += 1,
        }
        responded += fixture.ended.iter().filter(|(_, result)| result.is_ok()).count();
        assert!(fixture.ended.len() + fixture.session.calls() == 4);
    }
    assert!(taken > 100 && rejected > 100 && responded > 100, "{taken} {rejected} {responded}");
}
