//! The User-Agent of the request that is being handled, for backends that call registries on the client's behalf.

use std::sync::Arc;

tokio::task_local! {
    static USER_AGENT: Option<Arc<str>>;
}

/// Runs a handler on behalf of a client.
pub async fn with_user_agent<T>(user_agent: Option<Arc<str>>, handler: impl Future<Output = T>) -> T {
    USER_AGENT.scope(user_agent, handler).await
}

/// None outside of [`with_user_agent`], also in tasks that the handler has spawned and in streams that it has returned.
pub fn user_agent() -> Option<Arc<str>> {
    USER_AGENT.try_with(Clone::clone).ok().flatten()
}
