//! Attaches gRPC metadata to calls: keyspace, shard, sequence number, consistency, session and auth token.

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
    /// Whether the server needs the deadline to say in time what it is waiting for: a weak level without a limit, or
    /// a membership change.
    needs_deadline: bool,
    timeout: Option<MetadataValue<Ascii>>,
    /// The credentials for password authentication.
    pub(crate) login: Arc<SharedLogin>,
}

impl CallMetadata {
    /// For calls with these credentials in the keyspace `default`.
    pub(crate) fn new(login: SharedLogin) -> Self {
        Self { login: Arc::new(login), ..Self::default() }
    }

    /// A copy for another keyspace; `None` if `name` is not a valid metadata value.
    pub(crate) fn keyspace(&self, name: &str) -> Option<Self> {
        let keyspace = Some(name.parse().ok()?);
        Some(Self { keyspace, login: self.login.clone(), ..Self::default() })
    }

    /// Names the shard with this group, if any.
    pub(crate) fn in_shard(self, group: Option<u64>) -> Self {
        Self { group: group.map(MetadataValue::from), ..self }
    }

    /// The token of the last login.
    pub(crate) fn token(&self) -> Option<MetadataValue<Ascii>> {
        self.login.lock().token().cloned()
    }

    /// Adds the sequence number of a write.
    pub(crate) fn numbered(self, number: Number) -> Self {
        Self { number: number.to_string().parse().ok(), ..self }
    }

    /// Asks for a session token. It sends none, because only `session` reads need one, and a token that a restore has
    /// made invalid must not fail other calls.
    pub(crate) fn in_session(self) -> Self {
        Self { session: Some(MetadataValue::from_static("")), ..self }
    }

    /// Tells the server the deadline of each attempt.
    pub(crate) fn with_deadline(self) -> Self {
        Self { needs_deadline: true, ..self }
    }

    /// Adds the levels of a read, and the session's token if one of them needs it.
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

    /// Like `on`, for an attempt that ends at `deadline`.
    pub(crate) fn until(&self, deadline: Option<Time>, channel: Channel) -> MemberConnection {
        let mut metadata = self.clone();
        if self.needs_deadline
            && let Some(deadline) = deadline
        {
            // Rounded up, so that the header compresses and the caller's own timer ends the attempt. It has 8 digits.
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
