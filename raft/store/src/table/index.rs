//! A secondary index: the ids that belong to each key.

use imbl::OrdSet;

/// One tree of pairs. A set for each key would cost a tree node for each slot and each name.
#[derive(Clone, Debug)]
pub struct Index<K: Ord, Id: Ord>(OrdSet<(K, Id)>);

impl<K: Ord, Id: Ord> Default for Index<K, Id> {
    fn default() -> Self {
        Self(OrdSet::new())
    }
}

/// The default id must be the smallest.
impl<K: Ord + Clone, Id: Ord + Clone + Default> Index<K, Id> {
    /// In the order of the ids.
    pub fn get(&self, key: K) -> impl Iterator<Item = &Id> {
        let from = self.0.range((key.clone(), Id::default())..);
        from.take_while(move |(of, _)| *of == key).map(|(_, id)| id)
    }

    /// Each key once.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        let mut last = None;
        let all = self.0.iter().map(|(key, _)| key);
        all.filter(move |key| last.replace(*key) != Some(*key))
    }

    /// Files `id` under the keys of `new` instead of those of `old`.
    pub fn update<'r, R, I: IntoIterator<Item = K>>(
        &mut self,
        id: &Id,
        (old, new): (Option<&'r R>, Option<&'r R>),
        keys: impl Fn(&'r R) -> I,
    ) {
        let keys = |row: Option<&'r R>| row.into_iter().flat_map(&keys);
        if keys(old).eq(keys(new)) {
            return;
        }
        for key in keys(old) {
            self.0.remove(&(key, id.clone()));
        }
        self.0.extend(keys(new).map(|key| (key, id.clone())));
    }
}
