//! Decides when a client logs in: before its first call, and again whenever a member rejects its
//! token.
//!
//! A member can verify only a few passwords per second, but the watches of a thousand shards may
//! all resume at once. To avoid a storm of logins, each token has a generation number, and only a
//! rejection of the newest token triggers a login.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};

/// The initial backoff while a member catches up with a change to the users. It doubles with each
/// rejection.
const AUTH_BACKOFF: Duration = Duration::from_millis(10);

/// The number of consecutive token rejections after which a call or watch fails.
const REJECTIONS_MAX: u32 = 4;

/// The auth token shared by all calls of a client.
///
/// At most one login is in progress per member. An attempt never waits for a login on a different
/// member: if that login hung, the attempt would time out and its own, healthy member would be
/// blamed.
#[derive(Debug)]
pub struct Login<T> {
    token: Option<T>,
    /// The number of successful logins.
    generation: u64,
    state: LoginState,
    /// The URLs of the members with a login in progress. An entry is live until its [`LoginTurn`]
    /// is dropped.
    running: Vec<Weak<str>>,
}

/// The next step for an attempt that has connected to a member.
#[derive(Debug)]
pub enum LoginAction {
    /// Send the request with the current token. If the token is rejected, report the error with
    /// this generation.
    Send(u64),
    /// Log in, record the result, and then drop the turn.
    LogIn(LoginTurn),
    /// Wait until a [`LoginTurn`] is dropped, then call [`Login::on_connected`] again.
    Wait,
}

