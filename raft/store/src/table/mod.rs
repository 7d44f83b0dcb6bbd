//! One table: objects of one kind by id, with an index of their names.

mod index;
mod row;
mod tasks;

pub(crate) use index::Index;
pub use row::Row;
pub(crate) use tasks::TaskIndex;

use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;

/// Rows are shared by reference count: a clone of the table copies no object.
#[derive(Clone, Debug)]
pub struct Table<T: Row> {
    rows: OrdMap<T::Id, Arc<T>>,
    /// By lower-cased name, as Docker compares names. Some kinds allow a name twice.
    names: Index<Arc<str>, T::Id>,
}

impl<T: Row> Default for Table<T> {
    fn default() -> Self {
        Self {
            rows: OrdMap::new(),
            names: Index::default(),
        }
    }
}

impl<T: Row> Table<T> {
    pub fn get(&self, id: &T::Id) -> Option<&Arc<T>> {
        self.rows.get(id)
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// All rows in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<T>> {
        self.rows.values()
    }

    /// Rows with that name, upper and lower case alike.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Arc<T>> {
        self.names
            .get(name.to_lowercase().into())
            .filter_map(|id| self.rows.get(id))
    }

    /// Rows whose id starts with `prefix`, in the order of their ids.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<T>> {
        self.rows
            .range(T::id_from(prefix)..)
            .take_while(move |(id, _)| T::id_str(id).starts_with(prefix))
            .map(|(_, row)| row)
    }

    /// All other rows: those after `id`, then those before it.
    pub fn around(&self, id: &T::Id) -> impl DoubleEndedIterator<Item = &Arc<T>> {
        let after = self.rows.range((Bound::Excluded(id.clone()), Bound::Unbounded));
        after.chain(self.rows.range(..id.clone())).map(|(_, row)| row)
    }

    /// Answers the row that it replaces.
    pub(crate) fn put(&mut self, row: &Arc<T>) -> Option<Arc<T>> {
        let old = self.rows.insert(row.id().clone(), row.clone());
        self.names.update(row.id(), (old.as_deref(), Some(row)), name_key);
        old
    }

    pub(crate) fn take(&mut self, id: &T::Id) -> Option<Arc<T>> {
        let row = self.rows.remove(id)?;
        self.names.update(id, (Some(&*row), None), name_key);
        Some(row)
    }
}

fn name_key<T: Row>(row: &T) -> Option<Arc<str>> {
    (!row.name().is_empty()).then(|| row.name().to_lowercase().into())
}
