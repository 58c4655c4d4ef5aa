//! Records as JSON lines. Bytes are a string if they are UTF-8, and `{"base64": …}` otherwise.
#![forbid(unsafe_code)]

mod dead;
pub mod number;
mod parse;
mod print;
mod selection;
pub mod split;
pub mod time;
mod utf16;
pub mod walk;

pub use dead::{dead_range_json, dead_record_json, redrive_json, retry_json};
pub use parse::{Exported, is_export, parse};
pub use print::{
    BETWEEN_MESSAGES, ambiguity_in, bytes_json, cancellation_json, decoded_line, delayed_json, delays_json,
    fields_json, record_json, rescheduling_json,
};
pub use selection::{filter_starts_json, group_filter_json, priorities_json, tenants_json};
pub use utf16::utf16_encoding;
