//! How answers look: Go templates, docker's tables, its units and its "2 minutes ago".

mod list;
pub mod lists;
pub mod ports;
mod template;
mod text;
pub mod times;
mod units;

pub use list::{Column, Listing, unescape};
pub use shoal_api_types::sizes::{binary_size, human_size, human_size_short};
pub use template::{Template, render, types};
pub use text::{align, align_to, ellipsis, natural_key};
pub use times::created_at;
pub use units::{
    ago, bytes_of, duration_of, lower_title, parse_time, short_id, short_image, since_now, total_size,
    unix_now,
};
