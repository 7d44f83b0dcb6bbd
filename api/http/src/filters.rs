//! Reads and validates `filters=`.

use crate::params::Params;
use crate::reply::Failure;
use shoal_api_backend::Error;

pub(crate) use shoal_api_types::filters::*;

/// Reads `filters=`; keys that are not in `known` are refused.
pub(crate) fn read(params: &Params, known: &[&str]) -> Result<Filters, Failure> {
    let filters = any(params)?;
    filters.check(known).map_err(Error::invalid)?;
    Ok(filters)
}

/// Reads `filters=` with whatever keys (events ignore what they do not know).
pub(crate) fn any(params: &Params) -> Result<Filters, Failure> {
    Filters::parse(params.get("filters")).map_err(|_| Error::invalid("invalid filter").into())
}
