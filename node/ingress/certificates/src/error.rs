//! The errors of an order.

use instant_acme::Problem;
use shoal_api_types::ingress::FailureReason;
use shoal_node_core_ingress::certificates::Failure;

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}", .0.message)]
    Explained(Failure),
    #[error(transparent)]
    Acme(#[from] instant_acme::Error),
    #[error("could not create a key or certificate: {0}")]
    Key(#[from] rcgen::Error),
    #[error("could not write to the cluster's state: {0}")]
    Store(#[from] shoal_api_backend::Error),
}

impl Error {
    pub fn invalid_response(why: impl std::fmt::Display) -> Self {
        Self::Explained(Failure::new(
            FailureReason::Other,
            format!("could not use the CA's response: {why}"),
        ))
    }

    pub fn is_unknown_account(&self) -> bool {
        matches!(self, Self::Acme(instant_acme::Error::Api(problem)) if parts(problem).0.ends_with(":accountDoesNotExist"))
    }

    pub fn failure(&self) -> Failure {
        use instant_acme::Error::{Api, Json, Other, Timeout};
        match self {
            Self::Explained(failure) => failure.clone(),
            Self::Acme(Api(problem)) => {
                let (kind, detail) = parts(problem);
                Failure::of_problem(kind, detail)
            }
            Self::Acme(Timeout(next)) => Failure {
                retry_after: next
                    .map(|next| next - std::time::Instant::now())
                    .unwrap_or_default(),
                ..Failure::transient(FailureReason::Other, "the CA has not finished the order yet")
            },
            Self::Acme(Json(_)) => Failure::unreachable("the response is not from an ACME server"),
            Self::Acme(Other(source)) => match source.downcast_ref::<Self>() {
                Some(own) => own.failure(),
                None => Self::invalid_response(source).failure(),
            },
            Self::Acme(other) => Self::invalid_response(other).failure(),
            Self::Key(_) => Failure::new(FailureReason::Other, self.to_string()),
            Self::Store(_) => Failure::transient(FailureReason::Other, self.to_string()),
        }
    }
}

/// The type and the detail.
pub(crate) fn parts(problem: &Problem) -> (&str, &str) {
    (
        problem.r#type.as_deref().unwrap_or_default(),
        problem.detail.as_deref().unwrap_or_default(),
    )
}
