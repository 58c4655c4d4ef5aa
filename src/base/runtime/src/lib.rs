//! What all service processes share: telemetry, settings, the gRPC server with its middleware, supervision
//! and shutdown.
#![forbid(unsafe_code)]

mod batch_history;
pub mod blocking;
pub mod byte_budget;
pub mod clock;
mod coalesce_writes;
pub mod config;
pub mod dial;
pub mod framing;
pub mod layers;
pub mod methods;
pub mod metrics;
pub mod net;
pub mod observe;
pub mod process;
pub mod server;
pub mod shutdown;
pub mod signals;
pub mod stream_call;
pub mod supervisor;
pub mod telemetry;
pub mod tls;

pub use batch_history::BatchHistory;
pub use clock::SystemClock;
pub use dial::{DialError, Dialer};
pub use layers::deadline::RequestDeadline;
pub use metrics::{CallMetrics, MethodSnapshot};
pub use net::{Connection, Incoming, bind, bind_host};
pub use server::{Drained, GrpcServer, HealthHandle, ServerConfig};
pub use shutdown::Shutdown;
pub use signals::shutdown_on_signals;
pub use supervisor::{Supervisor, SupervisorError};
pub use telemetry::{LogFormat, LogHandle, Telemetry, init_logging};
pub use thalweg_tls::{TextError, decode_text};
pub use tls::ServerTls;
