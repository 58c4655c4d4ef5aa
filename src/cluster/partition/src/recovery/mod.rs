//! What this broker knew about the cluster before it started, and what to do if the controllers' metadata
//! does not continue it.
//!
//! ```text
//!   start:  saved metadata ─► compared with the controllers' metadata
//!            ├─► logs that have no place here: deleted if a command removed them, else set aside
//!            └─► outdated metadata: reported to the controllers
//!   later:  saved again after each change, but not while it has access data that the controllers lack
//! ```

mod held;
mod known;
mod open;
mod save;

pub use held::{held_replicas, set_aside_topics};
pub use known::{PreviousMetadata, load_saved_metadata};
pub use open::{first_metadata, open_logs};
pub use save::save_metadata;
