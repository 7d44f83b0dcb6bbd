//! The one error that crosses the contract: a class, which becomes a status, and a message in Docker's words.

use std::fmt;
use std::sync::Arc;

/// Why a call was refused or failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Class {
    /// 400
    InvalidParameter,
    /// 401
    Unauthorized,
    /// 403
    Forbidden,
    /// 404
    NotFound,
    /// 409
    Conflict,
    /// 304: nothing to do; has no body
    NotModified,
    /// 500
    System,
    /// 501
    NotImplemented,
    /// 503
    Unavailable,
}

/// A class and a message; the message goes to the client as it is.
#[derive(Debug, Clone)]
pub struct Error {
    pub class: Class,
    pub message: String,
    /// The underlying error. `message` already includes its text, and comparisons ignore it.
    pub source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.source.as_deref()?)
    }
}

impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.class == other.class && self.message == other.message
    }
}

impl Eq for Error {}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub fn new(class: Class, message: impl Into<String>) -> Self {
        Self {
            class,
            message: message.into(),
            source: None,
        }
    }
    /// An error with the text of `source`.
    pub fn from_source(class: Class, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::new(class, source.to_string()).with_source(source)
    }
    /// A failure of the disk, the kernel or a driver.
    pub fn internal(source: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::from_source(Class::System, source)
    }
    pub fn with_source(mut self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        self.source = Some(Arc::new(source));
        self
    }
    /// Puts what was attempted before the message.
    pub fn context(mut self, attempt: impl fmt::Display) -> Self {
        self.message = format!("{attempt}: {}", self.message);
        self
    }
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Class::InvalidParameter, message)
    }
    pub fn unauthorized(message: impl Into<String>) -> Self {
        Self::new(Class::Unauthorized, message)
    }
    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(Class::Forbidden, message)
    }
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Class::NotFound, message)
    }
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(Class::Conflict, message)
    }
    pub fn not_modified() -> Self {
        Self::new(Class::NotModified, "")
    }
    pub fn system(message: impl Into<String>) -> Self {
        Self::new(Class::System, message)
    }
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Class::Unavailable, message)
    }
    /// For an operation that this engine does not have; `what` is what was asked for.
    pub fn not_implemented(what: &str) -> Self {
        Self::new(Class::NotImplemented, format!("{what} is not implemented"))
    }
}