/// A guard that grants the exclusive right to log in on one member. It is released on drop, so a
/// cancelled attempt cannot block other attempts.
#[derive(Debug)]
pub struct LoginTurn(Arc<str>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LoginState {
    /// The client cannot log in. It has either no token or an externally issued one.
    NoPassword,
    /// The next attempt must log in first.
    Due,
    /// Calls use the token from the last successful login, if it returned one.
    Done,
}

/// Tracks the token rejections of one attempt or watch.
#[derive(Debug, Default)]
pub struct Relogin {
    rejections: u32,
    /// The generation of the most recently rejected token.
    rejected: Option<u64>,
}

impl<T> Login<T> {
    /// Creates the login state for a client with a user name and password.
    #[must_use]
    pub const fn with_password() -> Self {
        Self { token: None, generation: 0, state: LoginState::Due, running: Vec::new() }
    }

    /// Creates the login state for a client that has no password and therefore cannot log in.
    pub const fn without_password(token: Option<T>) -> Self {
        Self { token, generation: 0, state: LoginState::NoPassword, running: Vec::new() }
    }

    /// Returns the token to send with requests, if any.
    pub const fn token(&self) -> Option<&T> {
        self.token.as_ref()
    }

    /// Returns the generation of the current token, or `None` if the driver must log in first.
    pub fn generation(&self) -> Option<u64> {
        (self.state != LoginState::Due).then_some(self.generation)
    }

    /// Returns the next step for an attempt that has connected to the member at `url`.
    ///
    /// Set `may_use_former_token` for a unary request that has not been rejected yet. Such a
    /// request can use the previous token while another attempt replaces it, so a login on a hung
    /// member delays only the calls whose token was rejected.
    pub fn on_connected(&mut self, url: &str, may_use_former_token: bool) -> LoginAction {
        if let Some(generation) = self.generation() {
            return LoginAction::Send(generation);
        }
        self.running.retain(|turn| turn.strong_count() > 0);
        if may_use_former_token && self.token.is_some() && !self.running.is_empty() {
            // No login ever has generation 0, so a rejection will not trigger another login.
            return LoginAction::Send(0);
        }
        if self.running.iter().any(|turn| turn.upgrade().as_deref() == Some(url)) {
            return LoginAction::Wait;
        }
        let turn = LoginTurn(url.into());
        self.running.push(Arc::downgrade(&turn.0));
        LoginAction::LogIn(turn)
    }

    /// Records a successful login and returns the new generation. `token` is `None` if
    /// authentication is disabled.
    pub fn on_logged_in(&mut self, token: Option<T>) -> u64 {
        self.token = token;
        self.generation += 1;
        self.state = LoginState::Done;
        self.generation
    }

    /// Records a failed login. The attempt that needed it fails too; see
    /// [`Failure::of_login`](crate::Failure::of_login).
    pub const fn on_failed(&mut self) {
        if self.generation > 0 {
            // Other members may still accept the previous token.
            self.state = LoginState::Done;
        }
    }
}

impl Relogin {
    /// Handles the error of a request that was sent with the token of `generation`. If a new login
    /// may help, returns how long to wait before resending. In that case, the request had no
    /// effect.
    pub fn on_error<T>(
        &mut self,
        cause: Cause,
        generation: u64,
        login: &mut Login<T>,
    ) -> Option<Duration> {
        let may_help = match cause {
            // The node's copy of the users was older than the version that its shard requires.
            _ if login.state == LoginState::NoPassword => cause == Cause::RightsChanged,
            // Authentication may have been enabled since the login, in which case the request was
            // checked against a client certificate that belongs to another user.
            Cause::PermissionDenied | Cause::Closed => {
                login.token.is_none() || generation < login.generation
            }
            _ => cause.retry() == RetryAdvice::AfterLogin,
        };
        if !may_help || self.rejections == REJECTIONS_MAX {
            return None;
        }
        let pause = AUTH_BACKOFF * (1 << self.rejections);
        // Count each token only once. While logins are failing, for example during an election,
        // repeated rejections of the old token do not mean that a new one would be rejected.
        let is_counted = self.rejected.replace(generation) != Some(generation);
        self.rejections += u32::from(is_counted || login.state == LoginState::NoPassword);
        if login.state != LoginState::NoPassword && generation == login.generation {
            login.state = LoginState::Due;
        }
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_are_rejected_together_share_one_login() {
        let mut login = Login::with_password();
        let old = login.on_logged_in(Some("old"));
        assert!(Relogin::default().on_error(Cause::InvalidToken, old, &mut login).is_some());
        assert_eq!(login.generation(), None);
        let new = login.on_logged_in(Some("new"));
        assert!(Relogin::default().on_error(Cause::InvalidToken, old, &mut login).is_some());
        assert_eq!(login.generation(), Some(new));
    }

    #[test]
    fn a_login_blocks_only_rejected_calls_to_the_same_member() {
        let mut login = Login::with_password();
        let old = login.on_logged_in(Some(()));
        Relogin::default().on_error(Cause::InvalidToken, old, &mut login);
        let hung = login.on_connected("a", true);
        assert!(matches!(hung, LoginAction::LogIn(_)));
        assert!(matches!(login.on_connected("a", false), LoginAction::Wait));
        assert!(matches!(login.on_connected("a", true), LoginAction::Send(0)));
        assert!(matches!(login.on_connected("b", false), LoginAction::LogIn(_)));
        drop(hung);
        assert!(matches!(login.on_connected("a", false), LoginAction::LogIn(_)));
    }

    #[test]
    fn only_rejections_of_new_tokens_fail_a_request() {
        let mut login = Login::with_password();
        let mut relogin = Relogin::default();
        let old = login.on_logged_in(Some(()));
        for _ in 0..20 {
            assert!(relogin.on_error(Cause::InvalidToken, old, &mut login).is_some());
            login.on_failed();
        }
        for count in 1..=REJECTIONS_MAX {
            let new = login.on_logged_in(Some(()));
            let pause = relogin.on_error(Cause::InvalidToken, new, &mut login);
            assert_eq!(pause.is_some(), count < REJECTIONS_MAX);
        }
    }

    #[test]
    fn an_externally_issued_token_is_not_renewed() {
        let mut login = Login::without_password(Some(()));
        assert_eq!(Relogin::default().on_error(Cause::InvalidToken, 0, &mut login), None);
    }
}
