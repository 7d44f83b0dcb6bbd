//! The users who connect over TLS.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::users::{AddUser, UpdateUser, User, UserAdded, UserChanged, UserEndpoint};

#[async_trait]
pub trait Users: Send + Sync + 'static {
    /// Whether this host keeps its own users. Otherwise a manager has to make changes.
    fn is_standalone(&self) -> bool;
    /// The users that this node knows, by name. Needs no quorum.
    fn list(&self) -> Vec<User>;
    /// Like `remove`, waits briefly for all nodes, and warns about those that have not applied the change.
    async fn add(&self, request: AddUser) -> Result<UserAdded>;
    /// Ends the user's connections if the grant changes.
    async fn update(&self, name: &str, request: UpdateUser) -> Result<UserChanged>;
    async fn remove(&self, name: &str) -> Result<UserChanged>;
    /// Waits briefly until this node has applied `revision`.
    async fn endpoint(&self, revision: u64) -> UserEndpoint;
}
