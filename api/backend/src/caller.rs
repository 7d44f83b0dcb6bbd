//! The client on whose behalf a request runs.

use shoal_api_types::access::Identity;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone)]
pub struct Caller {
    pub identity: Identity,
    /// Cancelled when the user is removed or expires. Its connections and sessions end then.
    pub revoked: CancellationToken,
}
