//! How answers look: Go templates, docker's tables, its units and its "2 minutes ago".

mod list;
mod template;
mod units;

pub use list::{Column, Listing, align_to};
pub use shoal_api_types::sizes::{binary_size, human_size, human_size_short};
pub use template::render;
pub use units::{
    ago, bytes_of, created_at, duration_of, ellipsis, lower_title, parse_time, short_id, since_now,
    total_size, unix_now,
};
