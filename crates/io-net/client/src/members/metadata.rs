//! Attaches gRPC metadata to calls: keyspace, shard, sequence number, consistency, session and auth
//! token.

use crate::driver::{SessionState, now};
use crate::members::login::{SharedLogin, TOKEN};
use base::Time;
use base::consistency::{Consistency, Level};
use proto::metadata::{CONSISTENCY, GROUP, KEYSPACE, NUMBER, Number, SESSION};
use std::sync::Arc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A connection to one member.
pub(crate) type MemberConnection = InterceptedService<Channel, CallMetadata>;

/// The gRPC metadata of a call.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallMetadata {
    keyspace: Option<MetadataValue<Ascii>>,
    group: Option<MetadataValue<Ascii>>,
    number: Option<MetadataValue<Ascii>>,
    consistency: Option<MetadataValue<Ascii>>,
    session: Option<MetadataValue<Ascii>>,
    /// Whether to send the deadline, so that the server can report what it is waiting for before
    /// the call times out. This is set for membership changes, and for weak consistency levels
    /// without a latency limit.
    needs_deadline: bool,
    timeout: Option<MetadataValue<Ascii>>,
    /// The credentials for password authentication.
    pub(crate) login: Arc<SharedLogin>,
}

impl CallMetadata {
    /// Creates the metadata for calls to the `default` keyspace with the given credentials.
    pub(crate) fn new(login: SharedLogin) -> Self {
        Self { login: Arc::new(login), ..Self::default() }
    }

    /// Returns a copy for another keyspace, or `None` if `name` is not a valid metadata value.
    pub(crate) fn keyspace(&self, name: &str) -> Option<Self> {
        let keyspace = Some(name.parse().ok()?);
        Some(Self { keyspace, login: self.login.clone(), ..Self::default() })
    }

    /// Restricts calls to the shard with this group ID, if any.
    pub(crate) fn in_shard(self, group: Option<u64>) -> Self {
        Self { group: group.map(MetadataValue::from), ..self }
    }

    /// Returns the auth token from the last login.
    pub(crate) fn token(&self) -> Option<MetadataValue<Ascii>> {
        self.login.lock().token().cloned()
    }

    /// Adds the sequence number of a write.
    pub(crate) fn numbered(self, number: Number) -> Self {
        Self { number: number.to_string().parse().ok(), ..self }
    }

    /// Requests a session token in the response without sending the current one. Only `session`
    /// reads need to send it, and a token invalidated by a restore must not cause other calls to
    /// fail.
    pub(crate) fn in_session(self) -> Self {
        Self { session: Some(MetadataValue::from_static("")), ..self }
    }

    /// Sends the deadline of each attempt to the server.
    pub(crate) fn with_deadline(self) -> Self {
        Self { needs_deadline: true, ..self }
    }

    /// Adds the consistency levels of a read, and the session token if any level needs it.
    pub(crate) fn reading(mut self, consistency: Consistency, session: &SessionState) -> Self {
        if consistency != Consistency::LINEARIZABLE {
            self.consistency = consistency.to_string().parse().ok();
            let last = consistency.choices().last();
            self.needs_deadline =
                last.is_some_and(|it| it.limit().is_none() && it.level != Level::Eventual);
        }
        if consistency.choices().iter().any(|choice| choice.level == Level::Session) {
            self.session =
                session.token().map_or_else(String::new, |it| it.to_string()).parse().ok();
        }
        self
    }

    /// Like `on`, but for an attempt that ends at `deadline`.
    pub(crate) fn until(&self, deadline: Option<Time>, channel: Channel) -> MemberConnection {
        let mut metadata = self.clone();
        if self.needs_deadline
            && let Some(deadline) = deadline
        {
            // Round up, so that the header compresses well and the client's own timer fires first.
            // gRPC limits the value to 8 digits.
            let left = deadline.millis_since(now());
            let ms = (left + 5).next_multiple_of(10).min(99_999_999);
            metadata.timeout = format!("{ms}m").parse().ok();
        }
        InterceptedService::new(channel, metadata)
    }

    /// Wraps `channel` so that its calls carry this metadata.
    pub(crate) fn on(&self, channel: Channel) -> MemberConnection {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for CallMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        for (key, value) in [
            (KEYSPACE, &self.keyspace),
            (GROUP, &self.group),
            (NUMBER, &self.number),
            (CONSISTENCY, &self.consistency),
            (SESSION, &self.session),
            ("grpc-timeout", &self.timeout),
        ] {
            if let Some(value) = value {
                request.metadata_mut().insert(key, value.clone());
            }
        }
        if let Some(token) = self.token() {
            request.metadata_mut().insert(TOKEN, token);
        }
        Ok(request)
    }
}
