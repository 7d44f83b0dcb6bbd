//! The names of a stack's objects in the cluster.

/// The longest name of a service or a network.
pub(crate) const NAME_MAX: usize = 63;
const HASH_DIGITS: usize = 8;

/// The full name of the service `key`. It has no dots, and the key remains its alias.
pub fn service_name(stack: &str, key: &str) -> String {
    format!("{stack}_{}", short_name(stack, key))
}

/// A service's name without the stack's.
pub(crate) fn short_name(stack: &str, key: &str) -> String {
    fitted(stack, &key.replace('.', "-"), NAME_MAX)
}

/// Shortens `key` so that `STACK_KEY` has at most `max` bytes, if the stack's name leaves room for a hash.
pub(crate) fn fitted(stack: &str, key: &str, max: usize) -> String {
    let room = max.saturating_sub(stack.len() + 1);
    if key.len() <= room || room < HASH_DIGITS {
        return key.into();
    }
    match key.get(..room.saturating_sub(HASH_DIGITS + 1)) {
        Some("") | None => hash(key),
        Some(start) => format!("{start}-{}", hash(key)),
    }
}

/// FNV-1a. Deployed names depend on it, so it must not change.
pub(crate) fn hash(text: &str) -> String {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    format!("{:0HASH_DIGITS$x}", text.bytes().fold(0x811c_9dc5, step))
}

/// `a, b and 3 more`.
pub fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const LISTED_MAX: usize = 10;
    let names: Vec<&str> = names.into_iter().collect();
    match names.len().saturating_sub(LISTED_MAX) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..LISTED_MAX].join(", ")),
    }
}
