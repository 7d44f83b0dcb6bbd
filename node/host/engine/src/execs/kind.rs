//! Who ends an exec. The kind is a suffix of its id in the shim, where the next daemon finds it.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecKind {
    /// Has streams, and outlives them unless its input is cut.
    Attached,
    /// Has no streams.
    Detached,
    /// Gets SIGHUP when its client leaves: a dump, or a terminal of the dashboard.
    HangUp,
    /// Is killed when its result is no longer awaited.
    Check,
}

impl ExecKind {
    fn suffix(self) -> &'static str {
        match self {
            Self::Attached => "",
            Self::Detached => ".detached",
            Self::HangUp => ".hangup",
            Self::Check => ".check",
        }
    }

    pub(super) fn id_in_shim(self, id: &str) -> String {
        format!("{id}{}", self.suffix())
    }

    /// The kind and the id that [`Self::id_in_shim`] has joined.
    pub(super) fn split(id_in_shim: &str) -> (Self, &str) {
        [Self::Detached, Self::HangUp, Self::Check]
            .into_iter()
            .find_map(|kind| Some((kind, id_in_shim.strip_suffix(kind.suffix())?)))
            .unwrap_or((Self::Attached, id_in_shim))
    }
}
