//! Decides when a client logs in: before its first call, and again when a member refuses its token.
//!
//! A member checks few passwords a second, and the watches of a thousand shards resume together. Each token therefore
//! has a generation, and only a refusal of the newest one leads to a login.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};

/// The first pause while a member catches up with a change of users. It doubles with each refusal.
const AUTH_BACKOFF: Duration = Duration::from_millis(10);

/// Refusals in a row after which a call or a watch fails.
const REFUSALS_MAX: u32 = 4;

/// The auth token that the calls of a client share.
///
/// One login runs at a time at each member. An attempt never waits for a login at another member: if that one
/// hung, the attempt would time out, and its healthy member would be blamed.
#[derive(Debug)]
pub struct Login<T> {
    token: Option<T>,
    /// Counts the successful logins.
    generation: u64,
    state: LoginState,
    /// The URLs of the members at which a login runs, while its [`LoginTurn`] exists.
    running: Vec<Weak<str>>,
}

/// What an attempt does once it has a connection.
#[derive(Debug)]
pub enum LoginAction {
    /// Send the request with the token, and report a refusal with this generation.
    Send(u64),
    /// Log in, record the result, and then drop the turn.
    LogIn(LoginTurn),
    /// Ask again when a turn has been dropped.
    Wait,
}

/// The right to log in at one member. It ends when it is dropped, so a cancelled attempt blocks no other.
#[derive(Debug)]
pub struct LoginTurn(Arc<str>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LoginState {
    /// The client has no token, or one that was issued elsewhere.
    NoPassword,
    /// The next attempt begins with a login.
    Due,
    /// Calls use the token of the last successful login, if that gave one.
    Done,
}

/// Counts the refusals of one attempt or watch.
#[derive(Debug, Default)]
pub struct Relogin {
    refusals: u32,
    /// The generation that was refused last.
    refused: Option<u64>,
}

impl<T> Login<T> {
    /// For a user with a password.
    #[must_use]
    pub const fn with_password() -> Self {
        Self { token: None, generation: 0, state: LoginState::Due, running: Vec::new() }
    }

    /// For a client that cannot log in.
    pub const fn without_password(token: Option<T>) -> Self {
        Self { token, generation: 0, state: LoginState::NoPassword, running: Vec::new() }
    }

    /// The token to send.
    pub const fn token(&self) -> Option<&T> {
        self.token.as_ref()
    }

    /// The generation of that token; `None` if the driver must log in first.
    pub fn generation(&self) -> Option<u64> {
        (self.state != LoginState::Due).then_some(self.generation)
    }

    /// Decides how an attempt at the member with this URL goes on.
    ///
    /// A unary request that has not been refused yet `may_use_former_token` while another attempt replaces it: a login
    /// at a member that hangs must hold up only the calls that were refused.
    pub fn on_connected(&mut self, url: &str, may_use_former_token: bool) -> LoginAction {
        if let Some(generation) = self.generation() {
            return LoginAction::Send(generation);
        }
        self.running.retain(|turn| turn.strong_count() > 0);
        if may_use_former_token && self.token.is_some() && !self.running.is_empty() {
            // No login has this generation, so a refusal leads to no further one.
            return LoginAction::Send(0);
        }
        if self.running.iter().any(|turn| turn.upgrade().as_deref() == Some(url)) {
            return LoginAction::Wait;
        }
        let turn = LoginTurn(url.into());
        self.running.push(Arc::downgrade(&turn.0));
        LoginAction::LogIn(turn)
    }

    /// Records a login, which gives no token while authentication is disabled. Returns the new generation.
    pub fn on_logged_in(&mut self, token: Option<T>) -> u64 {
        self.token = token;
        self.generation += 1;
        self.state = LoginState::Done;
        self.generation
    }

    /// Records a failed login. Its attempt fails too, as [`Failure::of_login`](crate::Failure::of_login) says.
    pub const fn on_failed(&mut self) {
        if self.generation > 0 {
            // Other members may still accept the former token.
            self.state = LoginState::Done;
        }
    }
}

impl Relogin {
    /// Takes the error of a request that had the token of this generation. Returns the pause after which to send it
    /// again, if a login may help. The request then had no effect.
    pub fn on_error<T>(
        &mut self,
        cause: Cause,
        generation: u64,
        login: &mut Login<T>,
    ) -> Option<Duration> {
        let may_help = match cause {
            // The node's copy of the users was behind that of its shard.
            _ if login.state == LoginState::NoPassword => cause == Cause::RightsChanged,
            // Authentication was enabled since the login, and the certificate is not this user's.
            Cause::PermissionDenied | Cause::Closed => {
                login.token.is_none() || generation < login.generation
            }
            _ => cause.retry() == RetryAdvice::AfterLogin,
        };
        if !may_help || self.refusals == REFUSALS_MAX {
            return None;
        }
        let pause = AUTH_BACKOFF * (1 << self.refusals);
        // While logins fail, as during an election, a refusal says nothing about a new token.
        let is_counted = self.refused.replace(generation) != Some(generation);
        self.refusals += u32::from(is_counted || login.state == LoginState::NoPassword);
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
    fn calls_that_are_refused_together_share_one_login() {
        let mut login = Login::with_password();
        let old = login.on_logged_in(Some("old"));
        assert!(Relogin::default().on_error(Cause::InvalidToken, old, &mut login).is_some());
        assert_eq!(login.generation(), None);
        let new = login.on_logged_in(Some("new"));
        assert!(Relogin::default().on_error(Cause::InvalidToken, old, &mut login).is_some());
        assert_eq!(login.generation(), Some(new));
    }

    #[test]
    fn a_login_holds_up_only_refused_calls_at_its_member() {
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
    fn only_refusals_of_new_tokens_end_a_request() {
        let mut login = Login::with_password();
        let mut relogin = Relogin::default();
        let old = login.on_logged_in(Some(()));
        for _ in 0..20 {
            assert!(relogin.on_error(Cause::InvalidToken, old, &mut login).is_some());
            login.on_failed();
        }
        for count in 1..=REFUSALS_MAX {
            let new = login.on_logged_in(Some(()));
            let pause = relogin.on_error(Cause::InvalidToken, new, &mut login);
            assert_eq!(pause.is_some(), count < REFUSALS_MAX);
        }
    }

    #[test]
    fn a_token_from_elsewhere_is_not_renewed() {
        let mut login = Login::without_password(Some(()));
        assert_eq!(Relogin::default().on_error(Cause::InvalidToken, 0, &mut login), None);
    }
}
