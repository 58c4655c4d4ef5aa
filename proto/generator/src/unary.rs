//! Rewrites the unary methods in tonic's output, so that they use `unary.rs` of the crate `thalweg-proto`.
//! Only the bodies of functions change. If a new version of tonic generates other code, the generator fails.

use prost_types::ServiceDescriptorProto;

/// The body of a client's method.
const CLIENT_METHOD: &str = r#"let request = request.into_request().map(crate::unary::Outgoing::new);
            let path = "/$service/$method";
            let method = GrpcMethod::new("$service", "$method");
            let codec = crate::unary::Codec::decoding::<$response>();
            let response = crate::unary::call(&mut self.inner, request, path, method, codec).await?;
            Ok(response.map(crate::unary::Incoming::downcast))"#;

/// The statement before a server's `match` on the path.
const SERVER_SETTINGS: &str = r#"let settings = crate::unary::ServerSettings {
                accept_compression_encodings: self.accept_compression_encodings,
                send_compression_encodings: self.send_compression_encodings,
                max_decoding_message_size: self.max_decoding_message_size,
                max_encoding_message_size: self.max_encoding_message_size,
            };
            "#;

/// The body of an arm of that `match`.
const SERVER_ARM: &str = r#"
                    let handler = crate::unary::Handler::new(
                        &self.inner,
                        |service, request| T::$function(service, request),
                    );
                    crate::unary::serve(handler, settings, req)"#;

/// Rewrites the client and the server of a service in the generated `code` of its package.
pub fn rewrite(code: &mut String, package: &str, service: &ServiceDescriptorProto) -> Result<(), String> {
    let name = format!("{package}.{}", service.name());
    for method in &service.method {
        if !method.client_streaming() && !method.server_streaming() {
            rewrite_client(code, &name, method.name())?;
            rewrite_server(code, &name, method.name())?;
        }
    }
    let server = after(code, 0, &format!("pub struct {}Server<T>", service.name()))?;
    let dispatch = next(code, server, "match req.uri().path() {")?;
    code.insert_str(dispatch, SERVER_SETTINGS);
    Ok(())
}

fn rewrite_client(code: &mut String, service: &str, method: &str) -> Result<(), String> {
    // The client comes before the server.
    let path = next(code, 0, &format!("\"/{service}/{method}\""))?;
    let signature = code[..path].rfind("pub async fn ").ok_or("tonic's client has no method")?;
    let response = between(code, signature, "tonic::Response<", ">")?;
    let body =
        CLIENT_METHOD.replace("$service", service).replace("$method", method).replace("$response", response);
    let start = next(code, signature, "self.inner")?;
    let end = after(code, start, "self.inner.unary(req, path, codec).await")?;
    code.replace_range(start..end, &body);
    Ok(())
}

fn rewrite_server(code: &mut String, service: &str, method: &str) -> Result<(), String> {
    let start = after(code, 0, &format!("\"/{service}/{method}\" => {{"))?;
    let function = between(code, next(code, start, "<T as ")?, ">::", "(")?;
    let body = SERVER_ARM.replace("$function", function);
    let call = next(code, start, "grpc.unary(method, req)")?;
    let end = after(code, call, "Box::pin(fut)")?;
    code.replace_range(start..end, &body);
    Ok(())
}

/// The position of the first `text` at or after `from`.
fn next(code: &str, from: usize, text: &str) -> Result<usize, String> {
    let distance = code[from..].find(text).ok_or_else(|| format!("tonic's code lacks `{text}`"))?;
    Ok(from + distance)
}

/// The end of the first `text` at or after `from`.
fn after(code: &str, from: usize, text: &str) -> Result<usize, String> {
    Ok(next(code, from, text)? + text.len())
}

/// The code between the first `open` at or after `from`, and the following `close`.
fn between<'a>(code: &'a str, from: usize, open: &str, close: &str) -> Result<&'a str, String> {
    let start = after(code, from, open)?;
    Ok(&code[start..next(code, start, close)?])
}
