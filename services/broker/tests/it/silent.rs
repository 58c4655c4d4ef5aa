//! A fake broker that accepts fetch streams and never sends any data.

use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_server::{ConsumerService, ConsumerServiceServer};
use thalweg_runtime::{GrpcServer, Shutdown};
use tokio_stream::Pending;
use tonic::{Request, Response, Status, Streaming};

struct Silent;

fn unsupported<T>() -> Result<T, Status> {
    Err(Status::unimplemented("it is silent"))
}

#[tonic::async_trait]
impl ConsumerService for Silent {
    type FetchStreamStream = Pending<Result<v1::FetchStreamResponse, Status>>;
    type TailStream = Pending<Result<v1::TailResponse, Status>>;

    async fn fetch(&self, _: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        unsupported()
    }

    async fn search(&self, _: Request<v1::SearchRequest>) -> Result<Response<v1::SearchResponse>, Status> {
        unsupported()
    }

    async fn tail(&self, _: Request<v1::TailRequest>) -> Result<Response<Self::TailStream>, Status> {
        unsupported()
    }

    async fn fetch_stream(
        &self,
        _: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        Ok(Response::new(tokio_stream::pending()))
    }

    async fn list_offsets(
        &self,
        _: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        unsupported()
    }
}

/// Starts the fake broker and returns its address.
pub fn start(shutdown: Shutdown) -> String {
    let listener = thalweg_runtime::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = GrpcServer::builder("silent").service(ConsumerServiceServer::new(Silent)).build().unwrap();
    tokio::spawn(server.serve_listener(listener, shutdown));
    address
}
