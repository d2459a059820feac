//! Edits to a single leaf. Each edit reports the change in weight and any split, so that the parent
//! nodes can be updated.

use super::item::{Edit, Item, Visit};
use super::node::{EditResult, NODE_MAX, Split};
use super::sorted::Sorted;
use alloc::vec::Vec;

pub(super) fn alter<T: Item, R>(
    items: &mut Sorted<T>,
    key: &T::Key,
    change: impl FnOnce(Option<&mut T>) -> (Edit<T>, R),
) -> EditResult<T, R> {
    let place = items.search(key);
    let (Ok(at) | Err(at)) = place;
    let mut item = items.get_mut(at).filter(|_| place.is_ok());
    let before = item.as_deref().map_or(0, T::weight);
    let (edit, output) = change(item.as_deref_mut());
    let after = match &edit {
        Edit::Keep => item.as_deref().map_or(0, T::weight),
        Edit::Set(new) => new.weight(),
        Edit::Remove => 0,
    };
    let mut split = None;
    match (item, edit) {
        (Some(item), Edit::Set(new)) => *item = new,
        (None, Edit::Set(new)) => split = insert(items, at, new),
        (Some(_), Edit::Remove) => drop(items.remove(at)),
        (None, Edit::Remove) | (_, Edit::Keep) => {}
    }
    EditResult { output, grown: after.wrapping_sub(before), split }
}

fn insert<T: Item>(items: &mut Sorted<T>, at: usize, new: T) -> Option<Split<T>> {
    if items.len() < NODE_MAX {
        items.insert(at, new);
        return None;
    }
    // An append is usually followed by more appends, so keep the left leaf full and allocate the
    // right leaf at full capacity.
    let mut right = if at == NODE_MAX {
        Vec::with_capacity(NODE_MAX).into()
    } else {
        items.split_off(NODE_MAX / 2)
    };
    match at.checked_sub(items.len()) {
        Some(at) => right.insert(at, new),
        None => items.insert(at, new),
    }
    Split::leaf(right)
}

/// Visits the items starting at `key`. The output is the key at which the walk continues, which is
/// `end` unless `visit` stopped the walk.
pub(super) fn walk<T: Item>(
    items: &mut Sorted<T>,
    key: &T::Key,
    mut end: Option<&T::Fence>,
    visit: &mut impl FnMut(&mut T) -> Visit,
) -> EditResult<T, Option<T::Fence>> {
    let mut at = items.count_before(key, false);
    let mut grown = 0u64;
    while let Some(item) = items.get_mut(at) {
        super::visits::on_visit();
        grown = grown.wrapping_sub(item.weight());
        let verdict = visit(item);
        if verdict == Visit::Remove {
            items.remove(at);
            continue;
        }
        grown = grown.wrapping_add(item.weight());
        if verdict == Visit::Stop {
            end = None;
            break;
        }
        at += 1;
    }
    EditResult { output: end.cloned(), grown, split: None }
}

/// Appends a new leaf with the items in `new`, or fills the existing leaf if the tree is empty.
pub(super) fn append<T: Item>(last: &mut Sorted<T>, new: Vec<T>) -> EditResult<T, ()> {
    let grown = new.iter().map(T::weight).sum();
    if last.is_empty() {
        *last = new.into();
        return EditResult { output: (), grown, split: None };
    }
    EditResult { output: (), grown, split: Split::leaf(new.into()) }
}
