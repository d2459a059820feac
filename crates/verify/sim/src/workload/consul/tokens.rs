//! Simulates an administrator who enables ACLs, creates expiring tokens, deletes some of them, and
//! writes with each token both during and after its lifetime.

use super::caller::shortest_real_duration;
use super::frontend::Open;
use super::requests::Requested;
use crate::check::consul::{History, TokenLife, TokenUse};
use crate::world::World;
use api::consul::Reply;
use base::prng::Prng;
use core::time::Duration;

/// The number of recent tokens that are used for writes.
const TOKENS_USED: u64 = 3;

/// The token administrator. It sends requests without waiting for earlier ones.
#[derive(Default, Debug)]
pub(super) struct TokenClient {
    has_acls: bool,
}

impl TokenClient {
    pub(super) fn next(
        &self,
        prng: &mut Prng,
        history: &mut History,
        world: &mut World,
    ) -> Option<Requested> {
        let election = world.params.election;
        let draw = prng.below(20);
        if draw < 2 {
            let ttl = prng.span(election, election * 6);
            let create =
                Requested::CreateToken { token: world.number(), ttl_ms: ttl.as_millis() as u64 };
            return Some(if self.has_acls { create } else { Requested::Bootstrap });
        }
        let (&token, life) = history.tokens.iter_mut().nth_back(prng.below(TOKENS_USED) as usize)?;
        if draw == 2 {
            life.stored_until = life.stored_until.min(world.now());
            return Some(Requested::DeleteToken { token });
        }
        Some(Requested::UseToken { token })
    }

    pub(super) fn on_reply(
        &mut self,
        open: &Open,
        reply: &Reply,
        history: &mut History,
        world: &mut World,
    ) {
        let &Open { sent, wall_ms, is_unchecked, .. } = open;
        let responded = world.now();
        match (&open.requested, reply.status) {
            // If this attempt is rejected, an earlier one with the same secret has succeeded.
            (Requested::Bootstrap, 200 | 403) => self.has_acls = true,
            (&Requested::CreateToken { token, ttl_ms }, 200) => {
                let ttl = Duration::from_millis(ttl_ms);
                let stored_until = sent + shortest_real_duration(ttl, world.params.clocks as u32);
                let life = TokenLife { expires_ms: wall_ms + ttl_ms, stored_until, deleted: None };
                history.tokens.insert(token, life);
            }
            (&Requested::DeleteToken { token }, 200) => {
                history
                    .tokens
                    .entry(token)
                    .and_modify(|it| it.deleted = it.deleted.or(Some(responded)));
            }
            (&Requested::UseToken { token }, 200 | 403) => {
                let is_rejected = reply.status == 403;
                world.counts.token_writes += u64::from(!is_rejected);
                world.counts.tokens_rejected += u64::from(is_rejected);
                let write = TokenUse { token, sent, responded, wall_ms, is_unchecked, is_rejected };
                history.token_uses.push(write);
            }
            _ => {}
        }
    }
}
