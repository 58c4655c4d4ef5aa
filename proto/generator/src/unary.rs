//! Replaces tonic's code for each unary method with a call of `proto/src/call.rs`. tonic has no setting for
//! that. Signatures and streaming methods stay as tonic generates them.

/// Returns the source with short unary methods. `None` if it does not have the expected form.
pub fn shorten(source: &str) -> Option<String> {
    let source = replace_blocks(source, "\n        pub async fn ", "\n        }", client_method);
    let source = replace_blocks(&source, "\n                \"/thalweg.", "\n                }", server_arm);
    let is_complete = source.contains("crate::call::unary(")
        && source.contains("crate::call::serve!(")
        && !source.contains(".unary(");
    is_complete.then_some(source)
}

/// Passes each text from `start` to the next `end` to `replace`, and keeps the text if that returns `None`.
fn replace_blocks(source: &str, start: &str, end: &str, replace: fn(&str) -> Option<String>) -> String {
    let (mut result, mut rest) = (String::new(), source);
    while let Some(at) = rest.find(start) {
        result += &rest[..at];
        let block = rest[at..].find(end).and_then(|length| replace(&rest[at..at + length]).zip(Some(length)));
        let (text, length) = block.unwrap_or((start.to_owned(), start.len()));
        result += &text;
        rest = &rest[at + length..];
    }
    result + rest
}

/// The replacement for a unary method of a client.
fn client_method(method: &str) -> Option<String> {
    method.find("self.inner.unary(")?;
    let (signature, body) = method.split_once("self.inner")?;
    let path = between(body, "\"/", "\"")?;
    let answer = between(signature, "tonic::Response<", ">")?;
    Some(format!(
        "{signature}let request = crate::call::untyped_request(request.into_request());
            let codec = crate::codec::AnyCodec::decoding::<{answer}>();
            crate::call::unary(&mut self.inner, request, \"/{path}\", codec)
                .await
                .map(crate::call::typed_answer)"
    ))
}

/// The replacement for the match arm of a unary method of a server.
fn server_arm(arm: &str) -> Option<String> {
    let (pattern, body) = arm.split_once('{')?;
    pattern.strip_suffix("\" => ")?;
    let request = between(body, "UnaryService<", ">")?;
    let method = between(body.split_once("<T as ")?.1, ">::", "(")?;
    Some(format!("{pattern}{{\n                    crate::call::serve!(self.{method}(req as {request}))"))
}

/// The text between `before` and `after`, without the spaces and the comma that line breaks add.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0.trim().trim_end_matches(','))
}
