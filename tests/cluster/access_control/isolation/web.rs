//! Sends requests to the HTTP port: those of the HTTP API, of Confluent's API, and of gRPC-Web.

use super::answer::{AnswerSender, Outcome};
use super::grpc::Rpc;
use bytes::BufMut;
use http::HeaderMap;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpStream;
use tonic::Status;

/// The first byte of a frame of gRPC-Web that has a message. The other frame has the trailers.
const MESSAGE_FRAME: u8 = 0;

/// Sends a request of a script: a method, a path, and perhaps a body.
pub async fn send(request: String, address: String, token: String, sender: AnswerSender) {
    let end_of_path = request.match_indices(' ').nth(1).map_or(request.len(), |(at, _)| at);
    let (line, body) = request.split_at(end_of_path);
    let follows = line.contains("follow");
    let header = if follows { "accept: text/event-stream" } else { "content-type: application/json" };
    let (head, mut rest) = open(&address, &token, line, &[header], body.trim().as_bytes()).await;
    let status: u16 = head.split(' ').nth(1).unwrap().parse().unwrap();
    sender.send_modify(|answer| {
        answer.scan(head.as_bytes());
        answer.text = format!("{status} ");
        answer.outcome = match status {
            200..300 => Outcome::Ok,
            403 => Outcome::Denied,
            401 | 429 | 503 | 504 => Outcome::Retry,
            _ => Outcome::Failed,
        };
    });
    let mut part = Vec::new();
    while rest.read_until(b'\n', &mut part).await.is_ok_and(|count| count > 0) {
        sender.send_modify(|answer| {
            answer.scan(&part);
            answer.text += &String::from_utf8_lossy(&part);
            answer.is_streaming = follows;
        });
        part.clear();
    }
}

/// Sends an RPC with gRPC-Web.
pub async fn send_rpc(rpc: Rpc, address: String, token: String, sender: AnswerSender) {
    let mut body = Vec::new();
    for message in &rpc.messages {
        body.put_u8(MESSAGE_FRAME);
        body.put_u32(message.len().try_into().unwrap());
        body.put_slice(message);
    }
    // A byte that is never sent keeps the client's stream open.
    let length = format!("content-length: {}", body.len() + usize::from(rpc.method.is_client_streaming()));
    let headers = ["content-type: application/grpc-web+proto", &length];
    let (mut head, mut rest) = open(&address, &token, &format!("POST {}", rpc.path()), &headers, &body).await;
    while let Ok(kind) = rest.read_u8().await {
        let mut frame = vec![0; rest.read_u32().await.unwrap() as usize];
        rest.read_exact(&mut frame).await.unwrap();
        if kind != MESSAGE_FRAME {
            head += &String::from_utf8_lossy(&frame);
            break;
        }
        sender.send_modify(|answer| rpc.add_message(answer, &frame));
    }
    let fields = head.lines().filter_map(|line| line.split_once(':'));
    let fields: HeaderMap =
        fields.map(|(name, value)| (name.parse().unwrap(), value.trim().parse().unwrap())).collect();
    let status = Status::from_header_map(&fields).unwrap_or_else(|| Status::unavailable(head));
    sender.send_modify(|answer| rpc.add_status(answer, &status));
}

/// Sends a request. Returns the head of the answer, and the connection with its body.
async fn open(
    address: &str,
    token: &str,
    line: &str,
    headers: &[&str],
    body: &[u8],
) -> (String, BufReader<TcpStream>) {
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    let credential = format!("authorization: Bearer {token}");
    let headers = [headers, &[credential.as_str()]].concat();
    thalweg_tests::http::send(&mut stream, line, &headers, body).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "{line} has no answer");
    }
    (head, stream)
}
