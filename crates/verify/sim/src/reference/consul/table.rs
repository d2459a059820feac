//! A map whose values have a `CreateIndex` and a `ModifyIndex`.

use base::Revision;
use bytes::Bytes;
use consul::{
    AclPolicy, AclRole, Check, DefaultPolicy, Event, Node, Pair, Presence, Row, Service, Session,
    Token, Uuid, Value,
};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub(super) type Rows = Vec<Arc<Row>>;

/// A lowercase node name, and the ID of a service or check on that node.
pub(super) type OnNode = (String, String);

/// Counts the commands that have changed the state.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Clock {
    pub(super) commands: u64,
    /// Whether the current command has changed the state.
    pub(super) has_changed: bool,
}

impl Clock {
    /// Records a change, and returns the revision of the current command. The empty state has
    /// revision 1.
    pub(super) const fn tick(&mut self) -> Revision {
        self.has_changed = true;
        Revision(self.commands + 2)
    }
}

/// A copy-on-write map. Clones share the data until one of them is modified.
#[derive(Clone, Debug)]
pub(super) struct Table<K, V>(Rc<BTreeMap<K, Stamped<V>>>);

#[derive(Clone, Debug)]
struct Stamped<V> {
    value: V,
    created: Revision,
    modified: Revision,
}

/// Converts a stored value to its representation in a response.
pub(super) trait Shown<K>: Clone + PartialEq {
    fn show(&self) -> Value;

    fn row_key(_key: &K) -> Bytes {
        Bytes::new()
    }
}

impl Shown<String> for Pair {
    fn show(&self) -> Value {
        Value::Pair(self.clone())
    }

    fn row_key(key: &String) -> Bytes {
        format!("key/{key}").into()
    }
}

impl Shown<()> for DefaultPolicy {
    fn show(&self) -> Value {
        Value::DefaultPolicy(*self)
    }
}

macro_rules! shown {
    ($($key:ty => $type:ty as $variant:ident),*) => {$(
        impl Shown<$key> for $type {
            fn show(&self) -> Value {
                Value::$variant(self.clone().into())
            }
        }
    )*};
}

shown! {
    Uuid => Session as Session, String => Node as Node, String => Presence as Presence, OnNode => Service as Service, OnNode => Check as Check,
    Revision => Event as Event, Uuid => Token as Token, Uuid => AclPolicy as Policy,
    Uuid => AclRole as Role, String => Uuid as BootId
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self(Rc::default())
    }
}

impl<K: Ord + Clone, V: Shown<K>> Table<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key).map(|it| &it.value)
    }

    /// Returns the `ModifyIndex` of a key, or 0 if the key does not exist.
    pub(super) fn index(&self, key: &K) -> u64 {
        self.0.get(key).map_or(0, |it| it.modified.0)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.0.values().map(|it| &it.value)
    }

    pub(super) fn keys(&self, wants: impl Fn(&V) -> bool) -> Vec<K> {
        self.0.iter().filter(|(_, it)| wants(&it.value)).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the row for a key, or no rows if the key does not exist.
    pub(super) fn row(&self, key: &K) -> Rows {
        let row = |it: &Stamped<V>| Row {
            key: V::row_key(key),
            created: it.created,
            modified: it.modified,
            value: it.value.show(),
        };
        self.0.get(key).map(|it| row(it).into()).into_iter().collect()
    }

    pub(super) fn rows(&self, wants: impl Fn(&V) -> bool) -> Rows {
        self.keys(wants).iter().flat_map(|key| self.row(key)).collect()
    }

    /// Sets a value. Writing the same value again does not count as a change.
    pub(super) fn set(&mut self, key: K, value: V, clock: &mut Clock) {
        if self.get(&key) != Some(&value) {
            let modified = clock.tick();
            let created = self.0.get(&key).map_or(modified, |it| it.created);
            Rc::make_mut(&mut self.0).insert(key, Stamped { value, created, modified });
        }
    }

    /// Modifies a value without advancing its index.
    pub(super) fn amend(&mut self, key: &K, change: impl FnOnce(&mut V)) {
        if let Some(it) = Rc::make_mut(&mut self.0).get_mut(key) {
            change(&mut it.value);
        }
    }

    pub(super) fn remove(&mut self, key: &K, clock: &mut Clock) -> Option<V> {
        let old = Rc::make_mut(&mut self.0).remove(key)?;
        clock.tick();
        Some(old.value)
    }
}
